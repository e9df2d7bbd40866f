# takes: 120 s
# needs: consul
"""The bad days of a migration. There is always one owner."""

import signal

import pytest
from harness import PRODUCTION, SERAI, eventually, run, stays
from harness.consuls import ConsulCluster

SETTING = PRODUCTION.sized(servers=3, agents=0)


@pytest.fixture(scope="module")
def consul(cluster):
    old = ConsulCluster(cluster.folder / "consul", cluster, agents=1)
    service = {"name": "db", "check": {"id": "daily", "ttl": "24h"}, "token": cluster.operator.secret}
    old.agents[0].config["service"] = service
    with old:
        old.agents[0].put("/v1/agent/check/pass/daily")
        old.start_migration()
        old.move(old.agents[0])
        yield old


@pytest.fixture(autouse=True)
def _refusals(cluster):
    cluster.expect("the migration can't", "from before the recovery", "refus")


def test_a_check_of_the_configuration_keeps_its_report_through_a_crash(consul):
    machine = consul.agents[0]
    consul.kill(machine)
    machine.program = [SERAI]
    machine.start()
    assert machine.get("/v1/agent/checks")["daily"]["Status"] == "passing"


def test_a_start_of_consul_by_mistake_replaces_no_registration(consul):
    machine = consul.agents[0]
    machine.put("/v1/agent/service/register", {"Name": "late"})
    for program, services in [(consul.program, {"db"}), (SERAI, {"db", "late"})]:
        consul.kill(machine)
        machine.program = [program]
        machine.start()
        assert set(machine.get("/v1/agent/services")) == services
    assert machine.logged("Serai keeps its own services and checks")
    machine.put("/v1/agent/service/deregister/late")
    eventually(lambda: "seraiHealth" in consul.servers[0].ask(f"/v1/health/node/{machine}").text)


@pytest.mark.parametrize("side", ["serai", "consul"])
def test_the_operator_chooses_the_registrations_after_a_reboot_into_consul(consul, side):
    machine = consul.agents[0]
    machine.put("/v1/agent/service/register", {"Name": "of-serai"})
    consul.kill(machine)
    machine.program = [consul.program]
    machine.start()
    machine.put("/v1/agent/check/pass/daily")
    machine.put("/v1/agent/service/register", {"Name": "of-consul"})
    assert "Serai's: of-serai. Consul's: of-consul." in consul.move(machine, check=False).stderr
    consul.move(machine, f"-registrations={side}")
    assert set(machine.get("/v1/agent/services")) == {"db", f"of-{side}"}
    eventually(lambda: consul.servers[0].dig(f"of-{side}.service.consul"))
    machine.put(f"/v1/agent/service/deregister/of-{side}")
    eventually(lambda: "seraiHealth" in consul.servers[0].ask(f"/v1/health/node/{machine}").text)


def test_a_quick_way_back_and_forth_leaves_nothing_behind_and_loses_nothing(consul):
    machine, server = consul.agents[0], consul.servers[0]
    machine.put("/v1/agent/service/register", {"Name": "gone"})
    machine.serai("maint", "-enable")
    eventually(lambda: "_node_maintenance" in server.ask(f"/v1/health/node/{machine}").text)
    consul.move_back(machine)
    # Until the gossip tells Consul's servers of the return, Serai's servers put their rows back.
    eventually(lambda: all("serai" not in member["Tags"] for member in server.get("/v1/agent/members")))
    # Consul starts this check as critical. If the copy sees that, the next move keeps it so.
    machine.put("/v1/agent/check/pass/daily")
    machine.serai("maint", "-disable")
    machine.put("/v1/agent/service/deregister/gone")
    eventually(lambda: "_node_maintenance" not in server.ask(f"/v1/health/node/{machine}").text)
    machine.put("/v1/agent/check/register", {"Name": "unreported", "TTL": "1h", "Status": "passing"})
    consul.move(machine)
    assert machine.get("/v1/agent/checks")["unreported"]["Status"] == "passing"
    machine.put("/v1/agent/check/deregister/unreported")
    wanted = {"serfHealth", "seraiHealth", "daily"}
    eventually(lambda: {row["CheckID"] for row in server.get(f"/v1/health/node/{machine}")}, wanted.__eq__)
    stays(lambda: machine.dig("db.service.consul"), seconds=4)
    assert "gone" not in server.get("/v1/catalog/services")


