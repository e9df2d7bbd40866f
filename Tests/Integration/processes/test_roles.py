# takes: 55 s
"""A client agent gives the same answers as a server.

The test sends all requests of ../consul-http and the plain questions of ../consul-dns to a server in one cluster and to
a client agent in another. Both of these nodes are called n1. Each cluster has a second node in the other role, n2.
KNOWN lists the differences that are intended.
"""

import concurrent.futures
import contextlib
import fnmatch
import io
import pathlib
import re
import sys
import tarfile

from harness import OPEN, Cluster, Failed, eventually
from harness.waiting import SECONDS

TESTS = pathlib.Path(__file__).resolve().parent.parent
sys.path[:0] = [str(TESTS / "consul-dns/lib")]
import compare as names_compare  # noqa: E402

del sys.modules["compare"]
sys.path[:0] = [str(TESTS / "consul-http/lib")]
import catalog  # noqa: E402
import compare  # noqa: E402
import exchange  # noqa: E402
import questions  # noqa: E402
import script  # noqa: E402
import servers  # noqa: E402
import wire  # noqa: E402

ASKED = ("127.0.2.1", "127.0.2.2")
OTHERS = ("127.0.4.1", "127.0.4.2")

# (request, field): patterns. The first group follows from n1 being the server in one cluster and n2 in the other.
KNOWN = [
    ("agent/self*", "* .Member.Tags"),
    ("agent/self*", "* .Stats*"),
    ("agent/members*", "* [[]]*"),
    ("catalog/node*-self", "* .Services"),
    ("*/service-consul", "*"),
    ("coordinate/datacenters", "value [[]].Coordinates[[]].Node"),
    ("filter/ui-*", "value *"),
    ("internal/ui-*", "value *"),
    ("operator/*", "* .Servers*"),
    ("snapshot/restore", "header X-Serai-Former-State"),
    ("status/*", "value *"),
    ("name * consul", "a*"),
    ("name * consul edns=1232*", "a*"),
    ("name * consul.service.*", "a*"),
    ("name * ns.consul", "answer"),
    # These look at the files of a server.
    ("internal/debug-*", "status"),
    # The first request for cached data starts a view on the agent.
    ("catalog/service-cached", "header Age"),
    ("catalog/service-cached", "header X-Cache"),
]

# Blocking queries. Each must return after the writes below, which go to the other node.
WAITS = [
    "/v1/kv/wait/a",
    "/v1/kv/wait/?recurse",
    "/v1/kv/wait/?keys",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/node/wait-node",
    "/v1/catalog/node-services/wait-node",
    "/v1/catalog/service/wait-web",
    "/v1/health/node/wait-node",
    "/v1/health/checks/wait-web",
    "/v1/health/service/wait-web",
    "/v1/health/state/warning",
    "/v1/internal/ui/services",
    "/v1/session/list",
    "/v1/config/service-defaults",
    "/v1/connect/intentions",
    "/v1/event/list",
]
WRITES = [
    ("/v1/kv/wait/a", "1"),
    (
        "/v1/catalog/register",
        '{"Node": "wait-node", "Address": "10.7.7.7", "Service": {"Service": "wait-web"}, '
        '"Check": {"Name": "wait-check", "ServiceID": "wait-web", "Status": "warning"}}',
    ),
    ("/v1/session/create", '{"Name": "wait-session", "NodeChecks": []}'),
    ("/v1/config", '{"Kind": "service-defaults", "Name": "wait-web", "Protocol": "http"}'),
    ("/v1/connect/intentions/exact?source=wait-a&destination=wait-b", '{"Action": "allow"}'),
    ("/v1/event/fire/wait-event", ""),
]


def two_nodes(folder, side):
    """Returns a cluster that does not run yet, its n1, and its n2. n1 is the server on side 0."""
    cluster = Cluster(folder, OPEN.sized(servers=1, agents=1), {"ports": {"grpc": -1}})
    asked, other = cluster.nodes[side], cluster.nodes[1 - side]
    for node, name, address in ((asked, "n1", ASKED[side]), (other, "n2", OTHERS[side])):
        node.config |= {"node_name": name, "bind_addr": address, "client_addr": address}
        del node.config["ui_config"], node.config["retry_join"]
    cluster.agent().config["retry_join"] = [f"{cluster.servers[0].host}:8300"]
    return cluster, asked, other


def is_ready(node):
    """Whether the leader has written all that it writes after its start."""
    for name in ("n1", "n2"):
        assert "serfHealth" in [check["CheckID"] for check in node.get(f"/v1/health/node/{name}")]
    assert "consul" in node.get("/v1/catalog/services")
    assert node.get("/v1/operator/autopilot/configuration")["CreateIndex"]
    assert any(root["CreateIndex"] for root in node.get("/v1/connect/ca/roots")["Roots"] or [])
    # A server gets its coordinate about a second after its start.
    return node.get("/v1/agent/self")["Coord"] is not None


