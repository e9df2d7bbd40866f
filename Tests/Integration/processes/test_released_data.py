# takes: 170 s
# needs: envoy
"""This version reads the data directories that released versions have stored: see ../upgrades/README.md.

It serves from them what the release served, item by item and index by index. It goes on writing, and finds everything
again after a restart.
"""

import re
import time

import pytest
from harness import ROOT, eventually
from releases import RELEASES
from stored import hosts, unpack

each_release = pytest.mark.parametrize("release", RELEASES, ids=str)


def wait_for_checks(agent):
    """Those that look at something are critical until they have looked."""
    eventually(
        lambda: agent.get("/v1/agent/checks"),
        lambda checks: all(checks[name]["Status"] == "passing" for name in ("port", "web-http")),
    )


def test_the_latest_release_has_stored_data():
    version = re.search(r"(?m)^## (\d\S+)", (ROOT / "CHANGELOG.md").read_text())[1]
    assert any(release.archives.name.startswith(version) for release in RELEASES), "see Tests/Integration/upgrades"


@pytest.mark.parametrize("archive", ["single", "killed"])
@each_release
def test_a_single_server(release, archive, folder):
    with release.cluster(folder, archive, servers=1) as cluster:
        release.compare(cluster.servers[0], release.answers[archive])
        release.go_on(cluster, release.answers[archive])


@each_release
def test_three_servers_and_an_agent(release, folder, envoy):
    with release.cluster(folder, "cluster", servers=3, agents=1) as cluster:
        for server in cluster.servers:
            release.compare(server, release.answers["cluster"])
        wait_for_checks(cluster.agent())
        release.compare(cluster.agent(), release.answers["agent"])
        release.go_on(cluster, release.answers["cluster"])
        if release.is_later:
            renews_the_mesh(release, cluster.agent())
        else:
            cluster.stop()
            serves_without_servers(release, cluster, envoy)


def renews_the_mesh(release, agent):
    """Services get new certificates, under a new root; the old one is still known."""
    date = time.strftime("%Y-%m-%d", time.gmtime(release.moment))
    eventually(lambda: agent.get("/v1/agent/connect/ca/leaf/web")["ValidBefore"], lambda end: end > date, seconds=60)
    old = next(was["body"] for was in release.answers["cluster"] if was["get"] == "/v1/connect/ca/roots")
    now = agent.get("/v1/agent/connect/ca/roots")
    assert old["ActiveRootID"] in [root["ID"] for root in now["Roots"]]
    assert old["TrustDomain"] == now["TrustDomain"]


def serves_without_servers(release, cluster, envoy):
    """An agent has its services, their certificates, and what its proxies are to do."""
    agent, again = cluster.agent(), cluster.folder / "again"
    unpack(release.archives / "cluster.tar.xz", again)
    agent.wipe()
    (again / "agent-1/data").rename(agent.data)
    agent.start(wait=False)
    wait_for_checks(agent)
    release.compare(agent, release.answers["agent"])
    proxy = cluster.start_envoy("web-1", envoy)
    eventually(lambda: hosts(proxy), lambda found: found == release.answers["proxy"][0]["body"])
