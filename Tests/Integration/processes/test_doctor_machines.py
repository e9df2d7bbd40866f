# takes: 70 s
# root: it mounts small disks
"""`serai doctor` when disks, processors and clocks fail."""

import re
import signal
import sys

import advice
import doctor
import pytest
from disks import fill, mount_small_disk
from harness import PRODUCTION, Cluster, Node, eventually
from machines import DAY, equip, followers, set_clock

# Each request checks the certificate that the node has now.
Node.keeps_connections = False
#: Leaves a process a tenth of the time, as `cpulimit` does. Busy loops would starve the other tests, too.
LIMITER = """
import os, signal, sys, time
while True:
    for number, seconds in ((signal.SIGSTOP, 0.09), (signal.SIGCONT, 0.01)):
        os.kill(int(sys.argv[1]), number)
        time.sleep(seconds)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = equip(Cluster(tmp_path_factory.mktemp("machines"), PRODUCTION.sized(servers=3, agents=1)))
    for node in made.nodes:
        mount_small_disk(node.data, "128M")
    with made:
        yield made


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"')


def test_slow_syncs_of_an_idle_server(cluster, reader):
    slow = followers(cluster)[0]
    (slow.folder / "sync").write_text("300")
    finding = doctor.finds(cluster.agent(), "disk-slow", slow, token=reader, only=True)
    assert "writes" in advice.follow(cluster, slow, finding)
    (slow.folder / "sync").unlink()
    doctor.is_well(cluster.agent(), reader)


def test_the_disks_of_a_server_and_of_an_agent_fill_up(cluster, reader):
    cluster.expect("[Nn]o space left", "disk is full")
    nodes, asked = [followers(cluster)[0], cluster.agent()], cluster.leader()
    fillers = [fill(node.data) for node in nodes]
    for node in nodes:
        finding = doctor.finds(asked, "disk-full", node, token=reader, Severity="critical")
        assert str(node.data) in advice.follow(cluster, asked, finding)
    with fillers[1].open("r+b") as file:
        file.truncate(fillers[1].stat().st_size - (4 << 20))
    fillers[0].unlink()
    finding = doctor.finds(asked, "disk-low", nodes[1], token=reader, only=True, Summary="of 128 MiB are free")
    assert "128M" in advice.follow(cluster, asked, finding)
    fillers[1].unlink()
    doctor.is_well(asked, reader)


def test_a_server_that_cannot_write_its_test_file(cluster, reader):
    server = followers(cluster)[0]
    (server.data / "raft/doctor.tmp").mkdir()
    (server.folder / "kernel.log").write_text(f"I/O error on the disk of {server}\n")
    finding = doctor.finds(cluster.agent(), "disk-failing", server, token=reader, only=True, Summary="is a directory")
    assert f"I/O error on the disk of {server}" in advice.follow(cluster, cluster.agent(), finding)
    (server.data / "raft/doctor.tmp").rmdir()
    doctor.is_well(cluster.agent(), reader)


def test_another_program_takes_the_time_of_a_server(cluster, reader, folder):
    server, program = followers(cluster)[0], folder / "limiter"
    program.symlink_to(sys.executable)
    limiter = cluster.spawn("limiter", [program, "-c", LIMITER, server.pid])
    try:
        finding = doctor.finds(cluster.agent(), "server-starved", server, token=reader, only=True)
        shown = advice.follow(cluster, cluster.agent(), finding)
        assert "limiter" in shown and "serai" in shown
    finally:
        limiter.kill()
        server.send(signal.SIGCONT)
    doctor.is_well(cluster.agent(), reader)


def test_the_clocks_of_the_leader_and_of_an_agent(cluster, reader):
    leader, asked = cluster.leader(), followers(cluster)[0]
    set_clock(leader, 600)
    set_clock(cluster.agent(), -300)
    summary = f"{leader} is 10 minutes ahead; agent-1 is 5 minutes behind."
    finding = doctor.finds(asked, "clock-skew", leader, cluster.agent(), token=reader, only=True, Summary=summary)
    advice.follow(cluster, asked, finding)
    doctor.is_well(asked, reader)


def test_a_damaged_log_is_named_until_the_leader_has_restored_it(cluster, reader):
    cluster.expect("are missing on its disk", "damaged")
    damaged, leader = followers(cluster)[0], cluster.leader()
    other = next(server for server in cluster.servers if server not in (damaged, leader))
    # A clean stop moves the server's id from the write-ahead log into the database. Without it, this is a new server.
    damaged.stop()
    damaged.start()
    leader.put("/v1/kv/late", 1)
    assert damaged.get("/v1/kv/late?raw") == 1
    for server in (damaged, leader):
        server.kill()
    (damaged.data / "raft/promise").write_bytes(b"?" * (damaged.data / "raft/promise").stat().st_size)
    (damaged.data / "raft/raft.db-wal").unlink(missing_ok=True)
    damaged.start(wait=False)
    finding = doctor.finds(other, "disk-damaged", damaged, token=reader, Severity="critical")
    assert "the log from before the healing is kept" in advice.follow(cluster, other, finding)
    advice.follow(cluster, other, doctor.finds(other, "no-leader", damaged, leader, token=reader))
    doctor.is_well(other, reader)


def test_a_certificate_near_its_end(cluster, reader):
    """It is valid for 72 days. The agent gets one that is 60 days old, and can't store the next."""
    cluster.expect("[Nn]o space left", "disk is full")
    server, agent = cluster.leader(), cluster.agent()
    renewals = len(agent.logged("certificate renewed"))
    for node in cluster.nodes:
        set_clock(node, -60 * DAY)
    eventually(lambda: len(agent.logged("certificate renewed")) > renewals)
    filler = fill(agent.data)
    for node in cluster.nodes:
        set_clock(node, 0)
    finding = doctor.finds(server, "certificate-expiring", agent, token=reader, Summary="expires in 12 days")
    why = re.compile("the certificate could not be renewed.*no space left", re.IGNORECASE)
    eventually(lambda: advice.follow(cluster, server, finding), why.search)
    filler.unlink()
    # The next attempt comes after a minute.
    set_clock(agent, 60)
    eventually(lambda: len(agent.logged("certificate renewed")) > renewals + 1)
    set_clock(agent, 0)
    doctor.is_well(server, reader)


def test_the_certificate_of_a_service_near_its_end(cluster, reader):
    """It is valid for 72 hours. New ones live for an hour, so by the agent's clock they have expired."""
    server, agent = cluster.leader(), cluster.agent()
    agent.put("/v1/agent/service/register", {"Name": "web"})
    eventually(lambda: agent.get("/v1/agent/connect/ca/leaf/web"))
    server.put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"LeafCertTTL": "1h"}})
    set_clock(agent, 66 * 3600)
    finding = doctor.finds(server, "leaf-expiring", agent, Summary="that of web expires in 6 hours")
    why = "the new one is not valid now: check the clocks"
    eventually(lambda: advice.follow(cluster, server, finding), lambda log: why in log)
    advice.follow(cluster, server, doctor.finds(server, "clock-skew", agent, token=reader))
    doctor.is_well(server)
