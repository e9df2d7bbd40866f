# takes: 150 s
"""A rolled-back server has forgotten elections and removals."""

import shutil
import signal

import doctor
import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run


@pytest.fixture
def own(tmp_path):
    with Cluster(tmp_path, PRODUCTION.sized(servers=3, agents=1)) as cluster:
        cluster.expect("the leader lacks writes")
        yield cluster


def register(server, port):
    service = {"Service": "web", "Port": port}
    return server.put("/v1/catalog/register", {"Node": "outside", "Address": "192.0.2.1", "Service": service})


def port_at(node):
    return next((row["Service"]["Port"] for row in node.get("/v1/health/service/web?stale")), None)


def split(cluster, meanwhile):
    """Leaves a stopped server with port 2, and two running ones with port 1 and a longer log."""
    alone, agent = cluster.leader(), cluster.agent()
    rolled_back, off = (one for one in cluster.servers if one is not alone)
    register(alone, 1)
    eventually(lambda: port_at(off) == 1)
    rolled_back.send(signal.SIGSTOP)
    image = shutil.copytree(rolled_back.data, rolled_back.data.with_name("image"))
    rolled_back.send(signal.SIGCONT)
    gone = off.get("/v1/agent/self")["Config"]["NodeID"]
    off.kill()
    alone.put("/v1/kv/ahead")
    meanwhile(alone, gone)
    eventually(lambda: register(alone, 2))
    eventually(lambda: port_at(agent) == 2)
    agent.send(signal.SIGSTOP)
    alone.send(signal.SIGSTOP)
    rolled_back.kill()
    shutil.rmtree(rolled_back.data)
    shutil.move(image, rolled_back.data)
    for server in (rolled_back, off):
        server.start(wait=False)
    for number in range(50):
        eventually(lambda number=number: off.put(f"/v1/kv/filler/{number}"))
    agent.send(signal.SIGCONT)
    return alone, rolled_back, off


def elect(server, _):
    server.serai("operator", "raft", "transfer-leader")


def elect_after_starts(server, _):
    """The lost past ends in a much later term than the other one."""
    for _ in range(40):
        if int(server.get("/v1/agent/self")["Stats"]["raft"]["term"]) > 2 << 20:
            return
        server.kill()
        server.start()
        eventually(lambda: server.put("/v1/kv/started"))


def remove(server, gone):
    server.serai("operator", "raft", "remove-peer", f"-id={gone}")


@pytest.mark.parametrize(
    ("meanwhile", "off_leads"), [(elect, True), (elect_after_starts, True), (remove, True), (remove, False)]
)
def test_the_past_of_the_quorum_wins_everywhere(own, meanwhile, off_leads):
    own.expect("was removed")
    alone, _, off = split(own, meanwhile)
    # A leader of a later term begins its comparison far behind the place where the pasts part.
    elect(off, None)
    eventually(lambda: off.put("/v1/kv/elected"))
    if (off.get("/v1/agent/self")["Stats"]["raft"]["state"] == "Leader") != off_leads:
        elect(off, None)
    alone.send(signal.SIGCONT)
    eventually((alone.data / "lost-writes.txt").exists, seconds=60)
    for node in (*own.servers, own.agent()):
        eventually(lambda node=node: port_at(node) == 1, what=f"{node} has the quorum's past")
    assert "kvPut ahead" in (alone.data / "lost-writes.txt").read_text()


def test_an_operator_chooses_when_no_past_has_a_quorum(own):
    alone, rolled_back, lost = split(own, elect)
    lost.kill()
    alone.send(signal.SIGCONT)
    # Both pasts have skipped a random number of terms. The one with the later term contradicts the other.
    (contradicted,) = eventually(lambda: [one for one in (alone, rolled_back) if one.logged("the leader lacks writes")])
    assert contradicted.ask("/v1/health/service/web?stale").status == 500
    other = rolled_back if contradicted is alone else alone
    assert "raft recover" in doctor.finds(other, "writes-lost", contradicted)["Remedy"]
    for server in (alone, rolled_back):
        server.kill()
    run(SERAI, "operator", "raft", "recover", "-data-dir", rolled_back.data, "-allow-data-loss")
    rolled_back.start()
    assert eventually(lambda: rolled_back.get("/v1/catalog/service/web"))[0]["ServicePort"] == 1
