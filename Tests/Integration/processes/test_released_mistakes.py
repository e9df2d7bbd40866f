# takes: 15 s
"""This version undoes mistakes with the old values of released versions: see ../upgrades/README.md."""

import pathlib

import mistakes
import pytest
from harness import eventually
from releases import RELEASES, Release
from undoing import history, last_index, tree, undo

# Old values stay for a day.
WITH_OLD_VALUES = [one for one in RELEASES if "mistakes" in one.answers and not one.is_later]


@pytest.mark.parametrize("release", WITH_OLD_VALUES, ids=str)
def test_old_values_come_back_and_erased_ones_do_not(release: Release, folder: pathlib.Path) -> None:
    with mistakes.configure(release.cluster(folder, "mistakes", servers=1, agents=1)) as cluster:
        server, agent = cluster.servers[0], cluster.agent()
        release.compare(server, release.answers["mistakes"])
        release.compare(server, release.answers["histories"], lambda found: ({**one, "index": 0} for one in found))
        for record in mistakes.RECORDS:
            undo(agent, last_index(agent, record))
        assert tree(agent, "shop/") == mistakes.TREE
        assert agent.get("/v1/acl/policy/name/shop")["Rules"] == mistakes.RULES
        assert agent.get("/v1/connect/intentions/check?source=web&destination=db")["Allowed"]
        assert history(agent, "key:password")["Changes"][0]["Erased"]
        assert len(agent.get("/v1/connect/ca/roots")["Roots"]) == 1
        assert agent.get(f"/v1/catalog/node/{mistakes.NODE_ID}")["Node"]["Node"] == agent.name
        eventually(lambda: {row["Status"] for row in server.get(f"/v1/health/node/{agent.name}")} == {"passing"})
        assert agent.get("/v1/agent/checks")["heartbeat"]["Status"] == "passing"
