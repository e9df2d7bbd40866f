# takes: 330 s
# needs: envoy
"""Each file of a data directory gets each kind of damage, while the node runs and while it is stopped.

The node heals, or it stops with the file's name and a command after which it heals. One restart tries several files
that don't depend on each other.
"""

import contextlib
import dataclasses
import itertools
import json
import pathlib
import re
import shutil

import pytest
from harness import PRODUCTION, SERAI, Cluster, Mesh, eventually, run
from keys import new_join_token

SETTING = PRODUCTION.sized(servers=3, agents=1)


def flipped(text, position):
    return text[:position] + bytes([text[position] ^ 1]) + text[position + 1 :] if position < len(text) else text


#: What is left of the file's content. The first byte that is not zero after the middle is likely in use.
DAMAGES = {
    "missing": None,
    "empty": lambda _: b"",
    "cut short": lambda text: text[: len(text) // 2],
    "zeroed": lambda text: bytes(len(text)),
    "a bit in the header": lambda text: flipped(text, 0),
    "a bit elsewhere": lambda text: flipped(text, len(text) - len(text[len(text) // 2 :].lstrip(b"\0"))),
}
ALL = set(DAMAGES)


@dataclasses.dataclass
class Row:
    pattern: str
    #: How the node names the file when it finds it damaged at its start.
    said: str = ""
    #: The kinds of damage that may pass without a word.
    unsaid: set[str] = dataclasses.field(default_factory=set)

    def newest(self, node):
        found = sorted(node.data.glob(self.pattern), key=lambda path: path.stat().st_mtime_ns)
        return found[-1] if found else None


def cache(pattern, *unsaid):
    """Nothing tells such a file from one that was never written."""
    return Row(pattern, unsaid={"missing", *unsaid})


CERTIFICATES = [Row("node-key.pem"), Row("node.pem"), Row("ca.pem")]
GENERATION = cache("generation")
LOCAL = [
    # SQLite takes the pages in the write-ahead log first.
    Row("local.db", unsaid=ALL - {"missing", "empty"}),
    # A wrong bit in the last change looks like a write that was never finished.
    Row("local.db-wal", unsaid={"a bit elsewhere"}),
    Row("local.lock", unsaid=ALL),
    cache("acl-tokens.json", "a bit elsewhere"),
    cache("proxies/node-key.pem"),
    cache("proxies/mesh-certificates"),
]
#: The files of one list are damaged one after another.
SERVER = [
    [
        Row("raft/raft.db", "data directory", ALL - {"missing", "empty"}),
        Row("raft/raft.db-wal", "data directory", ALL),
        # Its other copy is enough.
        Row("raft/promise", "promise", {"cut short", "a bit in the header", "a bit elsewhere"}),
        Row("raft/snapshots/snapshot-*.db", "data directory: snapshot-"),
        Row("raft/snapshots/snapshot-*.meta", "data directory", {"missing"}),
        Row("raft/reserve", unsaid=ALL),
        Row("raft/generation"),
    ],
    [Row("cluster.key"), *CERTIFICATES, cache("mesh-certificates"), Row("raft/lock", unsaid=ALL)],
    # A server writes its cross certificates at each start.
    [GENERATION, Row("cross-signed.pem", unsaid=ALL)],
    [
        Row("raft/journal.db", unsaid=ALL),
        Row("raft/journal.db-wal", unsaid=ALL),
        cache("used-rights.json", "a bit elsewhere"),
    ],
    LOCAL,
]
AGENT = [
    [Row("node-id"), *CERTIFICATES, cache("mesh-certificates"), cache("views")],
    # An agent that joins again reads neither the first file nor the last, so they come in other turns.
    [GENERATION, Row("servers", unsaid=ALL), Row("lock", unsaid=ALL), Row("lock", unsaid=ALL), Row("cross-signed.pem")],
    [
        cache("access-mode"),
        cache("proxy-rights.json", "a bit elsewhere"),
        cache("last-cluster.json", "a bit elsewhere"),
    ],
    LOCAL,
]


@pytest.fixture(scope="module")
def node_config():
    return {"raft": {"snapshot_threshold": 30, "trailing_logs": 5}, "acl": {"enable_token_persistence": True}}


def recovered(cluster):
    """Returns the server that has made a recovery, once the others are back."""
    cluster.expect("refus", "is reserved by node")
    survivor, *others = cluster.servers
    for server in others:
        server.wipe()
    survivor.kill()
    report = run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss", "-format=json")
    shutil.rmtree(json.loads(report.stdout)["OldLog"])
    survivor.start()
    cluster.start()
    return survivor


@pytest.fixture(scope="module")
def victims(cluster: Cluster, envoy):
    """A server and a client agent that have all their files."""
    server, agent = recovered(cluster), cluster.agent()
    server.serai("cluster", "rotate-key")
    for node in (server, agent):
        new_join_token(server, "server" if node is server else "agent", node)
    if cluster.leader() is server:
        server.serai("operator", "raft", "transfer-leader")
    for number in range(40):
        agent.put(f"/v1/kv/stock/{number}", number)
    mesh = Mesh(cluster, envoy)
    mesh.service("api", agent)
    web = mesh.service("web", server, upstreams=["api"])
    mesh.allow("web", "api")
    for node in (server, agent):
        node.put("/v1/agent/token/dns", {"Token": cluster.dns_secret})
        node.dig("api.service.consul")
    web.reaches("api")
    eventually(lambda: all(row.newest(agent) for lane in AGENT for row in lane))
    for process in mesh.processes:
        process.kill()
    # A server writes some files only rarely, and when it stops.
    server.stop()
    server.start()
    yield {server: SERVER, agent: AGENT}
    for workload in mesh.workloads:
        workload.stop()


@pytest.fixture(scope="module")
def originals(victims):
    """For files that a node does not write again by itself."""
    files = [path for node in victims for path in node.data.rglob("*") if path.is_file()]
    found = {}
    for path in files:
        # The server runs, and removes an old snapshot when it has made the next.
        with contextlib.suppress(FileNotFoundError):
            if path.stat().st_size < 1 << 20:
                found[path] = path.read_bytes()
    return found


def test_each_file_has_a_row(victims):
    for node, lanes in victims.items():
        files = {path for path in node.data.rglob("*") if path.is_file()}
        assert files == {path for lane in lanes for row in lane for path in node.data.glob(row.pattern)}
        assert [row.pattern for lane in lanes for row in lane if not row.newest(node)] == []


def spoil(path: pathlib.Path, damage):
    if not DAMAGES[damage]:
        path.unlink()
        return
    with path.open("r+b") as file:
        text = DAMAGES[damage](file.read())
        file.seek(0)
        file.write(text)
        file.truncate()


def bring_up(node, names):
    """Starts the node. If it stops, it must name a damaged file and a command, which is run as printed."""
    for _ in range(len(names) + 1):
        before = len(node.log.read_bytes())
        node.start(wait=False)

        def is_settled():
            # Its certificates may be new.
            node.tls = None
            return not node.is_running or node.ask("/v1/kv/stock/1").ok

        eventually(is_settled, what=f"{node} heals or stops after damage to {names}")
        if node.is_running:
            return
        text = node.log.read_bytes()[before:].decode()
        command = re.search(r"(?m)^  (mv .*)$", text)
        assert node.process.child.returncode == 1 and command and any(name in text for name in names), text
        run("sh", "-c", command[1])
    pytest.fail(f"{node} does not start after damage to {names}")


def prepare(cluster, node, row, originals):
    """Returns the row's file. An earlier cell may have removed it."""
    if "snapshots" in row.pattern:
        while not row.newest(node):
            cluster.leader().put("/v1/kv/colour", 1)
    path = row.newest(node) or node.data / row.pattern
    if row.pattern.endswith((".json", "mesh-certificates", "views")):
        path.touch(mode=0o600)
        path.write_bytes(originals[path])
    return path


def wait_until_named(node, row, start):
    name = (row.said or row.pattern.split("/")[-1]).encode()
    eventually(lambda: name in node.log.read_bytes()[start:], what=f"{node} names {row}")


def test_a_wrong_bit_in_a_registration_stops_the_agent(cluster, victims):
    agent = cluster.agent()
    agent.put("/v1/agent/service/register", {"Name": "ledger", "Port": 4711})
    cluster.expect("damaged")
    # An agent that leaves would take its services along.
    agent.config["leave_on_terminate"] = False
    agent.kill()
    agent.start()
    agent.stop()
    assert cluster.leader().get("/v1/catalog/service/ledger")
    path = agent.data / "local.db"
    path.write_bytes(path.read_bytes().replace(b"4711", b"4710"))
    assert "local.db is damaged (local.db, reading rows" in agent.refusal_to_start()
    bring_up(agent, ["local.db"])
    # Nobody checks it any more.
    eventually(lambda: agent.get("/v1/catalog/service/ledger?consistent") == [])


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
def test_the_node_heals_or_names_a_command(cluster, victims, originals, is_running, damage):
    cluster.expect("refus", "damaged", "are missing on its disk", "this server stops", "storage failed", "could not be")
    for turn in range(max(map(len, itertools.chain(*victims.values())))):
        rows = {node: [lane[turn] for lane in lanes if turn < len(lane)] for node, lanes in victims.items()}
        logged = {node: len(node.log.read_bytes()) for node in victims}
        for node in victims:
            paths = [prepare(cluster, node, row, originals) for row in rows[node]]
            if not is_running:
                node.kill()
            for path in paths:
                spoil(path, damage)
        cluster.leader().put("/v1/kv/turn", turn)
        for node in victims:
            if is_running:
                node.ask("/v1/kv/turn")
            node.kill()
            bring_up(node, [row.pattern for row in rows[node]])
        for node in victims:
            eventually(lambda node=node, turn=turn: node.get("/v1/kv/turn?raw&stale") == turn)
            assert len(node.get("/v1/kv/stock/?keys&stale")) == 40
            node.put("/v1/agent/service/register", {"Name": "cart", "Port": 80 + turn})
            eventually(lambda node=node: node.get("/v1/agent/connect/ca/leaf/cart"))
            for row in rows[node]:
                if not is_running and damage not in row.unsaid:
                    wait_until_named(node, row, logged[node])
        server = next(iter(victims))
        # A join token lacks the cross certificates. The leader sends them.
        eventually(lambda: len({(one.data / "cluster.key").read_text() for one in cluster.servers}) == 1)
        eventually(lambda server=server: "quarantinedUntil" not in server.get("/v1/internal/debug/log"))
