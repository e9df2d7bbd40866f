# takes: 50 s
"""Client agents join with a JWT for their own name, and have neither a join token nor an `acl` block.

Also the further names of `auto_config` and `auto_encrypt` in their certificates.
"""

import json
import socket
import ssl
import time

import pytest
from conftest import new_folder
from harness import PRODUCTION, SERAI, Cluster, Node, Token, eventually, run, tls_context
from identity_provider import IdentityProvider
from releases import program_at

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

SETTING = PRODUCTION.sized(servers=3)
REFUSED = "refused a client agent with a JWT", "could not join yet"


@pytest.fixture(scope="module")
def issuer():
    with IdentityProvider(new_folder()) as running:
        yield running


@pytest.fixture(scope="module")
def cluster(setting, issuer):
    made = Cluster(new_folder(), setting)
    static = {
        "oidc_discovery_url": issuer.url,
        "oidc_discovery_ca_cert": issuer.authority,
        "bound_audiences": ["nodes"],
        "claim_mappings": {"/host/name": "node_name"},
        "claim_assertions": ['value.node_name == "${node}"'],
    }
    for server in made.servers:
        sink = {"path": str(server.folder / "audit.json"), "delivery_guarantee": "enforced"}
        server.config["audit"] = {"enabled": True, "sink": {"file": sink}}
        server.config["auto_config"] = {"authorization": {"enabled": True, "static": static}}
        names = {"dns_san": ["servers.example", "*.all.example"], "ip_san": ["192.0.2.1"]}
        server.config["auto_encrypt"] = {"allow_tls": True, **names}
    with made:
        yield made


@pytest.fixture
def new_agent(cluster):
    """Configures an agent whose JWT will be in `jwt` of its folder. It leaves after the test."""
    made = []

    def add(name=""):
        agent = cluster.add("agent")
        agent.folder.mkdir()
        del agent.config["join_token_file"], agent.config["acl"]
        agent.config["node_name"] = name or agent.name
        agent.config["tls"] = {"defaults": {"ca_file": str(cluster.servers[0].ca_file)}}
        agent.config["auto_config"] = {
            "enabled": True,
            "intro_token_file": str(agent.folder / "jwt"),
            "server_addresses": agent.config.pop("retry_join"),
        }
        made.append(agent)
        return agent

    yield add
    for agent in made:
        agent.kill()


def introduce(agent, issuer, name="", **claims):
    jwt = issuer.token("nodes", host={"name": name or agent.name.lower()}, **claims)
    (agent.folder / "jwt.new").write_text(jwt + "\n")
    (agent.folder / "jwt.new").rename(agent.folder / "jwt")
    return jwt


def wait_until_alive(cluster, agent):
    agent.wait_for_leader()
    own = agent.get("/v1/agent/self")["Config"]["NodeID"]
    server = cluster.any_server()
    eventually(lambda: (server.get(f"/v1/catalog/node/{agent.name}") or {}).get("Node", {}).get("ID") == own)
    eventually(lambda: agent.name in {check["Node"] for check in server.get("/v1/health/state/passing")})


def wait_for_refusal(agent, reason):
    eventually(lambda: agent.logged(reason), what=f"{agent} logs `{reason}`")
    assert agent.is_running and not (agent.data / "node.pem").exists()


def audited(cluster, name):
    """The outcomes in the audit files of all servers."""
    texts = [(server.folder / "audit.json").read_text().rpartition("\n")[0] for server in cluster.servers]
    lines = [json.loads(line) for text in texts for line in text.splitlines()]
    own = [line for line in lines if line.get("action") == "auto_config" and line.get("resource") == name]
    assert all(line["interface"] == "rpc" and line["address"].startswith("127.") for line in own)
    return {line["outcome"] for line in own}


def served_names(node, port="https", name=""):
    """Those in the certificate that a client gets which verifies `name`, or else the node's address."""
    context = tls_context(node.ca_file.read_text())
    context.set_alpn_protocols(["h2", "http/1.1"])
    with (
        socket.create_connection((node.host, node.port(port)), timeout=20) as plain,
        context.wrap_socket(plain, server_hostname=name or node.host) as secured,
    ):
        return {value for _, value in secured.getpeercert()["subjectAltName"]}


