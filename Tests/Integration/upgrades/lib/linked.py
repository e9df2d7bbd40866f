"""Three clusters at feature level 7: a primary datacenter, its secondary, and a peer that the secondary dials."""

import json
import pathlib
import sys
import time
import uuid
from collections.abc import Iterable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from answers import KINDS, Kept
from harness import Node, Token, eventually, run
from stored import StoredCluster

#: Each archive has a server and an agent in this subnet. Its name is also that of the datacenter.
SUBNETS = {"primary": "127.0.0", "secondary": "127.0.1", "peer": "127.0.2"}
LINKS, LEAF = "/v1/operator/datacenters", "/v1/agent/connect/ca/leaf"
#: These fields of links and peerings describe the present connection.
STATUS = {"State", "StreamStatus", "Problem", "Copy", "Alive", "RoundTripMs", "LastContactMs", "LastError"}
#: A server answers these without the other clusters.
QUESTIONS = [
    LINKS, "/v1/peerings", "/v1/acl/tokens", "/v1/acl/policies", "/v1/acl/roles", "/v1/query", "/v1/session/list",
    "/v1/health/node/monitor", "/v1/connect/intentions", "/v1/connect/ca/roots", "/v1/status/peers",
    "/v1/health/service/api?peer=other", "dns:api.service.other.peer.consul",
    *(f"/v1/config/{kind}" for kind in KINDS),
]  # fmt: skip
#: The secondary's agent answers these without servers.
VIEW_QUESTIONS = [
    "/v1/agent/services", *(f"/v1/health/service/api?stale{place}" for place in ("", "&dc=primary", "&peer=other")),
    *(f"dns:api.service.{place}.consul" for place in ("secondary", "primary", "other.peer")),
]  # fmt: skip

SDS = {"SDS": {"ClusterName": "sds", "CertResource": "shop"}}
LUA = {"Name": "builtin/lua", "Arguments": {"Listener": "inbound", "Script": "function envoy_on_request(handle) end"}}
ENTRIES: list[dict[str, Any]] = [
    {"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": True},
    {"Kind": "proxy-defaults", "Name": "global", "EnvoyExtensions": [LUA],
     "Config": {"protocol": "http", "envoy_gateway_trusted_proxies": ["10.0.1.0/24"]}},
    {"Kind": "service-defaults", "Name": "shop", "MutualTLSMode": "permissive", "MaxRequestHeadersKB": 96,
     "MeshGateway": {"Mode": "local"}, "EnvoyExtensions": [{**LUA, "Required": True}]},
    {"Kind": "service-defaults", "Name": "bank", "ExternalSNI": "bank.example.com"},
    {"Kind": "service-resolver", "Name": "shop", "PrioritizeByLocality": {"Mode": "failover"},
     "Failover": {"*": {"Targets": [{"Datacenter": "primary"}, {"Peer": "other"}]}}},
    {"Kind": "service-resolver", "Name": "moved", "Redirect": {"Service": "api", "Peer": "other"}},
    {"Kind": "service-intentions", "Name": "api",
     "Sources": [{"Name": "web", "Action": "deny"}, {"Name": "web", "Peer": "other", "Action": "allow"}]},
    {"Kind": "ingress-gateway", "Name": "gate", "TLS": SDS, "Listeners": [
        {"Port": 8443, "Protocol": "http", "Services": [{"Name": "shop", "Hosts": ["shop.example.com"], "TLS": SDS}]}]},
    {"Kind": "api-gateway", "Name": "door",
     "Listeners": [{"Name": "web", "Port": 8443, "Protocol": "http", "TLS": SDS}]},
]  # fmt: skip


def configure(cluster: StoredCluster, name: str) -> StoredCluster:
    cluster.deny_by_default()
    for node in cluster.nodes:
        node.config |= {"datacenter": name, "locality": {"region": name, "zone": "a"}}
    cluster.servers[0].config["auto_encrypt"] = {"allow_tls": True}
    # The default of ten years would hide the imports later.
    cluster.servers[0].config["dns_config"] = {"max_stale": "200000h"}
    # The journal would have the large policies in encrypted form, which no archive can compress.
    cluster.servers[0].config["journal_value_bytes"] = 0
    if name == "secondary":
        cluster.agent().config["auto_encrypt"] = {"use_mesh_ca": True}
        cluster.agent().config["ports"]["grpc_tls"] = 21503
    else:
        cluster.servers[0].config["raft"] = {"snapshot_threshold": 20, "trailing_logs": 5}
    return cluster


