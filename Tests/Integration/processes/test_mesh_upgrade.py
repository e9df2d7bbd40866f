# takes: 115 s
# needs: envoy, envoy 1.37.0, previous
"""Streams outlast the upgrade of their agent and its way back. A deny still ends those that began with the release."""

import socket

import pytest
from feeds import GRACE, Scene, feed
from harness import PRODUCTION, SERAI, Cluster, Mesh, eventually, find_envoy, find_previous, stays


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


def test_a_connection_to_an_upstream_outlasts_an_upgrade(folder):
    cluster = Cluster(folder / "outbound", PRODUCTION.sized(servers=1, agents=1))
    node = cluster.agent()
    node.program = [find_previous()]
    with cluster, Mesh(cluster, find_envoy("")) as mesh, feed("tcp") as port:
        Scene(mesh, "tcp", "envoy", port)
        web = mesh.service("web", upstreams=["feed"])
        web.envoy.wait()
        mesh.healthy("feed")
        eventually(lambda: web.envoy.stat(".consul.membership_healthy"))
        with socket.create_connection(("127.0.0.1", web.upstreams["feed"]), 20) as link:
            assert link.recv(4096)
            node.stop()
            node.program = [SERAI]
            node.start()
            eventually(lambda: "backoff_options" in web.envoy.config())
            stays(lambda: link.recv(4096), seconds=GRACE + 2)
