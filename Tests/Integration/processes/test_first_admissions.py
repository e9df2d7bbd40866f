# takes: 15 s
"""Join tokens and shut-outs while servers are new."""

from harness import OPEN, Cluster, eventually, stays
from newcomers import REFUSALS, offline_token


def test_an_agent_waits_for_a_leader_and_one_use_holds_among_founders(folder):
    made = Cluster(folder, OPEN.sized(servers=2, agents=1))
    first, second = made.servers
    first.config["join_token_file"] = second.config["join_token_file"] = str(
        offline_token(made, "-role=server", "-once")
    )
    try:
        for node in made.nodes:
            node.start(wait=False)
        eventually(
            lambda: first.logged("give each server its own") and made.agent().logged("this server has no leader")
        )
        stays(
            lambda: (
                made.agent().is_running and not first.known_leader() and not (made.agent().data / "node.pem").exists()
            )
        )
        second.kill()
        second.config["join_token_file"] = str(offline_token(made, "-role=server", "-once"))
        made.start()
        refused = first.serai("cluster", "token", "-role", "server", check=False)
        assert "without access control" in refused.stderr and "-key" in refused.stderr
        made.check_logs()
    finally:
        for node in made.nodes:
            node.kill()


def test_new_servers_learn_it_from_the_backup(folder):
    with Cluster(folder, OPEN.sized(servers=1, agents=1)) as small:
        small.expect(*REFUSALS, "could not leave")
        server, agent = small.nodes
        assert "only server" in server.serai("cluster", "shut-out", server.name, check=False).stderr
        agent.kill()
        server.serai("cluster", "shut-out", agent.name)
        server.serai("snapshot", "save", folder / "backup")
        server.wipe()
        server.start()
        eventually(lambda: server.get("/v1/operator/join-tokens")["Tokens"])
        server.serai("snapshot", "restore", folder / "backup")
        agent.start(wait=False)
        eventually(lambda: "was shut out" in agent.ask("/v1/kv/any").text)