def write_all(primary: StoredCluster, secondary: StoredCluster, peer: StoredCluster) -> None:
    first, second, third = (cluster.servers[0] for cluster in (primary, secondary, peer))
    eventually(lambda: all(node.get("/v1/connect/ca/roots")["ActiveRootID"] for node in (first, second, third)))
    # Serai does not renew a root with a given key. So the primary keeps its own.
    set_root(third, "EC", "ec_paramgen_curve:P-384")
    set_root(third, "RSA", "rsa_keygen_bits:2048")
    for entry in ENTRIES:
        first.put("/v1/config", entry)
    first.put("/v1/acl/policy", {"Name": "peers", "Rules": 'peering = "read"', "Datacenters": ["secondary"]})
    first.put("/v1/acl/role", {"Name": "peers", "Policies": [{"Name": "peers"}]})
    # A copy of more than 1 MiB enters the log in pages.
    for number in range(6):
        first.put("/v1/acl/policy", {"Name": f"large-{number}", "Rules": f"# {'x' * 250_000}"})
    add_and_remove_server(secondary)

    invitation = first.put("/v1/operator/datacenter/token", {"Name": "secondary"})["Token"]
    second.put("/v1/operator/datacenter/join", {"Token": invitation, "Replace": True})
    secondary.operate_with(secondary.keep(primary.operator.secret))
    other = {"PeerName": "other", "Meta": {"team": "ü"}}
    second.post("/v1/peering/establish", {**other, **third.post("/v1/peering/token", other)})
    unused = third.post("/v1/peering/token", {"PeerName": "pending"})
    (peer.keys / "pending.token").write_text(unused["PeeringToken"])
    revoke_and_delete(first, second, third)
    for cluster in (primary, secondary, peer):
        write_own(cluster)
    # The server responds with 403. So this check passes only if it has both fields.
    check = {"HTTP": f"{second.url}/v1/acl/tokens", "ExpectedStatus": "403", "ExpectedBody": "denied", "Interval": "1s"}
    secondary.agent().put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Check": check})
    make_snapshot(first)
    make_snapshot(third)
    try_links(primary, secondary, peer)
    remove_in_absence(first, primary.agent())


def revoke_and_delete(primary: Node, secondary: Node, peer: Node) -> None:
    """Both datacenters keep a record of the token, and the peer one of the peering."""
    path = "/v1/acl/token/" + primary.put("/v1/acl/token", {"Description": "revoked"})["AccessorID"]
    eventually(lambda: secondary.get(path))
    # A token that ends within half a second leaves no record.
    time.sleep(1)
    primary.delete(path)
    former = {"PeerName": "former"}
    primary.post("/v1/peering/establish", {**former, **peer.post("/v1/peering/token", former)})
    eventually(lambda: peer.get("/v1/peering/former")["State"] == "ACTIVE")
    peer.delete("/v1/peering/former")
    eventually(lambda: primary.get("/v1/peering/former")["State"] == "TERMINATED", seconds=60)
    primary.delete("/v1/peering/former")


def set_root(server: Node, algorithm: str, option: str) -> None:
    settings = server.get("/v1/connect/ca/configuration")
    settings["Config"]["PrivateKey"] = run("openssl", "genpkey", "-algorithm", algorithm, "-pkeyopt", option).stdout
    server.put("/v1/connect/ca/configuration", settings)


def add_and_remove_server(cluster: StoredCluster) -> None:
    """At level 7, this log entry also revokes the server."""
    cluster.expect("was removed from the cluster")
    first, added = cluster.servers[0], cluster.add("server")
    added.config |= {"datacenter": first.config["datacenter"], "acl": first.config["acl"], "bootstrap_expect": 0}
    added.start()
    eventually(first.voters, lambda names: added.name in names, seconds=60)
    added.serai("leave")
    cluster.servers.pop().stop()


