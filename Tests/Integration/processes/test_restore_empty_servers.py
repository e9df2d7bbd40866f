# takes: 180 s
# needs: envoy
# root: it sets rules of nftables
"""New servers have the cluster's key, but not its data or not its datacenter."""

import json

import advice
import doctor
import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, Load, Mesh, Setting, Token, eventually, run, stays
from rivals import add_agent, addresses, found, side, walled

KEEPS = "only an empty cluster responds"


def rebuild(cluster):
    # An agent learns from its next lease that a new cluster has got data.
    files = [agent.data / "last-cluster.json" for agent in cluster.agents]
    eventually(lambda: all(file.exists() for file in files))
    eventually(lambda: all(json.loads(file.read_text()).get("present", {}).get("isEmpty") is False for file in files))
    for server in cluster.servers:
        server.wipe()
    for server in cluster.servers:
        server.start(wait=False)
    eventually(lambda: all(agent.logged(KEEPS) for agent in cluster.agents))


def test_dns_and_the_mesh_go_on_until_the_restore(folder, envoy):
    with Cluster(folder) as cluster, Mesh(cluster, envoy) as mesh:
        cluster.expect("refus", "ACL not found")
        agent = cluster.agent()
        mesh.service("api", cluster.agent(2))
        web = mesh.service("web", agent, upstreams=["api"])
        mesh.allow("web", "api")
        web.reaches("api")
        known = eventually(lambda: agent.dig("api.service.consul"))
        agent.put("/v1/kv/side", "old")
        agent.serai("snapshot", "save", agent.folder / "backup.snap")
        with Load(lambda: web.call("api"), pause=0.1):
            rebuild(cluster)
            finding = doctor.finds(agent, "cluster-empty")
            for method, path in [("GET", "kv/side"), ("PUT", "kv/side?cas=0"), ("GET", "snapshot")]:
                refused = agent.ask(f"/v1/{path}", method, timeout=30)
                assert refused.status == 503 and "serai cluster accept-empty" in refused.text, refused
            # The newest file in a store of backups may be that of the empty servers.
            for verb in ("save", "restore"):
                cluster.leader().serai("snapshot", verb, folder / "empty.snap")
            stays(lambda: agent.dig("api.service.consul") == known, seconds=5)
            advice.follow(cluster, agent, finding, token=cluster.operator)
            eventually(lambda: all(node.logged("the servers have another history") for node in cluster.agents))
            stays(lambda: agent.dig("api.service.consul") == known and side(agent) == "old", seconds=3)


@pytest.mark.parametrize("ending", ["restore", "acceptance"])
def test_without_access_control_proxies_keep_their_entries(folder, envoy, ending):
    with Cluster(folder, OPEN.sized(servers=1, agents=2)) as cluster, Mesh(cluster, envoy) as mesh:
        agent, server = cluster.agent(), cluster.servers[0]
        mesh.service("api", cluster.agent(2))
        web, guest = (mesh.service(name, agent, upstreams=["api"]) for name in ("web", "guest"))
        sources = [{"Name": "web", "Action": "allow"}, {"Name": "guest", "Action": "deny"}]
        deny = {"Kind": "service-intentions", "Name": "api", "Sources": sources}
        mesh.write(deny)
        web.reaches("api")
        eventually(lambda: not guest.call("api", timeout=2).ok)
        server.serai("snapshot", "save", folder / "backup.snap")

        def is_as_before():
            return web.call("api").ok and not guest.call("api", timeout=2).ok

        rebuild(cluster)
        # A program beside the new servers writes to them.
        server.put("/v1/kv/lock", "1")
        for verb in ("save", "restore"):
            server.serai("snapshot", verb, folder / "own.snap")
        stays(is_as_before, seconds=8)
        assert set(server.get("/v1/catalog/services")) == {"consul"}
        doctor.finds(agent, "cluster-empty")
        if ending == "restore":
            server.serai("snapshot", "restore", folder / "backup.snap")
        else:
            server.put("/v1/config", deny)
            server.serai("cluster", "accept-empty")
        eventually(lambda: all(node.logged("the servers have another history") for node in cluster.agents))
        if ending == "acceptance":
            eventually(is_as_before)
        stays(is_as_before, seconds=3)


