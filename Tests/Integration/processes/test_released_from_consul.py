# takes: 20 s
"""What released versions have taken from Consul holds: see ../upgrades/README.md."""

import json

import pytest
from from_consul import ARCHIVES, CONFIG
from harness import run
from newcomers import REFUSALS, enter, newcomer
from releases import RELEASES


@pytest.mark.parametrize("archive", ARCHIVES)
@pytest.mark.parametrize("release", [one for one in RELEASES if "imported" in one.answers], ids=str)
def test_rows_keep_their_indexes_and_only_the_node_of_an_agent_can_be_taken(release, archive, folder):
    cluster = release.cluster(folder, archive, servers=1)
    cluster.servers[0].config |= CONFIG
    cluster.expect(*REFUSALS)
    with cluster:
        server, token = cluster.servers[0], folder / "new.token"
        release.compare(server, release.answers[archive])
        if archive == "imported":
            release.go_on(cluster, release.answers[archive])
            assert server.get(f"/v1/kv/afterwards/{server}")[0]["CreateIndex"] > 100_000_000
        else:
            status = json.loads(server.serai("migrate", "status", "-format=json", check=False).stdout)
            assert status["Phase"] == "following"
            # Consul is gone, and still owns the data.
            assert not server.ask("/v1/kv/new", "PUT", "1").ok
        run(*cluster.program, "cluster", "token", "-role", "agent", "-key", cluster.keys / "cluster.key", "-out", token)
        assert "without an agent" in newcomer(cluster, token, "outside").refusal_to_start()
        enter(cluster, newcomer(cluster, token, "machine-1"))
