# takes: 50 s
# needs: consul, previous
"""Random sequences give the same results at a client agent, at a server, at Consul's client agent and in the release.

SEQUENCES_MINUTES searches that long, from TEST_SEED on.
"""

import contextlib
import itertools
import os
import re
import time

import pytest
from harness import PRODUCTION, ROOT, Cluster, find_previous
from harness.clusters import merged
from harness.consuls import ConsulCluster
from harness.waiting import SEED
from sequence_steps import HERE, Dice
from sequences import Side, Table

#: Only the node that is asked has these settings.
OWN = {"node_name": HERE, "dns_config": {"service_ttl": {"*": "7s"}, "node_ttl": "3s", "only_passing": True}}
LIST = ROOT / "Tests/Integration/consul-http/sequences.txt"
KNOWN = [line for line in LIST.read_text().splitlines() if line and not line.startswith("#")]


def is_known(difference):
    return any(re.search(pattern, difference.line) for pattern in KNOWN)


def serai(folder, number, agents, program=None):
    cluster = Cluster(folder / str(number), PRODUCTION.sized(1, agents), {"retry_join": [f"127.0.{number}.1"]})
    for node in cluster.nodes:
        host = node.host.replace("127.0.0.", f"127.0.{number}.")
        node.config |= {"bind_addr": host, "client_addr": host, "node_name": "hub"}
        node.program = [program] if program else node.program
    cluster.agent().config = merged(cluster.agent().config, OWN)
    # Steps are refused on purpose.
    cluster.expect("refus")
    return cluster


@pytest.fixture
def table(folder):
    clusters = {"agent": serai(folder, 4, 1), "server": serai(folder, 5, 0)}
    clusters["release"] = serai(folder, 6, 1, find_previous())
    consul = ConsulCluster(folder / "consul", clusters["agent"], agents=1)
    consul.servers[0].config["node_name"] = "hub"
    consul.agents[0].config = merged(consul.agents[0].config, OWN)
    with contextlib.ExitStack() as stack:
        nodes = {name: stack.enter_context(cluster).agent() for name, cluster in clusters.items()}
        nodes["consul"] = stack.enter_context(consul).agents[0]
        # Consul's agent needs a token to remove services, which Serai's has in its certificate.
        nodes["consul"].put("/v1/agent/token/agent", {"Token": consul.operator.secret})
        nodes["consul"].config["acl"]["tokens"]["agent"] = consul.operator.secret
        for node in nodes.values():
            node.config["acl"]["tokens"]["default"] = node.operator.secret
        # Consul 1.8.7 wakes no query for a service that has lost a check or an instance to another.
        sides = {name: Side(node, watches=name != "consul") for name, node in nodes.items()}
        yield Table(sides)
        for side in sides.values():
            side.is_over = True


def test_all_sides_give_the_same_results(table):
    minutes = float(os.environ.get("SEQUENCES_MINUTES", "0"))
    end = time.monotonic() + 60 * minutes
    # The copies of `--repeat` have neighbouring seeds, and must not search the same sequences.
    seeds = itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(SEED, 100)) if minutes else range(8)
    faults = {}
    for seed in seeds:
        for found in table.play(Dice(seed).sequence(40), is_known, seconds=4 if minutes else 20):
            if not is_known(found) and found.kind not in faults:
                faults[found.kind] = f"seed {seed}:\n{table.shrink(found, is_known, seconds=20)}"
    assert not faults, "\n\n".join(faults.values())
