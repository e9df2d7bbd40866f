# takes: 200 s
# needs: consul, vault, judge
# alone: it measures times
"""Follows docs/guides/from-consul.md with three servers and four machines of Consul, while real programs use them.

Each machine has a real systemd. The fixture `move` takes all steps. The tests judge what the programs have seen.
"""

import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import tempfile
import time
import types

import pages
import pytest
from harness import PRODUCTION, Token, Workload, eventually, free_port, request
from harness.booted import BootedConsul
from harness.vaults import Vault
from harness.witnesses import Patroni, Probe, contending, following, resolving
from history import CLIENT_RULES, LONGEST_GAP, judge, start_crowd
from terminal import Terminal

SETTING = PRODUCTION.sized(servers=3, agents=0)
PAGE = pages.read("docs/guides/from-consul.md")
VAULT = pages.read("docs/guides/vault.md")


class Move:
    def __init__(self, cluster, consul, folder):
        self.cluster, self.consul, self.folder = cluster, consul, folder
        self.token = consul.token(CLIENT_RULES)
        #: The start, the end and the output of each command of the guide.
        self.steps = {}
        self.numbers = itertools.count()
        #: The command that runs now, and its node.
        self.running = None

    def type(self, name, node, block, own, token=None):
        start, code = time.monotonic(), block.replacing(own).code
        self.running = (name, node)
        if node in self.consul.machines:
            output = node.shell(code, token).stdout
        else:
            with Terminal.at(node, self.folder / f"terminal-{next(self.numbers)}", token) as terminal:
                output = terminal.run(code)
        self.running = None
        # What a step disturbs must work again within this time.
        time.sleep(LONGEST_GAP + 1)
        self.steps[name] = types.SimpleNamespace(start=start, end=time.monotonic(), output=output)

    def begin(self):
        servers, machine = self.consul.servers, self.consul.agents[0]
        own = {"http://consul-1:8500": servers[0].url}
        self.type("check", machine, PAGE.block("migrate check"), own)
        own = {f"http://{server}:8500": server.url for server in servers}
        self.type("start", self.cluster.servers[0], PAGE.block("migrate start"), own)

    def move(self, machine, name=""):
        own = {f"serai-{number + 1}": server.host for number, server in enumerate(self.cluster.servers)}
        self.type(name or f"move {machine}", machine, PAGE.block("migrate node -retry"), own, Token())

    def finish(self):
        """Kills Serai's leader while writes are held."""
        leader = self.cluster.leader()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            finished = pool.submit(self.type, "finish", self.consul.agents[0], PAGE.block("migrate finish\n"), {})
            while leader.get("/v1/internal/migration/phase")["Phase"] == "following" and not finished.done():
                time.sleep(0.005)
            leader.kill()
            finished.result()
        self.killed = leader
        leader.start()


def start_sidecars(move, api):
    """`web` on machine 1 calls `api` on machine 2. Returns the URL for that."""
    consul, upstream = move.consul, free_port()
    proxy = {"Upstreams": [{"DestinationName": "api", "LocalBindPort": upstream}]}
    for node, name, more in ((consul.agents[1], "api", {}), (consul.agents[0], "web", {"Proxy": proxy})):
        token, port = consul.service_token(name), free_port()
        sidecar = {
            "Port": port,
            "Checks": [{"Name": "listens", "TCP": f"{node.host}:{port}", "Interval": "1s"}],
            **more,
        }
        service = {"Name": name, "Port": api.port, "Connect": {"SidecarService": sidecar}}
        node.put("/v1/agent/service/register", service, token=token)
        move.cluster.spawn(name, [consul.program, "connect", "proxy", f"-sidecar-for={name}"], node.environment(token))
    intention = {"SourceName": "web", "DestinationName": "api", "Action": "allow"}
    consul.servers[0].post("/v1/connect/intentions", intention)
    url = f"http://127.0.0.1:{upstream}/"
    eventually(lambda: request(url, timeout=2).ok, what="web reaches api")
    return url


