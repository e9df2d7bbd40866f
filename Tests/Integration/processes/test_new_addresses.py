# takes: 55 s
# root: it mounts its own /etc/hosts
"""Three servers keep their disks and get new addresses, while a client writes through an agent.

First they move one after another, the leader last and without a farewell. They are told to join only the first
addresses, of which none is left in the end. So each learns where everybody is from the others and from its own disk.
Then all three move at once. Now they know only a name, which leads to addresses of both families, and some are unused.

The agent finds them each time, also when it starts anew. Everything that shows addresses shows the new ones, and no
acknowledged write is lost.
"""

import itertools

from harness import OPEN, Answer, Load, eventually, run

SETTING = OPEN.sized(servers=3, agents=1)


class Writer:
    """Writes one key after the other. A write may fail, but what was acknowledged must be there in the end."""

    def __init__(self, node):
        self.node, self.numbers, self.acknowledged = node, itertools.count(1), []

    def __call__(self):
        key = f"w/{next(self.numbers)}"
        answer = self.node.ask(f"/v1/kv/{key}", "PUT", key, timeout=30)
        if answer.ok and answer.text == "true":
            self.acknowledged.append(key)
        return Answer(200, b"")

    def goes_on(self):
        before = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) > before + 5, what="writes are acknowledged", seconds=60)


def start_at(server, address, **more):
    server.config |= {"bind_addr": address, "client_addr": address, **more}
    server.start(wait=False)


def wait_for_a_write(server):
    eventually(lambda: server.put("/v1/kv/moved", server.name), seconds=60)


def wait_until_known(agent, server):
    """An agent asks every six seconds where the servers are."""
    eventually((agent.data / "servers").read_text, lambda text: f"{server.host}:" in text)


def shown_addresses(node, servers):
    """The addresses of these servers, in all places that have them."""
    configuration = node.get("/v1/operator/raft/configuration")["Servers"]
    return {
        "peers": [address.rpartition(":")[0] for address in node.get("/v1/status/peers")],
        "raft": [row["Address"].rpartition(":")[0] for row in configuration],
        "nodes": [row["Address"] for row in node.get("/v1/catalog/nodes") if row["Node"] in map(str, servers)],
        "service": [row["Address"] for row in node.get("/v1/catalog/service/consul")],
        "DNS": node.dig("consul.service.consul"),
    }


def wait_for_addresses(cluster):
    wanted = sorted(server.host for server in cluster.servers)
    for node in cluster.nodes:
        eventually(
            lambda node=node: shown_addresses(node, cluster.servers),
            lambda shown: all(sorted(addresses) == wanted for addresses in shown.values()),
            what=f"{node} shows {wanted}",
            seconds=60,
            pause=0.5,
        )


def move_one_after_another(cluster, writer):
    last = cluster.leader()
    for number, server in enumerate(sorted(cluster.servers, key=lambda server: server is last)):
        if server is last:
            server.kill()
        else:
            server.stop(within=30)
        start_at(server, f"127.0.0.{21 + number}")
        wait_for_a_write(server)
        writer.goes_on()
        cluster.wait_until_healthy()
        wait_until_known(cluster.agent(), server)
    wait_for_addresses(cluster)

    # The addresses that the agent is told to join have all gone.
    cluster.agent().stop(within=30)
    cluster.agent().start(wait=False)
    writer.goes_on()


def move_at_once(cluster, writer, hosts):
    for server in cluster.servers:
        server.stop(within=30)
    addresses = ["127.0.0.31", "127.0.0.32", "127.0.0.33"]
    with hosts.open("a") as file:
        file.writelines(f"{address} servers.example\n" for address in ["::1", *addresses])
    for server, address in zip(cluster.servers, addresses, strict=True):
        start_at(server, address, retry_join=["servers.example"])
    for server in cluster.servers:
        wait_for_a_write(server)

    # The agent knows only former addresses. It is told one of the new ones.
    told = cluster.agent().serai("join", "127.0.0.8", check=False)
    assert told.returncode == 1 and "connection refused" in told.stderr
    assert cluster.agent().serai("join", "127.0.0.32").stdout == "Successfully joined cluster by contacting 1 nodes.\n"
    writer.goes_on()
    wait_for_addresses(cluster)


def test_servers_move_while_a_client_writes(cluster, folder):
    cluster.expect("could not leave the cluster")
    hosts, writer = folder / "hosts", Writer(cluster.agent())
    hosts.write_text("127.0.0.1 localhost\n")
    run("mount", "--bind", hosts, "/etc/hosts")
    with Load(writer):
        writer.goes_on()
        move_one_after_another(cluster, writer)
        move_at_once(cluster, writer, hosts)
    assert set(writer.acknowledged) <= set(cluster.servers[1].get("/v1/kv/w/?keys"))
