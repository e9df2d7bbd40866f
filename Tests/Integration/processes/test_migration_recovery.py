# takes: 60 s
# needs: consul
"""A migration has a way on when its token or all of Consul is lost."""

import re
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor

import advice
import backups
import doctor
import pages
import pytest
from harness import PRODUCTION, Failed, Token, eventually
from harness.consuls import ConsulCluster

SETTING = PRODUCTION.sized(servers=1)
PAGE = pages.read("docs/guides/from-consul.md")
MANAGEMENT = [{"Name": "global-management"}]


@pytest.fixture(scope="module")
def consul(cluster):
    with ConsulCluster(cluster.folder / "consul", cluster) as old:
        for machine in old.agents:
            machine.put("/v1/agent/service/register", {"Name": "db"})
        old.start_migration()
        old.move(old.agents[0])
        yield old


@pytest.fixture(autouse=True)
def _refusals(cluster):
    cluster.expect("the migration can't", "refus")


def report(consul):
    return consul.serai.any_server().serai("doctor", "-format=json", check=False).stdout


def test_a_moved_machine_knows_the_members_and_the_newest_tokens_of_consul(consul):
    machine = consul.agents[0]
    assert re.search(r"machine-2 .* alive +client +consul", machine.serai("members").stdout)
    for _ in range(5):
        assert machine.get("/v1/agent/self", token=consul.token('agent_prefix "" { policy = "read" }'))
    assert machine.ask("/v1/agent/self", token=Token("unknown")).status == 403
    assert "A migration is under way" in report(consul)


def test_a_cached_read_needs_no_server(cluster, consul):
    machine, server, path = consul.agents[0], cluster.any_server(), "/v1/health/service/db?cached"
    eventually(lambda: len(machine.get(path)) == 2)
    server.kill()
    assert len(machine.get(path)) == 2
    server.start()


def offer_token(server, secret):
    access = dict.fromkeys(["CACert", "ClientCert", "ClientKey", "TLSServerName"], "") | {"Token": secret}
    return server.ask("/v1/operator/migration/token", "PUT", access, token=Token()).status


def test_a_token_that_only_consul_knows_replaces_a_deleted_one(cluster, consul):
    old, server = consul.servers[0], cluster.any_server()
    first = consul.token(Policies=MANAGEMENT)
    server.serai("migrate", "start", "-consul", old.url, token=first)
    assert offer_token(server, cluster.operator.secret) == 403
    old.delete(f"/v1/acl/token/{first.accessor}")
    with pytest.raises(Failed, match=r"(?s)exit status 2: .*Give serai migrate start a valid management token"):
        advice.follow(cluster, server, doctor.finds(server, "migration-stalled"), token=cluster.operator)
    weak, second = consul.token('acl = "read"'), consul.token(Policies=MANAGEMENT)
    assert {offer_token(server, secret) for secret in ("", " ", "anonymous", first.secret, weak.secret)} == {403}
    server.serai("migrate", "start", "-consul", old.url, token=second)
    eventually(lambda: "migration-stalled" not in report(consul))


def test_a_look_up_at_a_silent_consul_is_bounded_and_logged(cluster, consul):
    old, server = consul.servers[0], cluster.any_server()
    old.send(signal.SIGSTOP)
    with ThreadPoolExecutor(70) as pool:
        try:
            offers = [pool.submit(offer_token, server, "unknown") for _ in range(70)]
            eventually(lambda: server.logged("can't look up more tokens"))
            assert server.ask("/v1/agent/self", token=Token("unknown")).status == 429
        finally:
            old.send(signal.SIGCONT)
    assert {offer.result() for offer in offers} >= {403, 429}
    assert len(server.logged("can't look up more tokens")) == 1
    eventually(lambda: "migration-" not in report(consul))


def test_the_copy_becomes_the_owner_with_sessions_that_can_end(cluster, consul, folder):
    (moved, other), server = consul.agents, cluster.any_server()
    command = PAGE.block("finish -consul-is-lost").code.split()[1:]
    moved.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h", "Status": "passing"})
    wishes = {
        "kept": (other, {"TTL": "1h", "LockDelay": "3s", "Behavior": "delete"}),
        "failed": (moved, {"Checks": ["serfHealth", "disk"], "Behavior": "delete"}),
        "expired": (moved, {"TTL": "10s", "Behavior": "delete"}),
    }
    for key, (node, wish) in wishes.items():
        session = eventually(lambda node=node, wish=wish: node.put("/v1/session/create", wish))["ID"]
        assert node.put(f"/v1/kv/lock/{key}?acquire={session}", "x") is True
    (before,) = other.get(f"/v1/session/node/{other}")
    eventually(lambda: server.serai("migrate", "status"))
    server.config |= backups.into(folder / "backups")
    server.reload()
    backups.wait_for_more(server)
    shutil.copy(folder / "backups" / backups.status(server)["Last"]["Name"], folder / "copy.snap")
    assert "Consul still runs" in server.serai(*command, check=False).stderr

    consul.kill(consul.servers[0])
    moved.put("/v1/agent/check/fail/disk")
    server.kill()
    server.start()
    with pytest.raises(Failed, match=r"(?s)exit status 2: .*other records \d.*can't be reached"):
        advice.follow(cluster, server, doctor.finds(server, "migration-consul-unreachable"), token=cluster.operator)
    assert offer_token(server, "unknown") == 503
    assert server.ask("/v1/agent/self", token=Token("unknown")).status == 403
    eventually(lambda: server.logged("can't look up a token in Consul"))
    assert re.search(r"-consul-is-lost .* is \d+ s old", server.serai("migrate", "finish", check=False).stderr)
    assert "old at the finish" in server.serai(*command).stdout
    assert "lock/failed" not in server.get("/v1/kv/lock/?keys")
    assert re.findall(r"migration-[a-z-]+", report(consul)) == ["migration-machines-left"]
    left = doctor.finds(server, "migration-machines-left", other)
    assert re.search(r"machine-2 .* consul", advice.follow(cluster, server, left, token=cluster.operator))

    consul.move(other)
    eventually(lambda: other.get("/v1/kv/lock/?keys"), ["lock/kept"].__eq__, seconds=60)
    (after,) = other.get(f"/v1/session/node/{other}")
    assert all(after[field] == before[field] for field in ("ID", "TTL", "LockDelay", "Behavior", "NodeChecks"))
    eventually(lambda: [row["CheckID"] for row in other.get(f"/v1/health/node/{other}")], ["serfHealth"].__eq__)
    assert moved.put("/v1/kv/ours", "x") is True and moved.dig("db.service.consul") == [other.host]
    assert "migration-" not in report(consul)

    # A backup from before the finish has the sessions of the copy, which only Consul could end.
    server.serai("snapshot", "restore", folder / "copy.snap")
    assert "lock/expired" in server.get("/v1/kv/lock/?keys")
    eventually(lambda: server.get("/v1/kv/lock/?keys"), ["lock/kept"].__eq__, seconds=60)
    (after,) = other.get(f"/v1/session/node/{other}")
    assert all(after[field] == before[field] for field in ("ID", "TTL", "LockDelay", "Behavior", "NodeChecks"))
    assert moved.put("/v1/kv/ours", "x") is True
    eventually(lambda: moved.dig("db.service.consul"), lambda found: other.host in found)
    eventually(lambda: "migration-" not in report(consul))