def start_vaults(move):
    """The one on machine 3 is active."""
    token = move.consul.token(VAULT.block("session_prefix").code)

    def beside(node):
        settings = f'address = "{node.url}"\ntoken = "{token.secret}"'
        config = f'storage "consul" {{\n{settings}\n}}\nservice_registration "consul" {{\n{settings}\n}}'
        return Vault(move.cluster, move.folder / f"vault-{node}", config, name=f"vault-at-{node}", host=node.host)

    active = beside(move.consul.agents[2]).open()
    active.ask("sys/mounts/secret", {"type": "kv"})
    return active, beside(move.consul.agents[3]).join(active)


def holders(node):
    keys = ("vault/core/lock", "service/orders/leader")
    return [(row["Session"], row["LockIndex"]) for key in keys for row in node.get(f"/v1/kv/{key}")]


def start_probes(move, mesh_url, primary):
    machines, vault = move.consul.agents, move.vaults[0]
    move.secrets = []

    def store():
        name = str(next(move.numbers))
        is_stored = vault.answer(f"secret/{name}", {"value": name}).status == 204
        move.secrets += [name] * is_stored
        return is_stored

    def writing(node):
        return Probe(lambda: node.ask(f"/v1/kv/probe/{node}", "PUT", "x", token=move.token).ok)

    move.writes = {node.name: writing(node) for node in machines}
    move.writes |= {"vault": Probe(store, pause=0.1), "mesh": Probe(lambda: request(mesh_url, timeout=3).ok, pause=0.1)}
    move.roles = [
        Probe(lambda: primary.has_role("primary") or "PostgreSQL is no primary", pause=0.2),
        Probe(lambda: vault.is_active or "Vault is not active", pause=0.2),
    ]
    paths = ["/v1/catalog/services", "/v1/health/service/api", "/v1/kv/probe/machine-1"]
    move.queries = [following(node, path, move.token) for node in machines for path in paths]
    move.names = [f"at-{node}.service.consul" for node in machines]
    move.names += ["api.connect.consul", "active.vault.service.consul", "standby.vault.service.consul"]
    move.names += ["master.orders.service.consul", "replica.orders.service.consul"]
    for name in move.names:
        eventually(lambda name=name: move.consul.servers[0].dig(name), what=f"Consul knows {name}")
    move.resolvers = [
        resolving(node, move.names, lambda node=node: move.running == ("back", node)) for node in machines
    ]


def take_steps(move):
    consul, cluster = move.consul, move.cluster
    old_side = resolving(consul.servers[0], move.names)
    move.begin()
    new_side = resolving(cluster.servers[1], move.names)
    for machine in (consul.agents[3], consul.agents[0]):
        move.move(machine)
    move.type("back", consul.agents[3], PAGE.block("-back"), {}, Token())
    # Serai's lease for the machine ends in this time.
    time.sleep(12)
    move.type("status", cluster.servers[0], PAGE.block("migrate status"), {})
    for machine in consul.agents[1:3]:
        move.move(machine)
    move.move(consul.agents[3], "move again")
    move.finish()
    old_side.stop()
    start = time.monotonic()
    for server in consul.servers:
        consul.kill(server)
    move.turns_before_the_end = len((move.folder / "turns").read_text().split())
    # Each session of Patroni, Vault and `consul lock` needs a renewal in this time.
    time.sleep(35)
    move.steps["without Consul"] = types.SimpleNamespace(start=start, end=time.monotonic(), output="")
    for machine in consul.agents:
        move.type(f"service {machine}", machine, PAGE.block("migrate service"), {}, Token())
    move.resolvers += [old_side, new_side]


