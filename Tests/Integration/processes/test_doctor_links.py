# takes: 80 s
# root: it sets rules of nftables
"""`serai doctor` when the network fails between nodes that run."""

import contextlib
import json
import os
import pathlib
import re
import select
import socket
import threading
import time

import advice
import doctor
import pytest
from harness import eventually, run
from harness.machines import Machines, ip

#: A library that takes a machine's load from a file, if that exists. The true one depends on the other tests.
LOAD = """
#include <stdio.h>
#include <stdlib.h>
int getloadavg(double *load, int count) {
    FILE *file = fopen(getenv("LOAD_CONTROL"), "r");
    if (!file) file = fopen("/proc/loadavg", "r");
    int found = fscanf(file, "%lf", load);
    fclose(file);
    return found;
}
"""
SOL_PACKET, PACKET_VNET_HDR, ETH_P_IP = 263, 15, 0x0800


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Machines(folder := tmp_path_factory.mktemp("machines"))
    run("cc", "-shared", "-fPIC", "-o", folder / "load.so", "-xc", "-", stdin=LOAD)
    for server in made.servers:
        *user, program = server.program
        server.program = [*user, "env", f"LD_PRELOAD={folder}/load.so", f"LOAD_CONTROL={folder}/load", program]
    with made:
        yield made


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"')


@contextlib.contextmanager
def arriving(node, rule):
    """During the block, the packets that arrive at this node pass this rule."""
    chain = "add chain ip cut in { type filter hook input priority 0; }"
    with node.inside():
        run("nft", f"add table ip cut; {chain}; add rule ip cut in {rule}")
    try:
        yield
    finally:
        with node.inside():
            run("nft", "delete table ip cut")


def packets(device):
    """A socket for the frames of a device. Each has a header that says what is left to do, such as the checksum."""
    made = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    made.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    made.bind((device, ETH_P_IP))
    return made


@contextlib.contextmanager
def delayed(sender, receiver, seconds):
    """During the block, each packet from one node to the other takes so long. Not all kernels have `netem`."""
    over, waiting = threading.Event(), []

    def carry():
        while not over.is_set() or waiting:
            if select.select([line], [], [], 0.01)[0]:
                waiting.append((time.monotonic() + seconds, line.recv(1 << 17)))
            while waiting and waiting[0][0] <= time.monotonic():
                wire.send(waiting.pop(0)[1])

    with receiver.inside():
        address = json.loads(run("ip", "-json", "link", "show", "eth0").stdout)[0]["address"]
    with sender.inside():
        ip("link add slow type veth peer name line", "link set slow up", "link set line up")
        ip(f"neighbour add {receiver.host} lladdr {address} dev slow")
        # The answers come over another device.
        pathlib.Path("/proc/sys/net/ipv4/conf/eth0/rp_filter").write_text("2")
        line, wire = packets("line"), packets("eth0")
        ip(f"route add {receiver.host} dev slow src {sender.host}")
    thread = threading.Thread(target=carry)
    thread.start()
    try:
        yield
    finally:
        with sender.inside(), line, wire:
            ip(f"route delete {receiver.host}")
            over.set()
            thread.join()
            ip("link delete slow")


def followers(cluster):
    leader = cluster.leader()
    return [server for server in cluster.servers if server is not leader]


def no_calls(caller, callee):
    return arriving(callee, f"ip saddr {caller.host} tcp dport {callee.port('server')} reject with tcp reset")


def test_a_link_that_works_one_way_is_found_from_both_ends_and_from_an_agent(cluster, reader):
    caller, callee = followers(cluster)
    with no_calls(caller, callee):
        for node in (cluster.agent(), caller, callee):
            summary = f"{caller} can't call {callee}, but"
            finding = doctor.finds(node, "link-one-way", caller, callee, token=reader, only=True, Summary=summary)
        assert "reject with tcp reset" in advice.follow(cluster, callee, finding)
    doctor.is_well(cluster.agent(), reader)


def test_two_servers_that_cannot_call_each_other(cluster, reader):
    one, other = followers(cluster)
    with no_calls(one, other), no_calls(other, one):
        finding = doctor.finds(cluster.agent(), "link-down", one, other, token=reader, only=True)
        assert "reject with tcp reset" in advice.follow(cluster, cluster.agent(), finding)
    doctor.is_well(cluster.agent(), reader)


def test_lost_packets(cluster, reader):
    one, other = followers(cluster)
    with arriving(one, f"ip saddr {other.host} numgen random mod 100 < 20 drop"):
        finding = doctor.finds(cluster.agent(), "link-lossy", one, other, token=reader)
        assert "20 packets transmitted" in advice.follow(cluster, cluster.agent(), finding)
    doctor.is_well(cluster.agent(), reader)


def test_a_slow_link_on_a_busy_machine_and_on_a_calm_one(cluster, reader):
    agent, (one, other), load = cluster.agent(), followers(cluster), cluster.folder / "load"
    load.write_text(str(5 * os.sysconf("SC_NPROCESSORS_ONLN")))
    with delayed(one, other, 0.12):
        finding = doctor.finds(agent, "link-slow", one, other, token=reader, Remedy="5 for each processor")
        assert "load average" in advice.follow(cluster, agent, finding)
        load.write_text("0")
        finding = doctor.finds(agent, "link-slow", one, other, token=reader, Remedy="-last-contact-threshold")
        fastest = re.search(r"min/avg/max/mdev = (\d+)", advice.follow(cluster, agent, finding))
        assert int(fastest[1]) >= 120
        load.unlink()
        writer = cluster.token('operator = "write"')
        agent.serai("operator", "autopilot", "set-config", "-last-contact-threshold=1s", token=writer)
        doctor.is_well(agent, reader)


def test_servers_that_the_agent_reaches_and_that_cannot_elect(cluster, reader):
    agent = cluster.agent()
    with contextlib.ExitStack() as stack:
        for server in cluster.servers:
            others = ", ".join(other.host for other in cluster.servers if other is not server)
            stack.enter_context(arriving(server, f"ip saddr {{ {others} }} meta l4proto tcp reject with tcp reset"))
        finding = doctor.finds(agent, "no-leader", token=reader, Command="list-peers")
        shown = advice.follow(cluster, agent, finding, token=reader)
        assert all(server.name in shown for server in cluster.servers)
    doctor.is_well(agent, reader)


def test_an_agent_tells_of_the_server_that_it_has_lost(cluster, reader):
    agent = cluster.agent(2)
    address = eventually(lambda: agent.get("/v1/agent/self")["Stats"]["consul"]["server_in_use"])
    server = next(server for server in cluster.servers if address.startswith(f"{server.host}:"))
    with no_calls(agent, server):
        for node in (agent, cluster.agent(1)):
            finding = doctor.finds(node, "agent-link-down", agent, server, token=reader, only=True)
        assert "reject with tcp reset" in advice.follow(cluster, agent, finding)
    doctor.is_well(cluster.agent(1), reader)
