# takes: 150 s
# needs: consul, judge
# alone: it measures times
"""Follows docs/guides/from-consul-servers.md: three machines with systemd are servers and agents at once."""

import json

import pages
from harness import PRODUCTION, Cluster, eventually
from harness.booted import BootedConsul
from history import Observers

PAGE = pages.read("docs/guides/from-consul-servers.md")


def start_other_servers(consul, hosts):
    for machine in consul.machines:
        machine.shell(PAGE.block("cp -a").code + "rm /etc/consul-interim.d/db.json")
        machine.write("/etc/consul-interim.d/flags.json", json.dumps({"bind_addr": machine.host}))
        machine.shell(PAGE.block("zz-interim").replacing(hosts | {"ADDRESS": machine.host}).code)
        acl = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": consul.operator.secret}}
        own = {"server": True, "bootstrap_expect": 3, "bind_addr": machine.host, "client_addr": machine.host}
        machine.write("/etc/serai.d/server.json", json.dumps(own | {"acl": acl}))
        ports = PAGE.block("node-1-server").replacing({"node-1-server": f"{machine}-server"} | hosts)
        machine.write("/etc/serai.d/ports.hcl", ports.code)
        machine.write("/etc/server.token", (consul.serai.folder / "keys/server.token").read_text())
        machine.shell("install -o serai -m 600 server.token /var/lib/serai/join.token")
        machine.shell("systemctl enable --now --no-block serai")
    wait_for_voters(consul.machines[0], 6)


def wait_for_voters(machine, count):
    eventually(machine.voters, lambda names: len(names) == count, seconds=120)
    eventually(lambda: machine.get("/v1/operator/autopilot/health"))


def test_three_machines_move_with_their_services_and_locks(folder):
    # It has only the keys and the tokens. The machines run its servers.
    cluster = Cluster(folder, PRODUCTION.sized(0))
    consul = BootedConsul(folder / "consul", cluster, servers=3, agents=0)
    hosts = {f"node-{number + 1}": machine.host for number, machine in enumerate(consul.machines)}
    service = {"name": "db", "check": {"ttl": "1h", "status": "passing"}, "token": cluster.operator.secret}
    for machine in consul.machines:
        machine.write("/etc/consul.d/db.json", json.dumps({"service": service}))
    try:
        with consul, Observers(consul) as observers:
            migrate(consul, observers, hosts)
    finally:
        for process in cluster.processes:
            process.kill()
    assert observers.too_slow("step") == {}


def migrate(consul, observers, hosts):
    first = consul.machines[0]
    eventually(lambda: len(first.dig("db.service.consul")) == 3, seconds=90)
    sessions = [at.put("/v1/session/create", {"Checks": ["serfHealth", "service:db"]})["ID"] for at in consul.machines]
    for session in sessions:
        assert first.put(f"/v1/kv/held/{session}?acquire={session}") is True
    start_other_servers(consul, hosts)
    start = PAGE.block("migrate start").replacing(hosts | {"127.0.0.1": first.host}).code
    move = PAGE.block("migrate node").replacing(hosts).code
    first.shell(start.replace(":9500", ":8500"))
    assert "with interim servers only" in first.shell(move, check=False).stderr
    first.shell(start)

    def leads(machine):
        return machine.known_leader() == f"{machine.host}:8300"

    follower = min(consul.machines, key=leads)
    with observers.during("back and forth"):
        follower.shell(move)
        follower.shell("serai migrate node -back")
        wait_for_voters(follower, 6)
    for machine in sorted(consul.machines, key=leads):
        with observers.during(f"{'election' if leads(machine) else 'step'}: move {machine}"):
            machine.shell(move)
    with observers.during("step: finish"):
        first.shell("serai migrate finish -watch=3s")
    for machine in consul.machines:
        with observers.during(f"step: service of {machine}"):
            assert "serai-agent.service runs" in machine.shell(PAGE.block("migrate service").code).stdout
        assert machine.shell("pgrep -u consul", check=False).stdout == ""
        assert json.loads(machine.shell("cat serai-agent.d/consul.json").stdout)["acl"]["tokens"]["master"] == ""
    assert {row.get("Session") for row in first.get("/v1/kv/held/?recurse")} == set(sessions)
    with observers.during("reboot"):
        first.kill()
        first.start()
    eventually(lambda: first.dig("db.service.consul"), sorted(hosts.values()).__eq__)
    eventually(lambda: first.get("/v1/operator/autopilot/health"))