@pytest.fixture(scope="module")
def move(cluster):
    folder = cluster.folder / "move"
    folder.mkdir()
    cluster.expect("the migration can't")
    with contextlib.ExitStack() as stack:
        api = stack.enter_context(Workload(free_port(), lambda _: "api"))
        consul = BootedConsul(cluster.folder / "consul", cluster, servers=3, agents=4)
        for node in consul.agents:
            check = {"tcp": f"127.0.0.1:{api.port}", "interval": "5s"}
            node.config["service"] = {"name": f"at-{node}", "check": check, "token": cluster.operator.secret}
        # The guide asks for this on a machine that goes back.
        consul.agents[3].config["service"]["check"]["status"] = "passing"
        move = Move(cluster, stack.enter_context(consul), folder)
        crowd = start_crowd(folder, consul, move.token)
        stack.callback(crowd.end)
        databases = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        databases.chmod(0o755)
        move.databases = []
        for node, role in zip(consul.agents, ("primary", "replica"), strict=False):
            move.databases.append(Patroni(cluster, node, consul.token(Patroni.RULES), databases))
            stack.callback(move.databases[-1].stop)
            move.databases[-1].wait_for(role)
        move.vaults = start_vaults(move)
        for node in consul.agents:
            contending(cluster, consul.program, node, move.token, folder)
        start_probes(move, start_sidecars(move, api), move.databases[0])
        move.holders = holders(consul.servers[0])
        take_steps(move)
        for probe in [*move.writes.values(), *move.roles, *move.queries, *move.resolvers]:
            probe.stop()
        assert crowd.end() and not crowd.failures()
        yield move


def test_the_commands_say_what_happens(move):
    assert "machine-4 runs Consul now" in move.steps["back"].output
    machines = [line.split() for line in move.steps["status"].output.splitlines()]
    assert [words[0] for words in machines if words[:1] and words[0].startswith("machine-") and "serai" in words] == [
        "machine-1"
    ]
    assert move.killed.logged("the migration is finished") == []
    assert sum(len(server.logged("the migration is finished")) for server in move.cluster.servers) == 1


def test_the_history_is_linearizable_and_no_acknowledged_write_is_lost(move):
    steps = {name: step for name, step in move.steps.items() if name.startswith(("finish", "back", "move", "service"))}
    lines = judge(move.folder, steps, move.cluster.servers)
    assert len(lines) > 5000 and not any('"sessionLost"' in line for line in lines)
    assert len(move.secrets) > 300 and set(move.secrets) <= set(
        move.vaults[0].ask("secret", method="LIST")["data"]["keys"]
    )


def test_consul_lock_has_one_holder_and_goes_on_without_consul(move):
    turns = (move.folder / "turns").read_text().split()
    assert "twice" not in turns
    assert set(turns[move.turns_before_the_end :]) == {node.name for node in move.consul.agents}


def test_patroni_and_vault_do_not_fail_over(move):
    assert [probe.wrong for probe in move.roles] == [[], []]
    assert holders(move.consul.agents[0]) == move.holders
    assert move.databases[1].has_role("replica")


def test_no_index_goes_back(move):
    end = move.steps["without Consul"]
    assert [line for probe in move.queries for line in probe.wrong] == []
    assert all(probe.longest_gap(end.start, end.end) < 5 for probe in move.queries)


def test_no_service_is_missing_from_dns_on_either_side(move):
    wrong = [line for probe in move.resolvers for line in probe.wrong]
    assert not wrong, "\n".join(wrong[:50])
    assert all(len(probe.successes) > 500 for probe in move.resolvers)
    back = move.steps["back"]
    assert max(probe.longest_gap(back.start, back.end) for probe in move.resolvers) <= LONGEST_GAP


def test_no_step_interrupts_writes_or_the_mesh_for_more_than_two_seconds(move):
    gaps = {
        name: {client: round(probe.longest_gap(step.start, step.end), 2) for client, probe in move.writes.items()}
        for name, step in move.steps.items()
    }
    figures = [
        f"{name}: longest time without a success, in s: {gaps[name]}\n{step.output}"
        for name, step in move.steps.items()
    ]
    with open(os.environ["FIGURES"], "a") as file:
        print(*figures, sep="\n", file=file)
    assert [line for probe in move.writes.values() for line in probe.wrong] == []
    assert {name: row for name, row in gaps.items() if max(row.values()) > LONGEST_GAP} == {}
