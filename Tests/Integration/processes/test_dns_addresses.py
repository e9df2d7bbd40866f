# takes: 15 s
# root: it gives the machines of nodes more addresses
"""DNS on a machine with several addresses: each answer comes from the address that was asked, as resolvers demand."""

import pytest
from harness import Setting, eventually, run
from harness.machines import Machines, ip


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Machines(tmp_path_factory.mktemp("machines"), Setting(agents=1))
    made.servers[0].config["addresses"] = {"dns": "0.0.0.0"}
    made.agent().config["addresses"] = {"dns": "::"}
    with made:
        ip("address add fd07::9/64 dev switch nodad")
        yield made


def answers(address, *flags):
    """Asks once."""
    question = [f"@{address}", "-p", 8600, "+short", "+time=5", "+tries=1", *flags, "server-1.node.consul"]
    return run("dig", *question, check=False).stdout.strip() == "10.7.0.1"


def add_address(node, address, link="eth0"):
    with node.inside():
        ip(f"address add {address} dev {link}{' nodad' if ':' in address else ''}")


@pytest.mark.parametrize(("role", "number"), [("servers", 1), ("agents", 2)])
def test_each_address_answers_for_itself_also_a_new_one(cluster, role, number):
    node = getattr(cluster, role)[0]
    eventually(lambda: answers(node.host))
    add_address(node, f"10.7.0.10{number}/24")
    assert answers(f"10.7.0.10{number}")

    with node.inside():
        ip(f"link add second type veth peer name second-{number} netns 1", "link set second up")
        assert answers("127.0.0.9", "-b", "127.0.0.1")
    ip(f"link set second-{number} up", f"address add 10.7.{number}.9/24 dev second-{number}")
    add_address(node, f"10.7.{number}.1/24", "second")
    assert answers(f"10.7.{number}.1")
    # The way back goes through the other interface.
    assert answers(f"10.7.{number}.1", "-b", "10.7.0.254")


def test_addresses_of_ipv6_answer_for_themselves(cluster):
    for address in ["fd07::1", "fd07::2", "fd07::3", "fe80::7"]:
        add_address(cluster.agent(), f"{address}/64")
        eventually(lambda address=address: answers(f"{address}%switch" if "fe80" in address else address))
    assert answers("fd07::1")