def test_the_copy_goes_on_at_once_after_a_stall_of_consul(cluster, consul):
    machine, server = consul.agents[0], consul.servers[0]
    server.send(signal.SIGSTOP)
    try:
        # The command asks for a copy, and gives up after 4 s.
        for _ in range(3):
            cluster.leader().serai("migrate", "status", check=False)
    finally:
        server.send(signal.SIGCONT)
    for _ in range(2):
        token = consul.token('agent_prefix "" { policy = "read" }')
        eventually(lambda token=token: machine.get("/v1/agent/self", token=token), seconds=15)


def test_the_token_for_consul_outlives_the_key_of_the_cluster(cluster, consul):
    cluster.any_server().serai("cluster", "rotate-key")
    for server in cluster.servers:
        server.kill()
        server.start(wait=False)
    eventually(lambda: consul.agents[0].put("/v1/kv/rotated", "x"))
    assert consul.servers[0].ask("/v1/kv/rotated?raw").text == "x"


def test_a_machine_does_not_go_back_to_a_consul_that_would_not_start(consul):
    machine = consul.agents[0]
    file = machine.folder / "config.json"
    before = file.read_text()
    file.write_text(before.replace("{", '{"ui_config": {"enabled": false},', 1))
    assert "Consul would refuse the configuration" in consul.move_back(machine, check=False).stderr
    file.write_text(before)
    assert machine.get("/v1/agent/self")["Config"]["Revision"] == "serai"


def test_a_server_of_consul_without_a_leader_is_passed_over(cluster, consul):
    alone, server = consul.node("alone", "127.0.3.9", is_server=True), consul.servers[0]
    alone.config |= {"bootstrap_expect": 3, "retry_join": []}
    # Without a leader it knows no other token.
    alone.config["acl"]["tokens"]["agent_master"] = cluster.operator.secret
    alone.start(wait=False)
    try:
        eventually(lambda: alone.get("/v1/agent/self"), what="the second server answers what the start asks")
        cluster.any_server().serai("migrate", "start", "-consul", server.url, "-consul", alone.url)
        server.send(signal.SIGSTOP)
        try:
            eventually(lambda: cluster.leader().get("/v1/internal/migration/phase")["Consul"] == "away")
        finally:
            server.send(signal.SIGCONT)
        for node in cluster.servers:
            eventually(lambda node=node: node.put("/v1/kv/elsewhere", "x"))
    finally:
        consul.kill(alone)
    consul.start_migration()


def test_consul_stays_the_owner_when_serai_is_recovered(cluster, consul):
    survivor, machine = cluster.leader(), consul.agents[0]
    for server in cluster.servers:
        server.kill()
    assert "add -force" in consul.move_back(machine, check=False).stderr
    run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
    survivor.start()
    for node in (survivor, machine):
        eventually(lambda node=node: node.put("/v1/kv/after", node.name))
        assert consul.servers[0].ask("/v1/kv/after?raw").text == node.name


def test_only_the_operator_ends_a_migration_whose_consul_is_lost(consul):
    machine, backup = consul.agents[0], consul.backup()
    consul.kill(consul.servers[0])
    eventually(lambda: machine.get("/v1/catalog/nodes"), what="the copy answers")
    assert "add -consul-is-lost" in machine.serai("snapshot", "restore", backup, check=False).stderr
    eventually(lambda: machine.serai("snapshot", "restore", "-consul-is-lost", backup))
    eventually(lambda: machine.ask("/v1/kv/after?raw").text, machine.name.__eq__)
    assert machine.put("/v1/kv/after", "ours") is True
    checks = {"serfHealth", "daily"}
    eventually(lambda: {row["CheckID"] for row in machine.get(f"/v1/health/node/{machine}")}, checks.__eq__)
