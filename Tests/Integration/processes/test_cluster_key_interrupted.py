# takes: 70 s
# needs: envoy
"""The leader and the command are killed at each step of a new key, under load."""

import contextlib
import time

from harness import Node, eventually
from keys import has_only_the_newest_key, key_status, rotate_in_background, steady_load, web_and_api

# Each request checks the certificate that the node has now.
Node.keeps_connections = False


def block(file):
    """The node can't replace this file until the returned folder is removed. That holds the replacement at its step."""
    folder = file.with_name(f"{file.name}.tmp")
    # The node may be writing the file just now.
    for _ in range(1000):
        with contextlib.suppress(FileExistsError):
            folder.mkdir()
            return folder
        time.sleep(0.02)
    raise FileExistsError(folder)


def follower(cluster):
    leader = cluster.leader()
    return next(server for server in cluster.servers if server is not leader)


def test_another_leader_and_another_command_go_on(cluster, mesh):
    def interrupt(command, step):
        eventually(lambda: any(server.logged(f"step={step}") for server in cluster.servers), what=step, seconds=90)
        command.kill()
        (leader := cluster.leader()).kill()
        leader.start()
        cluster.wait_until_healthy()

    web, agent = web_and_api(cluster, mesh), cluster.agent()
    with steady_load(cluster, web):
        held = block(follower(cluster).data / "cluster.key")
        interrupt(rotate_in_background(cluster, agent), "sharing")
        assert not any(server.logged("step=issuing") for server in cluster.servers)

        held_agent = block(cluster.agent(2).ca_file)
        held.rmdir()
        interrupt(rotate_in_background(cluster, agent), "issuing")
        eventually(lambda: [wait["Node"] for wait in key_status(agent)["Waiting"]] == [cluster.agent(2).name])

        held = block(follower(cluster).data / "cluster.key")
        held_agent.rmdir()
        command = rotate_in_background(cluster, agent)
        eventually(lambda: "Continuing to replace key 1" in command.output)
        interrupt(command, "switching")
        assert not any(server.logged("step=done") for server in cluster.servers)

        # No command runs any more.
        held.rmdir()
        interrupt(command, "done")
        eventually(lambda: key_status(agent), lambda status: (status["Number"], status["Step"]) == (2, "none"))
        eventually(lambda: has_only_the_newest_key(cluster, 2))
