# takes: 100 s
# needs: envoy, envoy 1.37.0, previous
"""Streams outlast the upgrade of their agent and its way back. A deny still ends those that began with the release."""

import pytest
from feeds import GRACE, Scene, feed
from harness import PRODUCTION, SERAI, Cluster, Mesh, find_envoy, find_previous, stays


@pytest.mark.parametrize(("protocol", "version"), [("tcp", ""), ("http", ""), ("tcp", "1.37.0")])
def test_streams_outlast_an_upgrade_and_a_deny_ends_them(folder, protocol, version):
    cluster = Cluster(folder / f"{protocol}{version}", PRODUCTION.sized(servers=1, agents=1))
    node = cluster.agent()
    node.program = [find_previous()]
    with cluster, Mesh(cluster, find_envoy(version)) as mesh, feed(protocol) as port:
        scene = Scene(mesh, protocol, "envoy", port)
        scene.is_exact = not version

        def change_to(program):
            scene.hold()
            node.stop()
            node.program = [program]
            node.start()
            scene.envoy.wait()
            stays(scene.holds_all, seconds=GRACE + 2)

        change_to(SERAI)
        change_to(find_previous())
        # The release forgets the marks for requests, so the next upgrade ends the streams that have one.
        scene.held = {}
        change_to(SERAI)
        # The release's chains can only end as a whole.
        old, scene.held = scene.held, {}
        scene.hold()
        scene.held["shop"] += old["shop"]
        scene.write({"sh": "allow"})
        scene.check()
        stays(scene.holds_all, seconds=GRACE)
