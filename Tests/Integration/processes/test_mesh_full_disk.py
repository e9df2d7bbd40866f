# takes: 25 s
# needs: envoy
# root: it mounts a small disk
"""An agent's disk is full while an intention changes. The agent then restarts without its servers."""

import pytest
from disks import fill, mount_small_disk
from harness import PRODUCTION, Cluster, Mesh, eventually, stays


@pytest.mark.parametrize("is_allowed", [True, False])
def test_a_restart_brings_back_no_older_intention(folder, envoy, is_allowed):
    cluster = Cluster(folder, PRODUCTION.sized(servers=1, agents=2))
    home = cluster.agents[1]
    mount_small_disk(home.data, "64M")
    with cluster, Mesh(cluster, envoy) as mesh:
        cluster.expect("[Nn]o space left")
        db = mesh.service("db", home)
        web = mesh.service("web", cluster.agent(), upstreams=["db"])
        mesh.allow("web", "db")
        web.reaches("db")

        def decide(allows):
            (mesh.allow if allows else mesh.deny)("web", "db")
            eventually(lambda: web.call("db", timeout=2).ok == allows)

        decide(not is_allowed)
        # The state is saved within a second.
        stays(lambda: web.call("db", timeout=2).ok != is_allowed, seconds=2)
        fill(home.data)
        decide(is_allowed)
        stays(lambda: web.call("db", timeout=2).ok == is_allowed, seconds=2)
        cluster.servers[0].kill()
        home.kill()
        eventually(lambda: db.envoy.admin("/stats?filter=control_plane.connected_state").text.endswith(": 0\n"))
        home.start(wait=False)
        eventually(lambda: db.envoy.admin("/stats?filter=control_plane.connected_state").text.endswith(": 1\n"))
        stays(lambda: web.call("db", timeout=2).ok == is_allowed, seconds=5)
        assert not home.logged("the data for the configuration of proxies could not be saved")
