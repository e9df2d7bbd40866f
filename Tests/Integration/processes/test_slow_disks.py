# takes: 60 s
"""Slow disks make writes slow, and don't stop them."""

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
