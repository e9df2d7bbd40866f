# takes: 60 s
# needs: prometheus, vault
# alone: each load keeps two cores busy
"""Honest programs at ten times their usual size, at a client agent with default limits. None may get an error."""

import concurrent.futures
import json
import os
import re

import pytest
from crowds import ask_together
from datacenters import Datacenter, gauge, running, shared_token
from harness import eventually, free_port, request
from harness.monitors import find_prometheus
from harness.vaults import Vault

CATALOG = "\n".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ("node", "service", "agent"))
SERVICES = 6000


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pair")
    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2)) as (home, far):
        far.join(home)
        eventually(lambda: home.agent().get("/v1/catalog/datacenters") == ["dc1", "dc2"])
        yield home, far


@pytest.fixture(params=["dc1", "dc2"])
def site(request, pair):
    """It has the data. The clients are always in dc1."""
    for one in pair:
        one.expect("delaying or refusing requests")
    return pair[request.param == "dc2"]


def wake(site, count, key, value):
    server = site.any_server()
    eventually(lambda: gauge(server, "serai.http.waiting") >= count, what="all queries wait")
    server.put(f"/v1/kv/{key}", value)


@pytest.mark.parametrize(("query", "keys", "count"), [("0?stale", 1, 1000), ("?recurse&stale", 4, 300)])
def test_templates_follow_large_keys(pair, site, query, keys, count):
    """These are the requests of consul-template's `key` and `tree`."""
    agent, token = pair[0].agent(), shared_token('key_prefix "large/" { policy = "read" }', *pair)
    for number in range(keys):
        site.any_server().put(f"/v1/kv/large/{number}", os.urandom(500_000))
    path = f"/v1/kv/large/{query}&wait=60000ms&dc={site.name}"
    assert ask_together(agent, [path] * count, token) == {"200": count}
    paths = [f"{path}&index={agent.ask(path).headers['X-Consul-Index']}"] * count
    assert ask_together(agent, paths, token, lambda: wake(site, count, "large/0", os.urandom(500_000))) == {
        "200": count
    }


def test_many_clients_share_an_address(pair, site):
    agent, token = pair[0].agent(), shared_token('key "flag" { policy = "read" }', *pair)
    site.any_server().put("/v1/kv/flag", b"off")
    path = f"/v1/kv/flag?dc={site.name}"
    paths = [f"{path}&index={agent.ask(path).headers['X-Consul-Index']}"] * 5000
    assert ask_together(agent, paths, token, lambda: wake(site, 5000, "flag", b"on")) == {"200": 5000}


def test_vault_writes_while_policies_change(pair, folder):
    """Vault's storage has no setting for another datacenter."""
    home = pair[0]
    token = home.token('key_prefix "vault/" { policy = "write" }\nsession_prefix "" { policy = "write" }')
    storage = f'address = "{home.agent().host}:8500"\ntoken = "{token.secret}"\ndisable_registration = "true"'
    vault = Vault(home, folder, f'storage "consul" {{\n{storage}\n}}').open()
    vault.ask("sys/mounts/secret", {"type": "kv"})

    def write(number):
        if number % 100 == 50:
            home.any_server().put("/v1/acl/policy", {"Name": f"unrelated-{number}"})
        vault.ask(f"secret/{number}", {"value": "x" * 50_000})

    with concurrent.futures.ThreadPoolExecutor(128) as pool:
        list(pool.map(write, range(1000)))
    assert len(vault.ask("secret/?list=true")["data"]["keys"]) == 1000
    vault.process.kill()


def test_prometheus_watches_more_services_than_an_agent_has_views(pair, site, folder):
    home, server, url = pair[0], site.any_server(), f"http://127.0.0.1:{free_port()}"
    for first in range(0, SERVICES, 100):
        steps = [{"Node": {"Verb": "set", "Node": {"Node": f"m{first}", "Address": "127.0.2.1"}}}]
        for name in (f"s{first + number}" for number in range(100)):
            steps.append({"Service": {"Verb": "set", "Node": f"m{first}", "Service": {"ID": name, "Service": name}}})
        server.put("/v1/txn", steps)
    discovery = {"server": f"{home.agent().host}:8500", "datacenter": site.name, "refresh_interval": "2s"}
    job = {
        "job_name": "all",
        "consul_sd_configs": [discovery | {"token": shared_token(CATALOG, *pair).secret}],
        "relabel_configs": [{"action": "drop"}],
    }
    (folder / "config.yml").write_text(json.dumps({"scrape_configs": [job]}))
    flags = [f"--config.file={folder}/config.yml", f"--storage.tsdb.path={folder}", f"--web.listen-address={url[7:]}"]
    prometheus = home.spawn(f"prometheus-{site.name}", [find_prometheus(), *flags])

    def total(name):
        return sum(map(float, re.findall(rf"(?m)^prometheus_sd_{name}\S* (\S+)$", request(f"{url}/metrics").text)))

    def waiting():
        return sum(gauge(node, "serai.http.waiting") for node in home.nodes)

    try:
        eventually(waiting, lambda count: count >= SERVICES, seconds=90, pause=1)
        eventually(lambda: total("discovered_targets"), lambda count: count == SERVICES + 1, pause=1)
        for first in range(0, SERVICES, 600):
            instance = {"Node": f"new{first}", "Address": "127.0.2.2", "Service": {"Service": f"s{first}"}}
            server.put("/v1/catalog/register", instance)
        eventually(lambda: total("discovered_targets"), lambda count: count == SERVICES + 11, pause=1)
        assert total("consul_rpc_failures_total") == 0
    finally:
        prometheus.kill()
    eventually(waiting, lambda count: count < 100)
