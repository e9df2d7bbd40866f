# takes: 50 s
# needs: consul
"""Each step of a migration refuses what would change in silence, before it stops anything."""

import json
import signal

import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, eventually, run
from harness.consuls import ConsulCluster

ALLOW = {"default_intention_policy": "allow"}


def check(server, *paths, token=None):
    return server.serai("migrate", "check", "-consul", server.url, *paths, token=token, check=False)


def test_a_setting_that_narrows_access_is_named_and_demanded_of_each_server(folder):
    lists = {"acl": {"enable_key_list_policy": True}}
    config = lists | {"dns_config": {"service_ttl": {"*": "5s"}}, "limits": {"kv_max_value_size": 600000}}
    with (
        Cluster(folder, PRODUCTION.sized(3), lists) as cluster,
        ConsulCluster(folder / "consul", cluster, agents=0, config=config) as consul,
    ):
        cluster.expect("the migration can't", "refus")
        old, leader = consul.servers[0], cluster.leader()
        other = next(server for server in cluster.servers if server is not leader)

        def restart(has_setting):
            other.config["acl"]["enable_key_list_policy"] = has_setting
            other.kill()
            other.start()
            cluster.wait_until_healthy()

        old.put("/v1/acl/role", {"Name": "admin", "Policies": [{"Name": "global-management"}]})
        (folder / "flags.hcl").write_text('bind_addr = "127.0.0.1"')
        done = check(old, folder / "flags.hcl", token=consul.token(Roles=[{"Name": "admin"}]))
        assert done.returncode == 0, done
        pasted = done.stdout.partition("need these settings:")[2]
        assert all(text in pasted for text in ("enable_key_list_policy = true", '"*" = "5s"', "600000"))
        (folder / "pasted.hcl").write_text(pasted)
        run(SERAI, "validate", other.write_config(), folder / "pasted.hcl")

        for step in (["start", "-consul", old.url], ["finish", "-watch=0s", "-max-pause=20s"]):
            restart(has_setting=False)
            refusal = leader.serai("migrate", *step, check=False).stderr
            assert f"on {other}: acl {{ enable_key_list_policy = true }}" in refusal
            if step[0] == "finish":
                other.kill()
                assert f"can't be checked: {other}" in leader.serai("migrate", *step, check=False).stderr
            restart(has_setting=True)
            leader.serai("migrate", *step)


def test_the_check_refuses_what_cannot_move(folder):
    with Cluster(folder, OPEN, ALLOW) as cluster, ConsulCluster(folder / "consul", cluster, agents=0) as consul:
        old = consul.servers[0]
        old.put("/v1/agent/service/register", {"Name": "postgres"})
        old.put("/v1/session/create", {"Name": "patroni"})
        proxy = {"Service": "envoy", "Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "web"}}
        old.put("/v1/catalog/register", {"Node": "pod", "Address": "127.0.9.1", "Service": proxy})
        gateway = {"Service": "wan", "Kind": "mesh-gateway", "Port": 2}
        old.put("/v1/catalog/register", {"Node": "pod", "Address": "127.0.9.1", "Service": gateway})
        far = consul.node("far", "127.0.3.9", is_server=True)
        far.config |= {"datacenter": "dc2", "retry_join": [], "retry_join_wan": [old.host]}
        consul.servers.append(far)
        far.start(wait=False)
        eventually(lambda: "dc2" in old.get("/v1/catalog/datacenters") and old.get("/v1/catalog/service/postgres"))
        done = check(old, "-format=json")
        obstacles = str(json.loads(done.stdout)["Obstacles"])
        assert done.returncode == 2 and "Mesh gateways" in done.stdout and "federated with dc2" in done.stdout
        for text in ("postgres on consul-1", "patroni on consul-1", "envoy on pod"):
            assert text in obstacles
        assert "has not begun" in cluster.any_server().serai("migrate", "start", "-consul", old.url, check=False).stderr


def test_an_interrupt_cancels_the_finish(folder):
    with Cluster(folder, OPEN, ALLOW) as cluster, ConsulCluster(folder / "consul", cluster, agents=0) as consul:
        server = cluster.any_server()
        consul.start_migration()
        finish = cluster.spawn("finish", [SERAI, "migrate", "finish", "-watch=1h"], server.environment())
        eventually(lambda: "bypass" in server.get("/v1/operator/migration")["Activity"])
        finish.stop(signal.SIGINT)
        assert "The finish was cancelled" in finish.output
        assert server.get("/v1/internal/migration/phase")["Finish"] == "none"
        server.serai("migrate", "finish", "-watch=0s", "-max-pause=20s")


@pytest.mark.parametrize("limit", [{"block_endpoints": ["/v1/event"]}, {"allow_write_http_from": ["127.0.0.0/8"]}])
def test_the_start_demands_the_limits_of_http(folder, limit):
    with (
        Cluster(folder, OPEN, ALLOW) as cluster,
        ConsulCluster(folder / "consul", cluster, agents=0, config={"http_config": limit}) as consul,
    ):
        server = cluster.any_server()
        assert min(limit) in server.serai("migrate", "start", "-consul", consul.servers[0].url, check=False).stderr
        server.kill()
        server.config["http_config"] = limit
        server.start()
        consul.start_migration()


def test_a_quiet_consul_is_copied_after_a_change_of_its_servers(folder):
    quiet = {"disable_coordinates": True, "autopilot": {"server_stabilization_time": "3s"}}
    with (
        Cluster(folder, OPEN, ALLOW) as cluster,
        ConsulCluster(folder / "consul", cluster, agents=0, config=quiet) as consul,
    ):
        old, new = consul.servers[0], consul.node("new", "127.0.3.9", is_server=True)
        del new.config["bootstrap_expect"]
        consul.servers.append(new)
        old.put("/v1/kv/serai-migration", "kept")
        new.start()
        eventually(old.voters, ["consul-1", "new"].__eq__, seconds=90)
        consul.start_migration()
        assert old.ask("/v1/kv/serai-migration?raw").text == "kept"
