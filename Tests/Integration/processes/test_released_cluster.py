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
        uses_what_was_stored(cluster)
        cluster.stop()
        serves_without_servers(release, cluster, envoy)


def uses_what_was_stored(cluster):
    """All goes through the agent, which has only its stored certificate."""
    agent, server = cluster.agent(), cluster.servers[0]
    agent.wait_for_leader()
    (holder,) = (one["ID"] for one in agent.get("/v1/session/list") if one["Name"] == "holder")
    assert agent.put(f"/v1/session/renew/{holder}")[0]["ID"] == holder
    assert agent.put(f"/v1/kv/taken?acquire={holder}", "1")
    (text,) = agent.get("/v1/kv/text")
    assert agent.put(f"/v1/kv/text?cas={text['ModifyIndex']}", "changed")
    for query in agent.get("/v1/query"):
        if query["Name"] == "bound":
            assert agent.get(f"/v1/query/{query['ID']}/execute")["Service"] == "db"

    agent.put("/v1/agent/check/pass/web-ttl")
    eventually(lambda: "web-ttl" in {check["CheckID"] for check in server.get("/v1/health/state/passing")})
    agent.put("/v1/agent/service/deregister/busy")
    eventually(lambda: not server.get("/v1/catalog/service/busy"))
    assert eventually(lambda: agent.get("/v1/agent/connect/ca/leaf/newcomer"))["Service"] == "newcomer"

    # The write of an entry waits for the base level, and a check of the type `session` needs that.
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "newcomer", "Protocol": "tcp"})
    check = {"Name": "follows", "Type": "session", "Status": "critical", "Definition": {"SessionName": "watcher"}}
    agent.put("/v1/catalog/register", {"Node": "watched", "Address": "10.2.0.2", "Check": check})
    agent.put("/v1/session/create", {"Node": "watched", "Name": "watcher", "NodeChecks": []})
    assert [one["Status"] for one in agent.get("/v1/health/node/watched")] == ["passing"]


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
