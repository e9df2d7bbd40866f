# takes: 100 s
"""The links, peerings and saved views of released versions hold: see ../upgrades/README.md."""

import json
import pathlib
import ssl

import pytest
from harness import Token, eventually
from linked import SUBNETS, configure, try_links, without_status
from releases import RELEASES, Release
from stored import StoredCluster

LINKED = [one for one in RELEASES if "primary" in one.answers]
each_release = pytest.mark.parametrize("release", LINKED, ids=str)
before_expiry = pytest.mark.parametrize("release", [one for one in LINKED if not one.is_later], ids=str)


def stored(release: Release, folder: pathlib.Path, name: str) -> StoredCluster:
    (folder / name).mkdir()
    return configure(release.cluster(folder / name, name, servers=1, agents=1, subnet=SUBNETS[name]), name)


@pytest.mark.parametrize("name", SUBNETS)
@each_release
def test_a_cluster_answers_without_the_others(release: Release, name: str, folder: pathlib.Path) -> None:
    """So the copy and the imports can only come from its disk."""
    with stored(release, folder, name) as cluster:
        server = cluster.servers[0]
        release.compare(server, release.answers[name], without_status)
        assert server.get("/v1/health/service/api?peer=other", token=Token()) == []
        server.put(f"/v1/session/destroy/{server.get('/v1/session/list')[0]['ID']}")
        assert server.get("/v1/health/node/monitor")[0]["Status"] == "critical"
        release.go_on(cluster, release.answers[name], without_status)


@each_release
def test_links_and_peerings_work_again(release: Release, folder: pathlib.Path) -> None:
    primary, secondary, peer = (stored(release, folder, name) for name in SUBNETS)
    with primary, secondary, peer:
        try_links(primary, secondary, peer)
        eventually(lambda: secondary.agent().get("/v1/agent/checks")["service:web"]["Status"] == "passing")
        eventually(lambda: primary.agent().get("/v1/agent/services"), lambda found: list(found) == ["kept"])
        unused = {"PeerName": "late", "PeeringToken": (peer.keys / "pending.token").read_text()}
        answer = primary.agent().ask("/v1/peering/establish", "POST", unused)
        assert answer.ok != release.is_later, answer


@before_expiry
def test_an_agent_serves_its_saved_views(release: Release, folder: pathlib.Path) -> None:
    cluster = stored(release, folder, "secondary")
    agent = cluster.agent()
    kept = json.loads((agent.data / "listener-certificate.json").read_text())
    try:
        agent.start(wait=False)
        eventually(lambda: agent.get("/v1/agent/services"))
        release.compare(agent, release.answers["views"])
        served = ssl.get_server_certificate((agent.host, agent.port("grpc_tls")), timeout=20)
        assert kept["leaf"]["certificateChain"].startswith(served)
        cluster.check_logs()
    finally:
        agent.kill()
