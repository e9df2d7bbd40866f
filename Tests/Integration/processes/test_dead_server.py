# takes: 45 s
"""Autopilot: one of three servers is lost.

It stays in the cluster until a new server with another name has joined and is healthy. Then the leader removes it from
the configuration and the catalog, and it joins as a new server if it returns.
"""

from harness import OPEN, SERAI, eventually, run, stays

SETTING = OPEN.sized(servers=3)
BEFORE, AFTER = ["server-1", "server-2", "server-3"], ["server-1", "server-2", "server-4"]


def test_a_dead_server_is_removed_when_its_replacement_is_stable(cluster, folder):
    first, second, dead = cluster.servers

    def demand_stability_for(time):
        return first.serai("operator", "autopilot", "set-config", f"-server-stabilization-time={time}").stdout

    def status_of_the_dead():
        return [row["Status"] for row in first.get("/v1/health/node/server-3") if row["CheckID"] == "serfHealth"]

    cluster.wait_until_healthy()
    assert demand_stability_for("3s") == "Configuration updated!\n"
    assert "ServerStabilizationTime = 3s" in first.serai("operator", "autopilot", "get-config").stdout.splitlines()

    eventually(status_of_the_dead, lambda found: found == ["passing"])
    dead.kill()
    eventually(lambda: first.ask("/v1/operator/autopilot/health"), lambda answer: not answer.ok)
    stays(first.voters, lambda names: names == BEFORE, what="nobody has replaced it", seconds=15, pause=1)
    eventually(status_of_the_dead, lambda found: found == ["critical"])
    assert first.voters() == BEFORE

    new, token = cluster.add("server"), folder / "join.token"
    token.write_text(run(SERAI, "cluster", "token", "-role", "server", "-key", first.data / "cluster.key").stdout)
    del new.config["bootstrap_expect"]
    new.config |= {"join_token_file": str(token), "retry_join": new.config["retry_join"][:2]}
    demand_stability_for("1h")
    new.start(wait=False)
    everybody = [*BEFORE, "server-4"]
    eventually(first.voters, lambda names: names == everybody)
    stays(first.voters, lambda names: names == everybody, what="the new server is waited for", seconds=3, pause=0.5)
    demand_stability_for("3s")
    eventually(first.voters, lambda names: names == AFTER)
    cluster.wait_until_healthy()
    eventually(
        lambda: [row["Node"] for server in (first, second, new) for row in server.get("/v1/catalog/nodes")],
        lambda names: "server-3" not in names,
    )

    cluster.expect("removed", "revoked", "refus")
    assert not dead.logged("was removed from the cluster")
    dead.start(wait=False)
    eventually(lambda: dead.logged("was removed from the cluster"))
    eventually(first.voters, lambda names: names == everybody)
    assert new.put("/v1/kv/a", "yes") is True