def play(folder, side):
    """Returns the answers of one cluster."""
    cluster, node, other = two_nodes(folder / str(side), side)
    with cluster:
        eventually(lambda: is_ready(node), seconds=60)
        address = (node.host, node.port("http"))
        started = servers.last_index(address)
        sets = {path.stem: script.read(path) for path in sorted((TESTS / "consul-http/requests").glob("*.txt"))}
        answers = {
            name: [tidy(answer, side) for answer in script.play(requests, address)] for name, requests in sets.items()
        }
        # A backup has the index of the whole log. That also rises when a server records coordinates in the background.
        for request, answer in zip(sets["snapshot"], answers["snapshot"], strict=True):
            if request.name.startswith("snapshot/save") and isinstance(answer, exchange.Answer):
                answer.headers = [(name, "1" if name == "X-Consul-Index" else value) for name, value in answer.headers]
        catalog.fill(address)
        asked = questions.read(TESTS / "consul-dns/questions/plain.txt")
        names = []
        for question in asked:
            try:
                names.append(wire.ask((node.host, node.port("dns")), question.at(node.host)))
            except wire.NoAnswer as reason:
                names.append(reason)
        check_backup(node)
        assert missed(node, other) == []
        return started, sets, answers, asked, names


def check_backup(node):
    """An archive is compressed once, also for clients that accept gzip."""
    answer = node.ask("/v1/snapshot", headers={"Accept-Encoding": "gzip"})
    assert answer.ok and not answer.headers["Content-Encoding"]
    with tarfile.open(fileobj=io.BytesIO(answer.body), mode="r:gz") as archive:
        assert "state.bin" in archive.getnames()


def missed(node, other):
    """Returns the blocking queries of which the answer did not show the write. Only a change ends their waits."""
    targets = [target + ("&" if "?" in target else "?") + mode for target in WAITS for mode in ("", "stale", "cached")]

    def wait(target, index):
        def shows_write():
            nonlocal index
            answer = node.ask(f"{target}&index={index}&wait=10m", timeout=SECONDS)
            index = answer.index or index
            return "wait-" in answer.text or "wait/" in answer.text

        with contextlib.suppress(Failed):
            return eventually(shows_write, pause=0)
        return False

    indexes = [node.ask(target).index or 1 for target in targets]
    with concurrent.futures.ThreadPoolExecutor(len(targets)) as pool:
        woken = pool.map(wait, targets, indexes)
        for path, body in WRITES:
            other.put(path, body)
        return [target for target, is_woken in zip(targets, woken, strict=True) if not is_woken]


def tidy(answer, side: int):
    """Removes what differs between any two clusters and is not covered by compare.py."""
    if isinstance(answer, exchange.Answer):
        answer.body = answer.body.replace(OTHERS[side].encode(), b"<other>")
        answer.body = re.sub(rb'(mesh root |"SecondsLeft":\s*)[0-9a-f]+', rb"\g<1>0", answer.body)
        # The check of a sidecar has no output until its first probe, which comes at a random time.
        answer.body = re.sub(rb'dial tcp 127\.0\.0\.1:210\d\d: connect:[^"]*', b"", answer.body)
        indexes = ("X-Consul-ModifyIndex", "X-Serai-Index")
        answer.headers = [(name, "1" if name in indexes else value) for name, value in answer.headers]
    return answer


def differences(left, right):
    """Yields (request, field, answer of the server, answer of the agent)."""
    for name, requests in left[1].items():
        ids, indexes = compare.Pairs(), compare.Pairs((left[0], right[0]))
        for request, one, other in zip(requests, left[2][name], right[2][name], strict=True):
            if request.compared:
                comparison = compare.Comparison(request, ids, indexes, ASKED)
                for kind, where, theirs, ours in comparison.answers(one, other):
                    yield request.name, f"{kind} {where}".strip(), theirs, ours
    for question, one, other in zip(left[3], left[4], right[4], strict=True):
        for field, theirs, ours in names_compare.differences(question, one, other, ASKED):
            yield f"name {question.line}", field, theirs, ours


def test_a_server_and_a_client_agent_differ_only_as_is_known(folder):
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        left, right = pool.map(play, (folder, folder), (0, 1))
    used, unknown = set(), []
    for request, field, theirs, ours in differences(left, right):
        fits = {one for one in KNOWN if fnmatch.fnmatchcase(request, one[0]) and fnmatch.fnmatchcase(field, one[1])}
        used |= fits
        if not fits:
            unknown.append(f"{request} | {field} | a server: {theirs} | a client agent: {ours}")
    assert not unknown, "\n".join(unknown)
    assert used == set(KNOWN)