def test_a_cluster_that_is_empty_on_purpose_needs_one_command(folder):
    with Cluster(folder, Setting(servers=1, agents=1, bootstrap=True)) as cluster:
        cluster.expect("ACL not found", "bootstrapped")
        agent = cluster.agent()
        agent.put("/v1/kv/side", "old")
        eventually(lambda: '"isEmpty":false' in (agent.data / "last-cluster.json").read_text())
        rebuild(cluster)
        cluster.operate_with(cluster.keep(agent.put("/v1/acl/bootstrap")["SecretID"]))
        stranger = agent.ask("/v1/operator/accept-empty", "PUT", token=Token())
        assert stranger.status == 403, stranger
        agent.serai("cluster", "accept-empty")
        eventually(lambda: agent.logged("the servers have another history"))
        eventually(lambda: [one["Status"] for one in agent.get(f"/v1/health/node/{agent.name}")] == ["passing"])


def test_agents_behind_a_closed_port_do_not_fail_after_the_restore(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        server, agent = cluster.servers[0], cluster.agent()
        agent.put("/v1/kv/side", "old")
        server.serai("snapshot", "save", folder / "backup.snap")

        def passes():
            return [one["Status"] for one in server.get(f"/v1/health/node/{agent.name}")] == ["passing"]

        with walled([server]):
            server.wipe()
            server.start()
            eventually(lambda: server.get("/v1/acl/token/self"))
            server.serai("snapshot", "restore", folder / "backup.snap")
            stays(passes, seconds=14, pause=0.5)
        eventually(lambda: side(agent) == "old")
        assert passes()


def test_an_agent_stays_away_from_a_second_cluster_that_a_late_firewall_rule_has_caused(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        cluster.expect("two clusters with the same key")
        old, agent = list(cluster.servers), cluster.agent()
        agent.put("/v1/kv/side", "old")
        with walled(old):
            new = found(cluster, 2, knows=old)
        new[0].put("/v1/kv/side", "new")
        finding = doctor.finds(agent, "second-cluster", *new, Summary="It is newer")
        assert advice.follow(cluster, old[0], finding).count("to stop") == len(new)
        doctor.finds(new[0], "second-cluster", *old, Summary="It is older")
        stays(lambda: side(agent) == "old", seconds=5)
        agent.config["retry_join"] = addresses(old + new)
        for node in (agent, *old):
            node.stop()
        agent.start(wait=False)
        eventually(lambda: agent.logged("belongs to a second cluster"))
        assert eventually(lambda: side(agent)) == 500
        old[0].start()
        eventually(lambda: side(agent) == "old")


def test_an_empty_cluster_beside_one_with_data_keeps_no_agent_and_stops_nothing(folder):
    with Cluster(folder, PRODUCTION.sized(1, 0)) as cluster:
        cluster.expect("two clusters with the same key")
        old = list(cluster.servers)
        old[0].put("/v1/kv/side", "old")
        with walled(old):
            new = found(cluster, 2, knows=old)
            early = add_agent(cluster, new + old)
            assert side(early) == 404
        eventually(lambda: side(early) == "old")
        assert [side(add_agent(cluster, new + old)) for _ in range(3)] == ["old"] * 3
        refused = run(SERAI, "operator", "raft", "take-over", "-data-dir", new[0].data, "-confirm", check=False)
        assert "this cluster is empty" in refused.stderr and side(old[0]) == "old"


def test_the_last_copy_of_the_data_is_named_beside_an_empty_cluster(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        cluster.expect("ACL not found", "founded without its data")
        *new, last = cluster.servers
        cluster.agent().put("/v1/kv/side", "old")
        eventually(lambda: last.get("/v1/kv/side?stale"))
        last.kill()
        for server in new:
            server.wipe()
        for server in new:
            server.config |= {"bootstrap_expect": 2, "retry_join": addresses(new)}
            server.start(wait=False)
        eventually(lambda: side(new[0]) == 404)
        last.start(wait=False)
        doctor.finds(last, "node-refused", last, Command="raft recover")
        stays(lambda: "founded without its data" in str(doctor.ask(last)), seconds=16)
        doctor.finds(new[0], "second-cluster", last, Command="raft recover")
        recover = [SERAI, "operator", "raft", "recover", "-data-dir", last.data, "-allow-data-loss"]
        assert "none of this server's members" in run(*recover, check=False).stderr
        for server in new:
            server.wipe()
        run(*recover)
        eventually(lambda: side(cluster.agent()) == "old")


def test_an_agent_returns_when_its_own_servers_do(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        cluster.expect("two clusters with the same key", "ACL not found")
        old, agent = cluster.servers[0], cluster.agent()
        agent.put("/v1/kv/side", "old")
        eventually(lambda: '"isEmpty":false' in (agent.data / "last-cluster.json").read_text())
        old.serai("snapshot", "save", folder / "backup.snap")
        agent.stop()
        old.kill()
        new = found(cluster)
        new[0].put("/v1/kv/side", "own")
        for verb in ("save", "restore"):
            new[0].serai("snapshot", verb, folder / "own.snap")
        agent.config["retry_join"] = addresses(new)
        agent.start(wait=False)
        eventually(lambda: agent.logged(KEEPS))
        new[0].serai("snapshot", "restore", folder / "backup.snap")
        new[0].put("/v1/kv/side", "new")
        eventually(lambda: side(agent) == "new")
        old.start()
        eventually(lambda: side(agent) == "old")
        stays(lambda: side(agent) == "old", seconds=5)


def test_only_servers_of_the_same_datacenter_join_and_no_member_stops(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1), {"datacenter": "eu"}) as cluster:
        cluster.expect("has the datacenter")
        agent, member = cluster.agent(), cluster.servers[2]
        new = cluster.add("server")
        del new.config["datacenter"]
        new.start(wait=False)
        eventually(lambda: new.logged("set the same datacenter"))
        doctor.finds(new, "node-refused", Summary="has the datacenter 'dc1'")
        assert new.name not in member.voters()
        new.kill()

        member.stop()
        del member.config["datacenter"]
        member.start()
        assert member.put("/v1/kv/a?dc=eu") is True and member.logged("this server keeps 'eu'")

        member.stop()
        member.config["datacenter"] = "typo"
        member.start()
        finding = doctor.finds(agent, "datacenter-differs", Summary=f"is eu, but that of {member} is not")
        member.config["datacenter"] = "eu"
        advice.follow(cluster, agent, finding)
        eventually(lambda: member.put("/v1/kv/a?dc=eu"))

        for node in (member, *cluster.servers[:2], agent):
            node.stop()
            node.config["datacenter"] = "us"
            node.start()
            eventually(lambda: agent.put("/v1/kv/a"))
        assert agent.put("/v1/kv/a?dc=us") is True
        eventually(lambda: "datacenter-differs" not in str(doctor.ask(agent)))


def test_each_server_registers_again_after_a_restore_right_at_the_start(folder):
    def have_registered():
        ids = {one.get("/v1/agent/self")["Config"]["NodeID"] for one in cluster.servers}
        return ids == {node["ID"] for node in server.get("/v1/catalog/nodes") if "serai-version" in node["Meta"]}

    with Cluster(folder, OPEN.sized(servers=3)) as cluster:
        cluster.expect("refus")
        server, backup = cluster.servers[0], folder / "backup.snap"
        server.serai("snapshot", "save", backup)
        for _ in range(3):
            for one in cluster.servers:
                one.wipe()
            for one in cluster.servers:
                one.start(wait=False)
            # The servers write their own rows first, and have not yet looked for a restore.
            eventually(have_registered)
            assert server.ask("/v1/snapshot", "PUT", backup.read_bytes()).ok
            # The next periodic sync would come after a minute.
            eventually(have_registered)
