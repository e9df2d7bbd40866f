# takes: 150 s
"""The stored cluster of each release goes on after its certificates have expired: see ../upgrades/README.md."""

import time

import pytest
from harness import eventually
from releases import RELEASES


@pytest.mark.parametrize("release", [release for release in RELEASES if release.is_later], ids=str)
def test_three_servers_and_an_agent(release, folder):
    with release.cluster(folder, "cluster", servers=3, agents=1) as cluster:
        release.compare_cluster(cluster)
        release.go_on(cluster, release.answers["cluster"])
        renews_the_mesh(release, cluster.agent())


def renews_the_mesh(release, agent):
    """Services get new certificates, under a new root; the old one is still known."""
    date = time.strftime("%Y-%m-%d", time.gmtime(release.moment))
    eventually(lambda: agent.get("/v1/agent/connect/ca/leaf/web")["ValidBefore"], lambda end: end > date, seconds=60)
    old = next(was["body"] for was in release.answers["cluster"] if was["get"] == "/v1/connect/ca/roots")
    now = agent.get("/v1/agent/connect/ca/roots")
    assert old["ActiveRootID"] in [root["ID"] for root in now["Roots"]]
    assert old["TrustDomain"] == now["TrustDomain"]
