# takes: 30 s
"""`serai snapshot restore` says when the mesh gets a new CA."""

import dataclasses

import pytest
from harness import Cluster, Mesh, Token, eventually


def active_root(node):
    """Needs no token. After a restore of another cluster's backup, none is valid."""
    return node.get("/v1/connect/ca/roots", token=Token())["ActiveRootID"]


def test_a_backup_of_the_same_cluster_keeps_the_ca(folder, setting):
    with Cluster(folder, setting) as cluster, Mesh(cluster) as mesh:
        mesh.service("api", cluster.agent(2))
        web = mesh.service("web", cluster.agent(1), upstreams=["api"])
        mesh.allow("web", "api")
        web.reaches("api")
        before = active_root(web.node)
        web.node.serai("snapshot", "save", folder / "own.snap")
        mesh.deny("web", "api")
        eventually(lambda: web.call("api"), lambda answer: not answer.ok)

        restored = web.node.serai("snapshot", "restore", folder / "own.snap")
        assert restored.stdout == "Restored snapshot\n"
        assert "web => api" in restored.stderr and " CA " not in restored.stderr
        web.reaches("api")
        assert {active_root(node) for node in cluster.nodes} == {before}


# With access control, such a restore also ends all tokens.
@pytest.mark.also_open
def test_a_backup_of_another_cluster_brings_a_new_ca(folder, setting):
    with Cluster(folder / "first", dataclasses.replace(setting, servers=1, agents=0)) as first:
        assert active_root(first.agent())
        first.agent().serai("snapshot", "save", folder / "first.snap")

    with Cluster(folder / "second", setting) as cluster:
        before = active_root(cluster.agent())
        restored = cluster.agent().serai("snapshot", "restore", folder / "first.snap")
        assert restored.stdout == "Restored snapshot\n"
        assert "the mesh's CA will be lost" in restored.stderr and "The mesh has a new CA" in restored.stderr
        eventually(lambda: all(active_root(node) != before for node in cluster.nodes), what="all nodes have the new CA")
        assert any(server.logged("the mesh has a new CA") for server in cluster.servers)
