# takes: 70 s
"""A backup is restored into new servers, and the old ones are not as lost as they seemed."""

import advice
import doctor
import pytest
from harness import PRODUCTION, Cluster, eventually, stays
from rivals import take_over

OUTDATED = "this server is from before the take-over"


@pytest.fixture
def cluster(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3, agents=1)) as running:
        running.expect("from before the take-over", "two clusters", "refus", "ACL not found")
        running.agent().put("/v1/kv/side", 0)
        running.leader().serai("snapshot", "save", folder / "backup")
        yield running


def restore_into_new_servers(cluster):
    """Neither set of servers has the addresses of the other."""
    new = [cluster.add("server") for _ in range(3)]
    for server in new:
        server.config["retry_join"] = [f"{one.host}:{one.port('server')}" for one in new]
        server.start(wait=False)
    for server in new:
        eventually(lambda server=server: server.put("/v1/kv/empty"))
    printed = new[0].serai("snapshot", "restore", cluster.folder / "backup").stderr
    assert new[1].put("/v1/kv/side", 1) is True
    return new, printed


def test_old_servers_stop_when_they_return_and_can_join(cluster):
    old, agent = list(cluster.servers), cluster.agent()
    for node in cluster.nodes:
        node.kill()
    new, printed = restore_into_new_servers(cluster)
    assert "restored copy" in str(doctor.ask(new[1])["Notes"])
    new[2].kill()
    # The state names the old servers, so a restart does not forget them.
    new[0].stop()
    new[0].start()
    assert take_over(printed).count("to stop") == len(old)
    agent.config["retry_join"] = new[0].config["retry_join"]
    for node in (new[2], agent):
        node.start()
        eventually((node.data / "generation").exists)
    for server in old:
        server.start(wait=False)
    eventually(lambda: all(server.logged(OUTDATED) for server in old))
    assert not old[0].ask("/v1/kv/side?stale").ok

    for node in (*new, agent):
        node.kill()
    agent.config["retry_join"] = old[0].config["retry_join"]
    for node in (*new, agent):
        node.start(wait=False)
    assert eventually(lambda: agent.get("/v1/kv/side?raw")) == 1
    assert not any(server.logged("serves nothing") for server in new)
    doctor.finds(agent, "server-outdated", *old)
    advice.follow(cluster, old[0], doctor.finds(old[0], "node-refused", old[0], only=True))
    eventually(lambda: old[0].get("/v1/kv/side?raw") == 1, seconds=60)


@pytest.mark.parametrize("is_reachable", [True, False])
def test_an_exercise_does_not_stop_the_real_servers(cluster, is_reachable):
    old = list(cluster.servers)
    # The real servers have a generation of their own.
    for server in old:
        server.wipe()
    for server in old:
        server.start(wait=False)
    eventually(lambda: len(old[0].voters()) == 3)
    take_over(eventually(lambda: old[0].serai("snapshot", "restore", cluster.folder / "backup")).stderr)
    eventually(lambda: all((server.data / "generation").exists() for server in old))
    old[0].serai("snapshot", "save", cluster.folder / "backup")
    for server in [] if is_reachable else old:
        server.kill()
    new, printed = restore_into_new_servers(cluster)
    assert ("the servers of the backup still run" in printed) == is_reachable == ("take-over" not in printed)
    if not is_reachable:
        agent = cluster.agent()
        agent.kill()
        agent.config["retry_join"] = new[0].config["retry_join"]
        agent.start()
        eventually(lambda: agent.get("/v1/kv/side?raw") == 1)
    for server in old:
        server.start(wait=False)
    stays(lambda: not any(server.logged(OUTDATED) for server in old + new), seconds=12)
    assert eventually(lambda: cluster.agent().get("/v1/kv/side?raw") == 0)
    if not is_reachable:
        assert "second cluster" in doctor.finds(new[0], "server-outdated", *old)["Summary"]
