# takes: 150 s
# needs: envoy
"""The stored cluster of each release goes on at the time of its data: see ../upgrades/README.md."""

import pytest
from harness import eventually
from releases import RELEASES
from stored import hosts, unpack


@pytest.mark.parametrize("release", [release for release in RELEASES if not release.is_later], ids=str)
def test_three_servers_and_an_agent(release, folder, envoy):
    with release.cluster(folder, "cluster", servers=3, agents=1) as cluster:
        release.compare_cluster(cluster)
        release.go_on(cluster, release.answers["cluster"])
        cluster.stop()
        serves_without_servers(release, cluster, envoy)


def serves_without_servers(release, cluster, envoy):
    """An agent has its services, their certificates, and what its proxies are to do."""
    agent, again = cluster.agent(), cluster.folder / "again"
    unpack(release.archives / "cluster.tar.xz", again)
    agent.wipe()
    (again / "agent-1/data").rename(agent.data)
    agent.start(wait=False)
    release.compare_agent(agent)
    proxy = cluster.start_envoy("web-1", envoy)
    # The stored sidecar has `Expose.Checks`, which releases up to 0.5.0 ignore.
    wanted = sorted({*release.answers["proxy"][0]["body"], "exposed_check_86558f6ea2150cf4 127.0.0.1:21500"})
    eventually(lambda: hosts(proxy), lambda found: found == wanted)
