# takes: 45 s
# needs: envoy
"""Client agents keep running while their servers get another history. They must start anew."""

import concurrent.futures
import dataclasses
import shutil

from harness import Cluster, Mesh, Token, eventually

NOTICE = "the servers have another history"


def lengthen_log(cluster):
    """The log of a cluster in use is longer than that of a new one."""
    for number in range(200):
        cluster.any_server().put("/v1/kv/filler", str(number))


def move_db(cluster, address):
    cluster.any_server().put("/v1/catalog/register", {"Node": "ext", "Address": address, "Service": {"Service": "db"}})


def resolves_db(agent, address):
    eventually(lambda: agent.dig("db.service.consul"), lambda found: found == [address], what="DNS follows")


def answers_old_index(agent, path, index):
    """A query that waited would outlast the time that the client gives it."""
    answer = agent.ask(f"{path}&index={index}&wait=5m")
    assert answer.ok
    return answer.index


def test_a_backup_is_restored_into_new_servers(folder, setting, envoy):
    with Cluster(folder, setting) as cluster, Mesh(cluster, envoy) as mesh:
        first, second = cluster.agents
        api = mesh.service("api", second)
        web = mesh.service("web", first, upstreams=["api"])
        built_in = mesh.service("cron", second, upstreams=["api"], envoy=False)
        mesh.allow("web", "api")
        mesh.allow("cron", "api")
        web.reaches("api")
        built_in.reaches("api")
        reader = cluster.token('service_prefix "" { policy = "read" }')
        late_token = cluster.service_token("late")
        first.put("/v1/agent/service/register", {"Name": "gone"})
        first.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h", "Status": "passing"})
        lengthen_log(cluster)
        move_db(cluster, "192.0.2.1")
        root = first.get("/v1/agent/connect/ca/roots")["ActiveRootID"]
        first.serai("snapshot", "save", folder / "backup.snap")

        # The backup knows nothing of these changes.
        first.put("/v1/agent/service/deregister/gone")
        first.put("/v1/agent/service/register", {"Name": "late"}, token=late_token)
        first.put("/v1/agent/check/warn/disk")
        unsaved = cluster.token('service_prefix "" { policy = "read" }')
        for token in (reader, unsaved):
            assert "late" in first.get("/v1/agent/services", token=token)
        resolves_db(first, "192.0.2.1")
        old_index = first.ask("/v1/catalog/service/db?stale").index

        with concurrent.futures.ThreadPoolExecutor() as pool:
            path = f"/v1/catalog/service/db?stale&index={old_index}&wait=5m"
            waiting = pool.submit(first.ask, path, token=Token(cluster.dns_secret), timeout=120)
            cluster.expect("refus", "[Dd]enied", "ACL not found")
            for server in cluster.servers:
                server.kill()
                shutil.rmtree(server.data)
            for server in cluster.servers:
                server.start(wait=False)
            eventually(lambda: first.put("/v1/operator/accept-empty"))
            assert waiting.result().status in (200, 403)

        # The new servers have another CA, and don't know the tokens of the proxies.
        for agent in cluster.agents:
            eventually(lambda agent=agent: agent.logged(NOTICE), what=f"{agent} says what has happened")
            eventually(lambda agent=agent: agent.logged("refused a proxy"), what=f"{agent} refuses its Envoy")
        eventually(lambda: first.get("/v1/agent/connect/ca/roots")["ActiveRootID"] != root, what="another CA")
        server = cluster.leader()
        server.serai("snapshot", "restore", folder / "backup.snap")

        def own_rows():
            services = set(server.get(f"/v1/catalog/node/{first.name}")["Services"]) & {"gone", "late"}
            return services, {one["CheckID"]: one["Status"] for one in server.get(f"/v1/health/node/{first.name}")}

        eventually(own_rows, lambda rows: rows[0] == {"late"} and rows[1]["disk"] == "warning", what="the agent syncs")
        eventually(lambda: first.get("/v1/agent/connect/ca/roots")["ActiveRootID"] == root, what="the old CA")
        for query in ("stale", "consistent"):
            assert answers_old_index(first, f"/v1/catalog/service/db?{query}", old_index) > old_index
        assert answers_old_index(server, "/v1/catalog/service/db?stale", old_index) > old_index
        assert first.ask("/v1/agent/services", token=unsaved).status == 403
        assert "late" in first.get("/v1/agent/services", token=reader)
        web.reaches("api")
        built_in.reaches("api")

        # Changes in the new history arrive.
        move_db(cluster, "192.0.2.2")
        resolves_db(first, "192.0.2.2")
        server.delete(f"/v1/acl/token/{reader.accessor}")
        eventually(lambda: first.ask("/v1/agent/services", token=reader).status == 403, what="the token ends")
        server.delete(f"/v1/connect/intentions/exact?source=web&destination={api.name}")
        eventually(lambda: web.call("api"), lambda answer: not answer.ok, what="the intention allows no more")
        built_in.reaches("api")
        cluster.check_logs()


def test_the_disks_of_all_servers_are_set_back(folder, setting):
    with Cluster(folder, dataclasses.replace(setting, servers=1, agents=1)) as cluster:
        server, agent = cluster.servers[0], cluster.agent()
        move_db(cluster, "192.0.2.1")
        server.kill()
        shutil.copytree(server.data, folder / "copy")
        server.start()
        lengthen_log(cluster)
        move_db(cluster, "192.0.2.2")
        resolves_db(agent, "192.0.2.2")
        old_index = agent.ask("/v1/catalog/service/db?stale").index
        assert not agent.logged(NOTICE)

        server.kill()
        shutil.rmtree(server.data)
        shutil.move(folder / "copy", server.data)
        server.start()
        resolves_db(agent, "192.0.2.1")
        eventually(lambda: agent.logged(NOTICE), what="the agent says what has happened")
        for query in ("stale", "consistent"):
            assert answers_old_index(agent, f"/v1/catalog/service/db?{query}", old_index) < old_index
