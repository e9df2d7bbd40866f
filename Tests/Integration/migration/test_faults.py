# takes: 400 s
# needs: consul, judge
# alone: it measures times
"""In each phase of a migration, both sides get a fault. TEST_SEED chooses the faults and their victims."""

import concurrent.futures
import itertools
import random
import signal
import time

from harness import PRODUCTION, eventually
from harness.booted import BootedConsul
from harness.waiting import SEED
from history import Observers

SETTING = PRODUCTION.sized(servers=3, agents=0)
KINDS = ["pause", "kill", "reboot", "new address"]
PAUSE = 8


class Faults:
    def __init__(self, consul, observers):
        self.consul, self.observers, self.random = consul, observers, random.Random(SEED)
        self.addresses = (f"127.0.4.{number}" for number in itertools.count(1))
        self.groups = [consul.servers, consul.serai.servers, consul.machines]
        # Each group meets each kind within four phases.
        self.kinds = [itertools.cycle(self.random.sample(KINDS, len(KINDS))) for _ in self.groups]
        self.is_finished = False

    def strike(self, phase):
        for group, kinds in zip(self.groups, self.kinds, strict=True):
            kind, node = next(kinds), self.random.choice(group)
            with self.observers.during(f"{phase}: {kind} of {node}"):
                self.apply(kind, node)
                self.heal()
                if kind == "new address" and node in self.consul.servers and not self.is_finished:
                    eventually(self.consul.start_migration)

    def apply(self, kind, node):
        if kind == "pause":
            node.send(signal.SIGSTOP)
            time.sleep(PAUSE)
            node.send(signal.SIGCONT)
        elif kind == "kill" and node in self.consul.machines:
            node.send(signal.SIGKILL)
        else:
            node.kill()
            time.sleep(0 if kind == "kill" else 3)
            if kind == "new address":
                node.config["bind_addr"] = next(self.addresses)
                if node not in self.consul.machines:
                    node.config["client_addr"] = node.host
            node.start(wait=False)

    def heal(self):
        """Consul's gossip takes a new address only after the old one has been dead for 30 s."""
        self.consul.serai.wait_until_healthy()
        if self.is_finished:
            return
        wanted = {(node.name, node.host, 1) for node in self.consul.nodes}
        for server in self.consul.servers:
            eventually(
                lambda at=server: {(row["Name"], row["Addr"], row["Status"]) for row in at.get("/v1/agent/members")},
                wanted.__eq__,
                what="Consul's gossip has all machines",
                seconds=180,
            )
            eventually(lambda at=server: at.get("/v1/operator/autopilot/health") and len(at.voters()) == 3, seconds=90)


def finish_under_faults(consul, faults):
    """The faults come when the writes are held. They may make this finish fail, but not the next one."""
    leader, machine = consul.serai.leader(), consul.machines[0]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        finish = pool.submit(machine.shell, "serai migrate finish -watch=2s", check=False)
        while leader.get("/v1/internal/migration/phase")["Phase"] == "following" and not finish.done():
            time.sleep(0.005)
        drawn = [(faults.random.choice(KINDS[:3]), faults.random.choice(group)) for group in faults.groups[:2]]
        list(pool.map(lambda fault: faults.apply(*fault), drawn))
    faults.is_finished = eventually(lambda: machine.get("/v1/operator/migration"))["Phase"] == "finished"
    faults.heal()


def test_no_fault_loses_a_write_or_gives_a_lock_two_holders(cluster):
    cluster.expect("the migration can't", "refus")
    with BootedConsul(cluster.folder / "consul", cluster, servers=3) as consul, Observers(consul) as observers:
        faults, (first, second) = Faults(consul, observers), consul.machines
        for machine in consul.machines:
            machine.put("/v1/agent/service/register", {"Name": "db"})

        def move(machine):
            servers = " ".join(f"-retry-join={server.host}" for server in cluster.servers)
            with observers.during(f"step: move {machine}"):
                machine.shell(f"serai migrate node {servers} -join-token-file=agent.token")

        consul.start_migration()
        faults.strike("following")
        move(first)
        # Each kind of machine depends on one of these servers.
        for server in consul.servers:
            with observers.during(f"comparison: pause of {server}"):
                faults.apply("pause", server)
                faults.heal()
        faults.strike("one has moved")
        move(second)
        faults.strike("all have moved")
        with observers.during("finish under faults"):
            finish_under_faults(consul, faults)
        with observers.during("step: finish"):
            first.shell("serai migrate finish -watch=2s")
        faults.is_finished = True
        faults.strike("finished")
        eventually(
            lambda: {row["Node"]["Address"] for row in first.get("/v1/health/service/db?passing")},
            {first.host, second.host}.__eq__,
            seconds=60,
        )
    assert observers.too_slow("step") == {}
    compared = [row for name, row in observers.gaps.items() if name.startswith("comparison")]
    assert max(row[first.name] for row in compared) <= max(row[second.name] for row in compared) + 0.5
