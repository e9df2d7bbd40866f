# takes: 6 s
"""Tokens write the same rows at the same moment, through different servers and agents."""

import itertools
from concurrent.futures import ThreadPoolExecutor


def at_once(calls):
    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(lambda call: call().status, calls))


def registration(node, token, name, row, on="shared"):
    body = {"Node": on, "Address": "192.0.2.1", "SkipNodeUpdate": True, "Service": {"ID": row, "Service": name}}
    return lambda: node.ask("/v1/catalog/register", "PUT", body, token=token)


def owners(cluster, node):
    services = cluster.leader().get(f"/v1/catalog/node/{node}")["Services"]
    return {row: found["Service"] for row, found in services.items()}


def test_only_one_of_two_tokens_gets_a_free_id(cluster):
    cluster.leader().put("/v1/catalog/register", {"Node": "shared", "Address": "192.0.2.1"})
    tokens = {name: cluster.service_token(name) for name in ("web", "db")}
    winners = {}
    for number, nodes in enumerate(itertools.product(cluster.nodes, repeat=2)):
        row, pairs = f"id-{number}", zip(tokens, nodes, strict=True)
        statuses = at_once([registration(node, tokens[name], name, row) for name, node in pairs])
        assert sorted(statuses) == [200, 403], row
        winners[row] = list(tokens)[statuses.index(200)]
    assert owners(cluster, "shared") == winners


def test_writers_who_may_all_write_a_row_see_no_error(cluster):
    cluster.leader().put("/v1/catalog/register", {"Node": "common", "Address": "192.0.2.1"})
    token = cluster.service_token("web", "db")
    writers = list(itertools.product(cluster.nodes, ("web", "db"), range(8)))
    calls = [registration(node, token, name, f"id-{number}", on="common") for node, name, number in writers]
    assert at_once(calls) == [200] * len(calls)
