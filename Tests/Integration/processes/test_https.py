# takes: 15 s
# root: it adds addresses, and mounts an empty /run
"""HTTPS with the certificates from the cluster's CA, and warnings about tokens that are sent over plain HTTP.

A server and a client agent stand on addresses that are not loopback, as on two machines. The command line trusts the CA
that the agent has published. The agent's certificate is renewed while clients keep asking.
"""

import pathlib
import signal

import pytest
from harness import SERAI, Cluster, Connection, Load, Setting, Token, eventually, listens, request, run, tls_context
from harness.nodes import Node

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

SERVER, AGENT, NEW, CLIENT = "10.77.0.1", "10.77.0.2", "10.77.0.3", "10.77.0.9"
PUBLISHED = pathlib.Path("/run/serai/ca.pem")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The addresses and /run exist only in this file's own namespaces."""
    made = Cluster(tmp_path_factory.mktemp("cluster"), Setting(servers=1, agents=1), {"ports": {"http": 8500}})
    for address in (SERVER, AGENT, NEW, CLIENT):
        run("ip", "address", "add", f"{address}/32", "dev", "lo")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    PUBLISHED.parent.mkdir()
    for node, address in zip(made.nodes, (SERVER, AGENT), strict=True):
        node.config |= {"bind_addr": address, "client_addr": address, "retry_join": [SERVER]}
    made.agent().config["acl"]["require_https_for_tokens"] = True
    made.agent().program = ["env", f"RUNTIME_DIRECTORY={PUBLISHED.parent}", SERAI]
    with made:
        eventually(PUBLISHED.exists, what="the agent publishes the CA")
        yield made


def members(node, *options):
    """Like a user who has set nothing but the address and the token."""
    variables = {"CONSUL_HTTP_ADDR": node.url, "CONSUL_HTTP_TOKEN": node.operator.secret}
    return run(SERAI, "members", *options, env=variables, check=False)


def test_a_token_file_may_come_from_windows(cluster, folder):
    server = cluster.servers[0]
    for encoding in ("utf-8-sig", "utf-8"):
        (folder / "token").write_bytes(f"{server.operator.secret}\r\n".encode(encoding))
        found = server.serai("acl", "token", "read", "-self", "-token-file", folder / "token", token=Token())
        assert server.operator.accessor in found.stdout


def test_the_command_line_needs_no_flag(cluster, folder):
    server = cluster.servers[0]
    assert PUBLISHED.stat().st_mode & 0o777 == 0o644
    assert "PRIVATE" not in PUBLISHED.read_text()
    eventually(lambda: "agent-1" in members(server).stdout)
    eventually(lambda: "server-1" in members(cluster.agent()).stdout)
    for node in cluster.nodes:
        found = members(node)
        assert found.returncode == 0 and "server-1" in found.stdout

    # An explicit CA wins.
    kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=other"]
    run("openssl", "req", "-x509", *kind, "-keyout", folder / "other.key", "-out", folder / "other.pem")
    found = members(server, "-ca-file", folder / "other.pem")
    assert found.returncode and "unknown authority" in found.stderr and "-ca-file" in found.stderr
    # Without the CA nobody is trusted.
    hidden = PUBLISHED.rename(PUBLISHED.with_suffix(".hidden"))
    found = members(server)
    hidden.rename(PUBLISHED)
    assert found.returncode


def test_tokens_over_plain_http_are_noticed(cluster):
    def ask(address, source):
        headers = {"X-Consul-Token": cluster.operator.secret}
        return request(f"http://{address}:8500/v1/catalog/nodes", headers=headers, source=source)

    cluster.expect("over plain HTTP")
    for node in cluster.nodes:
        assert ask(node.host, source=node.host).ok
        assert not node.logged("over plain HTTP")
    for _ in range(5):
        assert ask(SERVER, CLIENT).ok
        refused = ask(AGENT, CLIENT)
        assert refused.status == 403 and "use https://" in refused.text
    eventually(lambda: all(node.logged("over plain HTTP") for node in cluster.nodes))
    for node in cluster.nodes:
        (warning,) = node.logged("over plain HTTP")
        assert CLIENT in warning
        assert not node.logged(cluster.operator.secret)


def test_a_renewal_disturbs_nobody(cluster):
    """An agent renews its certificate when it has a new address, as soon as a server answers."""
    server, agent, trust = cluster.servers[0], cluster.agent(), tls_context(PUBLISHED.read_text())

    def addresses():
        """Those in the certificate that new connections see."""
        with Connection(agent.url, trust) as new:
            new.open()
            return [value for kind, value in new.http.sock.getpeercert()["subjectAltName"] if kind == "IP Address"]

    def ask():
        """The agent answers this without a server."""
        answer = kept.ask("/v1/kv/a", "OPTIONS")
        assert answer.ok, answer
        return request(f"{agent.url}/v1/kv/a", "OPTIONS", tls=trust)

    cluster.expect("could not leave the cluster", "the certificate could not be renewed")
    agent.stop(within=30)
    server.send(signal.SIGSTOP)
    agent.config["tagged_addresses"] = {"lan": NEW}
    agent.start(wait=False)
    eventually(lambda: listens(AGENT, 8501), what="the agent serves HTTPS without a server")
    assert NEW not in addresses()
    with Connection(agent.url, trust) as kept:
        kept.open()
        socket = kept.http.sock
        with Load(ask, pause=0.005) as load:
            eventually(lambda: load.count > 5)
            server.send(signal.SIGCONT)
            eventually(addresses, lambda found: NEW in found)
            before = load.count
            eventually(lambda: load.count > before + 5)
        assert kept.http.sock is socket
