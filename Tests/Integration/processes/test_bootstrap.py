# takes: 65 s
"""Three servers start in every order, with pauses and kills in between. They create exactly one cluster each time."""

import dataclasses
import itertools
import random
import signal
import time

import pytest
from harness import OPEN, Cluster, eventually, stays
from harness.waiting import SEED

SETTING = OPEN.sized(servers=3)


def start_and_pause(server, dice):
    """The next step hits the server at a random point of its start."""
    server.start(wait=False)
    time.sleep(dice.uniform(0, 0.8))


def wait_for_one_leader(cluster):
    eventually(
        lambda: {server.known_leader() for server in cluster.servers},
        lambda leaders: len(leaders) == 1 and leaders != {""},
        what="all servers know the same leader",
        pause=0.2,
    )


@pytest.mark.parametrize(("number", "order"), list(enumerate(itertools.permutations(range(3)), 1)))
def test_servers_create_one_cluster_and_a_wiped_server_creates_no_second(cluster, number, order):
    print(f"TEST_SEED={SEED}")
    dice = random.Random(SEED * 100 + number)
    cluster.expect("missing on its disk", "refus")
    first, second, third = (cluster.servers[place] for place in order)
    for server in cluster.servers:
        server.wipe()
    start_and_pause(first, dice)
    assert not first.known_leader()
    start_and_pause(second, dice)
    second.kill()
    if number % 2:
        second.wipe()
    start_and_pause(third, dice)
    assert not third.known_leader()
    second.start(wait=False)
    wait_for_one_leader(cluster)
    assert cluster.servers[1].put("/v1/kv/round", number) is True

    first.wipe()
    first.start(wait=False)
    wait_for_one_leader(cluster)
    assert first.get("/v1/kv/round?raw") == number


def test_servers_that_were_refused_create_no_cluster_while_the_real_one_is_silent(folder):
    with Cluster(folder, dataclasses.replace(SETTING, subnet="127.0.1")) as own:
        own.expect("refus", "was not added")
        old = list(own.servers)
        new = [own.add("server") for _ in old]
        for server, namesake in zip(new, old, strict=True):
            server.config["node_name"] = namesake.name
            server.config["retry_join"] = [f"{one.host}:{one.port('server')}" for one in own.servers]
            server.start(wait=False)
            eventually(lambda server=server: server.logged("was not added to the cluster yet"))
        for server in old:
            server.send(signal.SIGSTOP)
        eventually(lambda: all(server.logged("have a cluster, and do not respond now") for server in new))
        stays(lambda: not any(server.logged("created the cluster") for server in new), seconds=4)