def test_an_agent_works_under_default_deny_and_restarts_without_its_jwt(cluster, issuer, new_agent):
    agent = new_agent()
    agent.config["checks"] = [{"id": "disk", "name": "disk", "ttl": "1h", "status": "passing"}]
    introduce(agent, issuer)
    # The id follows from the agent's key, whatever the data directory has.
    agent.data.mkdir()
    (agent.data / "node-id").write_text(cluster.servers[0].get("/v1/agent/self")["Config"]["NodeID"])
    agent.start()
    wait_until_alive(cluster, agent)
    server = cluster.any_server()
    eventually(lambda: "disk" in {check["CheckID"] for check in server.get(f"/v1/health/node/{agent.name}")})
    assert audited(cluster, agent.name) == {"done"}
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80}, token=cluster.service_token("web"))
    assert [row["Node"] for row in server.get("/v1/catalog/service/web")] == [agent.name]
    assert agent.get("/v1/agent/connect/ca/leaf/web", token=cluster.service_token("web"))["Service"] == "web"
    assert agent.ask("/v1/agent/service/register", "PUT", {"Name": "db"}, token=Token()).status == 403
    assert agent.ask("/v1/kv/a", "PUT", "1", token=Token()).status == 403
    assert not agent.logged("has no effect") and not agent.logged("differs from the servers")

    agent.stop()
    (agent.folder / "jwt").unlink()
    agent.start()
    wait_until_alive(cluster, agent)


@pytest.mark.parametrize("item", ["127.0.0.2:8301", "exec=echo 127.0.0.9 127.0.0.3"])
def test_server_addresses_has_the_items_of_retry_join(cluster, issuer, new_agent, item):
    agent = new_agent()
    agent.config["auto_config"] = {"enabled": True, "intro_token": introduce(agent, issuer), "server_addresses": [item]}
    agent.start()
    wait_until_alive(cluster, agent)
    assert agent.config["auto_config"]["intro_token"].rpartition(".")[2] not in agent.ask("/v1/agent/self").text


def test_an_agent_waits_for_a_jwt_that_fits(cluster, issuer, new_agent):
    cluster.expect(*REFUSED)
    agent = new_agent()
    agent.start(wait=False)
    wait_for_refusal(agent, "jwt: no such file")
    past = int(time.time()) - 3600
    other = IdentityProvider(new_folder())
    other.switch_off()
    sent = []
    for reason, claims in {
        "token is expired": {"iat": past, "nbf": past, "exp": past + 60},
        "no known key": {"key": other.key},
        f"the JWT is not for node {agent.name}": {"name": "another"},
    }.items():
        sent.append(introduce(agent, issuer, **claims))
        wait_for_refusal(agent, reason)
        assert any(agent.name in line for server in cluster.servers for line in server.logged(reason))
    eventually(lambda: audited(cluster, agent.name) == {"refused"})

    sent.append(introduce(agent, issuer))
    wait_until_alive(cluster, agent)
    files = [node.log for node in [agent, *cluster.servers]] + [node.folder / "audit.json" for node in cluster.servers]
    written = "".join(file.read_text() for file in files) + agent.ask("/v1/agent/self").text
    assert not any(part in written for jwt in sent for part in jwt.split("."))


def test_the_jwt_goes_only_to_a_server_of_the_trusted_cluster(cluster, issuer, new_agent, folder):
    cluster.expect("could not join yet")
    agent = new_agent()
    ca_file = agent.folder / "ca.pem"
    agent.config["tls"] = {"internal_rpc": {"ca_file": str(ca_file)}}
    # The JWT may also come from the environment.
    del agent.config["auto_config"]["intro_token_file"]
    agent.program = ["env", f"CONSUL_INTRO_TOKEN={introduce(agent, issuer)}", SERAI]
    ca_file.write_text(issuer.authority)
    agent.start(wait=False)
    wait_for_refusal(agent, "the CAs of 0 clusters")

    # Another cluster's CA has its own id in its name, and its own key.
    name = "/O=Serai/CN=Serai RPC CA 00000000-0000-4000-8000-000000000000"
    kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-addext", "keyUsage=keyCertSign"]
    run("openssl", "req", "-x509", *kind, "-subj", name, "-keyout", folder / "key", "-out", ca_file)
    wait_for_refusal(agent, "ca_file must contain ca.pem of this cluster")
    assert audited(cluster, agent.name) == set()

    foreign = ca_file.read_text()
    ca_file.write_text(issuer.authority + cluster.servers[0].ca_file.read_text())
    wait_until_alive(cluster, agent)

    # After raft recover -new-cluster, the agent gets the CA of a new cluster.
    agent.stop()
    ca_file.write_text(foreign)
    done = run(SERAI, "agent", "-config-file", agent.write_config(), check=False)
    assert done.returncode != 0 and "to join that one, empty" in done.stdout + done.stderr