def make_snapshot(server: Node) -> None:
    def covers() -> bool:
        server.put("/v1/kv/filler", str(uuid.uuid4()))
        return any(one["index"] >= last for one in server.get("/v1/internal/debug/snapshot"))

    last = server.get("/v1/internal/debug/log")["lastIndex"]
    eventually(covers, what="a snapshot has all writes so far", seconds=60)


def write_own(cluster: StoredCluster) -> None:
    """What datacenters don't share."""
    server = cluster.servers[0]
    dns = server.put("/v1/acl/token", {"Local": True, "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]})
    for node in cluster.nodes:
        node.put("/v1/agent/token/dns", {"Token": dns["SecretID"]})
    register(server, "api")
    exports = [{"Name": "*", "Consumers": [{"Peer": "other"}]}]
    server.put("/v1/config", {"Kind": "exported-services", "Name": "default", "Services": exports})
    failover = {"Targets": [{"Peer": "other"}, {"Datacenter": "primary"}]}
    server.post("/v1/query", {"Name": "api", "Service": {"Service": "api", "Failover": failover}})
    check = {"CheckID": "alive", "Status": "critical", "Type": "session", "Definition": {"SessionName": "monitor"}}
    server.put("/v1/catalog/register", {"Node": "monitor", "Address": "127.0.9.1", "Check": check})
    server.put("/v1/session/create", {"Node": "monitor", "Name": "monitor", "NodeChecks": ["alive"]})


def register(server: Node, name: str) -> None:
    """The instance has the server's address, which shows where it is from."""
    service = {"Service": name, "Port": 80, "Tags": ["blue"], "Meta": {"version": "2"}}
    check = {"Name": name, "ServiceID": name, "Status": "warning"}
    server.put("/v1/catalog/register", {"Node": name, "Address": server.host, "Service": service, "Check": check})


def remove_in_absence(server: Node, agent: Node) -> None:
    """The agent stays down, with the service `removed` on its disk."""
    for name in ("kept", "removed"):
        agent.put("/v1/agent/service/register", {"Name": name})
    agent.kill()
    eventually(lambda: server.get("/v1/health/state/critical"), what="the agent has failed", seconds=60)
    server.put("/v1/catalog/remove", {"Node": agent.name, "ServiceID": "removed"})


def try_links(primary: StoredCluster, secondary: StoredCluster, peer: StoredCluster) -> None:
    """New services and a new token cross. A new leaf of the secondary is under the primary's root."""
    name, first, agent = f"new-{uuid.uuid4().hex[:8]}", primary.servers[0], secondary.agent()

    def finds(here: StoredCluster, there: StoredCluster, place: str) -> None:
        register(there.servers[0], name)
        domain, wanted = f"{name}.service.{place}.consul", [there.servers[0].host]
        eventually(lambda: here.agent().dig(domain), lambda found: found == wanted, what=domain, seconds=60)

    finds(primary, secondary, "secondary")
    finds(secondary, primary, "primary")
    finds(secondary, peer, "other.peer")
    finds(peer, secondary, "other.peer")
    made = eventually(lambda: agent.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": name}]}))
    token = Token(made["SecretID"])
    first.get("/v1/acl/token/self", token=token)

    def verify() -> object:
        leaf, root = secondary.folder / "leaf.pem", primary.folder / "root.pem"
        leaf.write_text(agent.get(f"{LEAF}/{name}", token=token)["CertPEM"])
        root.write_text(next(one["RootCert"] for one in first.get("/v1/connect/ca/roots")["Roots"] if one["Active"]))
        return run("openssl", "verify", "-no_check_time", "-CAfile", root, "-untrusted", leaf, leaf)

    eventually(verify, seconds=60)


def without_status(answers: Iterable[Kept]) -> Iterator[Kept]:
    """The state of a connection is not stored. The index of imports follows the clock, that of checks any agent."""
    for answer in answers:
        path, body = answer["get"], answer["body"]
        if path in (LINKS, "/v1/peerings"):
            body = json.loads(json.dumps(body), object_hook=lambda row: {key: row[key] for key in row.keys() - STATUS})
        yield {**answer, "index": 0 if path.startswith("/v1/health/") else answer["index"], "body": body}
