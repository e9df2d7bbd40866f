# takes: 150 s
"""Slow disks make writes slow, and don't stop them. A node can shut down while its disk hangs."""

import contextlib
import os
import signal
import time

import pytest
from harness import PRODUCTION, Cluster, eventually
from machines import delay_syncs, equip, followers


def writes(node, count):
    for number in range(count):
        eventually(lambda number=number: node.put("/v1/kv/colour", number), seconds=90)


@pytest.mark.parametrize("milliseconds", [600, 2000])
def test_all_disks_are_slow_and_the_leader_dies(folder, milliseconds):
    with equip(Cluster(folder, PRODUCTION.sized(3, 1))) as cluster:
        leader, agent = cluster.leader(), cluster.agent()
        for server in cluster.servers:
            delay_syncs(server, milliseconds)
        writes(agent, 3)
        assert not leader.logged("the disk does not respond")
        leader.kill()
        writes(agent, 2)
        assert agent.get("/v1/kv/colour?raw") == 1


def test_a_slow_leader_hands_over_to_a_fast_server(folder):
    with equip(Cluster(folder, PRODUCTION.sized(3, 0))) as cluster:
        slow, (fast, _) = cluster.leader(), followers(cluster)
        delay_syncs(slow, 2000)
        eventually(lambda: fast.put("/v1/kv/colour", 1) and slow.logged("the disk does not respond"), pause=0.5)


@contextlib.contextmanager
def hung_reload(node):
    """The node reads its configuration from a pipe that stays empty."""
    file = node.write_config()
    file.unlink()
    os.mkfifo(file)
    node.send(signal.SIGHUP)

    def open_if_read():
        with contextlib.suppress(OSError):
            return os.open(file, os.O_WRONLY | os.O_NONBLOCK)

    writer = eventually(open_if_read, what="the node opens the pipe")
    file.unlink()
    with open(writer, "w"):
        yield


def test_a_second_signal_ends_a_node_whose_reload_hangs(folder):
    with Cluster(folder, PRODUCTION.sized(1, 0)) as cluster, hung_reload(node := cluster.leader()):
        node.send(signal.SIGINT)
        time.sleep(1)
        assert node.is_running
        node.stop(within=10)
        assert node.process.child.returncode == 1


def test_nodes_stop_although_their_disks_hang(folder):
    with equip(Cluster(folder, PRODUCTION.sized(3, 2))) as cluster:
        agent, reloading = cluster.agents
        nodes = [reloading, agent, followers(cluster)[0]]
        cluster.expect("the shutdown has not finished")
        for node in nodes:
            node.put("/v1/agent/service/register", {"Name": "kept"})
        for node in nodes[1:]:
            delay_syncs(node, 600_000)
            assert not node.ask("/v1/agent/service/register", "PUT", {"Name": "late"}, timeout=2).ok
            node.send(signal.SIGTERM)
        with hung_reload(reloading):
            reloading.send(signal.SIGTERM)
            eventually(lambda: not any(node.is_running for node in nodes), seconds=110)
        for node in nodes:
            assert node.process.child.returncode == 1
            assert node.logged("the shutdown has not finished after 85 s")
            delay_syncs(node, 0)
            node.start()
            assert "kept" in node.get("/v1/agent/services")


def test_an_agent_warns_if_it_cannot_store_its_servers(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        agent = cluster.agent()
        cluster.expect("a restart will forget")
        eventually((agent.data / "servers").exists)
        agent.kill()
        (agent.data / "servers").unlink()
        (agent.data / "servers.new/in-the-way").mkdir(parents=True)
        agent.start()
        assert "[WARN]" in eventually(lambda: agent.logged("a restart will forget the servers' addresses"))[0]