def test_only_the_name_of_a_failed_node_can_be_taken(cluster, issuer, new_agent):
    cluster.expect(*REFUSED)
    first, second, third, far = new_agent("shared"), new_agent("Shared"), new_agent("server-2"), new_agent()
    far.config["datacenter"] = "far"
    introduce(first, issuer)
    first.start()
    wait_until_alive(cluster, first)
    refused = {second: "a living node has the name", third: "a server has the name", far: "another datacenter"}
    for agent in refused:
        introduce(agent, issuer)
        agent.start(wait=False)
    for agent, reason in refused.items():
        wait_for_refusal(agent, reason)
        agent.kill()

    first.wipe()
    introduce(first, issuer)
    first.start(wait=False)
    wait_until_alive(cluster, first)
    eventually(lambda: {"shared", first.host} <= served_names(first))


def test_further_names_are_served_and_follow_the_configuration(cluster, issuer, new_agent, folder):
    agent, server = new_agent(), cluster.servers[1]
    assert "servers.example" in served_names(server, name="server.dc1.consul")
    own = {"api.example", f"{agent.name}.node.consul", "192.0.2.7"}
    of_others = {"server.dc1.consul", "consul.service.consul", "*.dc1.consul", "server-2", "server-2.example"}
    of_others |= {"servers.example", "a.all.example", "printer.example"}
    server.put("/v1/catalog/register", {"Node": "printer", "Address": "192.0.2.2"})
    for each in cluster.servers:
        eventually(lambda each=each: each.get("/v1/catalog/node/printer?stale"))
    taken = [server.host, "192.0.2.1", "192.0.2.2"]
    agent.config["auto_config"] |= {"dns_sans": ["api.example", *of_others], "ip_sans": ["192.0.2.7", *taken]}
    agent.config["auto_encrypt"] = {"dns_san": [f"{agent.name}.node.consul"]}
    agent.config["tls"]["grpc"] = {"use_auto_cert": True}
    introduce(agent, issuer)
    agent.start()
    for port in ("https", "grpc_tls"):
        names = served_names(agent, port, "api.example")
        assert own <= names and not names & {*of_others, *taken}
        with pytest.raises(ssl.SSLCertVerificationError):
            served_names(agent, port, "server.dc1.consul")
    assert len(agent.logged("is left out of the certificate")) == 3
    (warning,) = eventually(lambda: agent.logged("the certificate lacks names"))
    assert "server-2.example" in warning and server.host in warning

    # Neither a change of the keys nor a renewal needs the JWT.
    agent.stop()
    (agent.folder / "jwt").unlink()
    agent.config["auto_config"] |= {"dns_sans": ["api.example"], "ip_sans": []}
    agent.start()
    eventually(lambda: "192.0.2.7" not in served_names(agent))

    agent.stop()
    before = (agent.data / "node.pem").read_text()
    agent.program = program_at(int(time.time()) + 40 * 86400, folder)
    renewals = len(agent.logged("certificate renewed"))
    agent.start()
    eventually(lambda: len(agent.logged("certificate renewed")) > renewals)
    assert (agent.data / "node.pem").read_text() != before
    assert own - {"192.0.2.7"} <= served_names(agent, "grpc_tls", "api.example")


@pytest.mark.parametrize("name", ["servers.example", "b.all.example", "server-2.example"])
def test_a_node_name_brings_no_name_of_the_servers(issuer, new_agent, name):
    agent = new_agent(name)
    introduce(agent, issuer, name)
    agent.start()
    names = served_names(agent)
    assert "client.dc1.consul" in names and name not in names


def test_the_jwt_of_an_agent_that_is_shut_out_is_refused(cluster, issuer, new_agent):
    cluster.expect(*REFUSED, "was shut out")
    agent = new_agent()
    introduce(agent, issuer)
    agent.start()
    wait_until_alive(cluster, agent)
    assert "claim_assertions" in cluster.any_server().serai("cluster", "shut-out", agent.name).stdout
    agent.wipe()
    agent.start(wait=False)
    wait_for_refusal(agent, "get a new JWT")
    introduce(agent, issuer, jti="another")
    wait_until_alive(cluster, agent)


def test_validate_says_what_an_agent_lacks(issuer, new_agent):
    agent = new_agent()
    done = run(SERAI, "validate", agent.write_config())
    assert "nothing to join with yet: auto_config.intro_token_file" in done.stdout + done.stderr
    (agent.folder / "jwt").write_bytes(f"{introduce(agent, issuer)}\r\n".encode("utf-8-sig"))
    done = run(SERAI, "validate", agent.write_config())
    assert "nothing to join with" not in done.stdout + done.stderr
