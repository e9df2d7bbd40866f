# takes: 60 s
# root: it mounts a small disk
"""Servers with full disks. One has a small disk (ENOSPC), the others have a limit for the size of files (EFBIG)."""

import resource

from disks import fill, mount_small_disk
from harness import OPEN, Cluster, eventually


def write(server, key, value="1"):
    return server.ask(f"/v1/kv/{key}", "PUT", value, timeout=40)


def is_accepted(answer):
    return answer.ok and answer.text == "true"


def names(*servers):
    """Tests whether an answer says that these servers' disks are full, and what to do."""
    wanted = [f"no space left on the disk of {server.data} on node {server}" for server in servers]
    return lambda answer: all(text in answer.text for text in [*wanted, "free space there"])


def test_a_single_server_names_its_disk_answers_reads_survives_a_restart_and_recovers(folder):
    cluster = Cluster(folder, OPEN)
    server = cluster.servers[0]
    mount_small_disk(server.data, "96M")
    with cluster:
        cluster.expect("[Nn]o space left", "disk is full", "a snapshot could not be written")
        assert is_accepted(write(server, "before"))
        fill(server.data)
        # The server's reserve is used up first.
        for number in range(400):
            if not is_accepted(write(server, f"large/{number}", bytes(100_000))):
                break
        assert names(server)(refusal := write(server, "refused")), refusal
        assert server.get("/v1/kv/before?stale&raw") == 1
        assert server.logged(f"no space left on the disk of {server.data}")

        server.kill()
        filler = fill(server.data)
        server.start(wait=False)
        eventually(lambda: write(server, "refused"), names(server))
        filler.unlink()
        eventually(lambda: write(server, "after"), is_accepted)
        assert server.get("/v1/kv/before?stale&raw") == 1


def limit_files(server, size):
    resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))


def test_one_full_disk_of_three_causes_no_errors_and_two_are_both_named(folder):
    with Cluster(folder, OPEN.sized(servers=3)) as cluster:
        cluster.expect("[Nn]o space left", "too large", "a snapshot could not be written")
        asked = cluster.servers[0]
        assert is_accepted(write(asked, "before"))
        first = cluster.leader()
        limit_files(first, 4096)
        eventually(lambda: write(first, "one"), is_accepted)
        second = eventually(cluster.leader, lambda leader: leader is not first)

        limit_files(second, 4096)
        write(second, "two")
        eventually(lambda: write(asked, "refused"), names(first, second))

        for server in (first, second):
            limit_files(server, resource.RLIM_INFINITY)
        eventually(lambda: write(asked, "three"), is_accepted)
        eventually(lambda: all(server.get("/v1/kv/before?stale&raw") == 1 for server in cluster.servers))
