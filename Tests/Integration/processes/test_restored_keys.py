# takes: 15 s
"""Empty servers admit any key under any id. A restore gives each id back to the key that the backup has."""

from harness import PRODUCTION, Cluster, eventually
from newcomers import enter, impostor, node_id

FOREIGN = "belongs to a node with another key"


def test_a_second_key_from_before_a_restore_is_refused_also_right_after_a_restart(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        cluster.expect("refus", "has no certificate", "ACL not found")
        server, agent = cluster.servers[0], cluster.agent()
        own = node_id(agent)
        server.serai("snapshot", "save", folder / "backup")
        agent.kill()
        server.wipe()
        server.start()
        eventually(lambda: server.get("/v1/acl/token/self"))
        other = impostor(cluster, folder / "keys/agent.token", agent.name, own)
        enter(cluster, other)
        server.serai("snapshot", "restore", folder / "backup")
        eventually(lambda: other.logged(FOREIGN))
        agent.start()
        eventually(lambda: server.get(f"/v1/catalog/node/{agent.name}")["Node"]["Address"] == agent.host)
        agent.kill()
        server.kill()
        refusals = len(server.logged(FOREIGN))
        server.start()
        eventually(lambda: len(server.logged(FOREIGN)) > refusals)
        assert server.get(f"/v1/catalog/node/{agent.name}")["Node"]["Address"] == agent.host
