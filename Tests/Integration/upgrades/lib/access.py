"""A cluster with access control: tokens, an auth method, routes, gateways, the journal and audit files."""

import json
import pathlib
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "Tests/Integration/processes/lib"))
from answers import KINDS
from harness import Failed, Node, Token, eventually, run
from stored import StoredCluster
from workloads import Signer

CENTURY = 100 * 365 * 86400
AGENT_QUESTIONS = ["/v1/agent/services", "dns:shop.service.consul"]

ENTRIES: list[dict[str, Any]] = [
    {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}},
    {"Kind": "service-defaults", "Name": "db", "Protocol": "tcp"},
    {"Kind": "service-defaults", "Name": "bank", "Protocol": "tcp",
     "Destination": {"Addresses": ["bank.example.com", "192.0.2.7"], "Port": 443}},
    {"Kind": "service-resolver", "Name": "shop", "DefaultSubset": "v1", "ConnectTimeout": "3s",
     "Subsets": {"v1": {"Filter": "Service.Meta.version == 1"}, "v2": {"Filter": "Service.Meta.version == 2"}},
     "Failover": {"*": {"Service": "legacy"}}},
    {"Kind": "service-splitter", "Name": "shop",
     "Splits": [{"Weight": 90, "ServiceSubset": "v1"}, {"Weight": 10, "ServiceSubset": "v2"}]},
    {"Kind": "service-router", "Name": "shop", "Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/old/", "Methods": ["GET"]}},
         "Destination": {"Service": "legacy", "PrefixRewrite": "/", "RequestTimeout": "60s", "NumRetries": 2}}]},
    {"Kind": "service-intentions", "Name": "shop", "Sources": [{"Name": "door", "Action": "allow"}]},
    {"Kind": "ingress-gateway", "Name": "gate",
     "Listeners": [{"Port": 8080, "Protocol": "http", "Services": [{"Name": "shop"}]}]},
    {"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": "legacy"}, {"Name": "bank"}]},
    {"Kind": "api-gateway", "Name": "door", "Listeners": [
        {"Name": "web", "Port": 8443, "Protocol": "http",
         "TLS": {"Certificates": [{"Kind": "inline-certificate", "Name": "site"}]}},
        {"Name": "sql", "Port": 5432, "Protocol": "tcp"}]},
    {"Kind": "http-route", "Name": "shop", "Parents": [{"Kind": "api-gateway", "Name": "door", "SectionName": "web"}],
     "Rules": [{"Matches": [{"Path": {"Match": "prefix", "Value": "/shop"}}],
                "Filters": {"URLRewrite": {"Path": "/"}}, "Services": [{"Name": "shop"}]}]},
    {"Kind": "tcp-route", "Name": "db", "Parents": [{"Kind": "api-gateway", "Name": "door", "SectionName": "sql"}],
     "Services": [{"Name": "db"}]},
]  # fmt: skip


def configure(cluster: StoredCluster) -> None:
    cluster.deny_by_default()
    for node in cluster.nodes:
        sink = {"type": "file", "path": str(node.folder / "audit.json")}
        node.config["audit"] = {"enabled": True, "sink": {"file": sink}}
        node.config["raft"] = {"snapshot_threshold": 40, "trailing_logs": 10}


def write_all(cluster: StoredCluster) -> None:
    """Leaves the secrets that `try_rights` needs in keys/secrets.json."""
    server, agent, keys = cluster.servers[0], cluster.agents[0], cluster.keys
    eventually(lambda: server.get("/v1/acl/token/self"), what="the management token exists")
    rules = 'key_prefix "shop/" { policy = "write" }\nkey "shop/secret" { policy = "deny" }'
    server.put("/v1/acl/policy", {"Name": "shop-keys", "Description": "Schlüssel", "Rules": rules})
    server.put("/v1/acl/role", {"Name": "deploy", "Policies": [{"Name": "shop-keys"}]})
    grants: dict[str, dict[str, object]] = {
        "policy": {"Policies": [{"Name": "shop-keys"}]},
        "role": {"Roles": [{"Name": "deploy"}], "NodeIdentities": [{"NodeName": "db-1", "Datacenter": "dc1"}]},
        "service": {"ServiceIdentities": [{"ServiceName": "shop"}]},
        "dns": {"TemplatedPolicies": [{"TemplateName": "builtin/dns"}]},
        "deleted": {"Policies": [{"Name": "global-management"}]},
    }
    made = {name: server.put("/v1/acl/token", {"Description": name, **grant}) for name, grant in grants.items()}
    server.delete(f"/v1/acl/token/{made['deleted']['AccessorID']}")
    secrets = {name: token["SecretID"] for name, token in made.items()}

    signer = Signer(keys)
    config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
    server.put("/v1/acl/auth-method", {
        "Name": "jobs", "Type": "jwt", "Config": {**config, "ClaimMappings": {"nomad_job_id": "job"}}})  # fmt: skip
    server.put("/v1/acl/binding-rule", {
        "AuthMethod": "jobs", "BindType": "role", "BindName": "deploy", "Selector": "value.job == shop"})  # fmt: skip
    secrets["jwt"] = signer.workload(life=CENTURY)
    secrets["login"] = log_in(server, secrets["jwt"])
    (keys / "secrets.json").write_text(json.dumps(secrets, indent=1))

    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", 36500, "-subj", "/CN=shop.example.com",
        "-keyout", keys / "site.key", "-out", keys / "site.pem")  # fmt: skip
    server.put("/v1/config", {
        "Kind": "inline-certificate", "Name": "site", "Certificate": (keys / "site.pem").read_text(),
        "PrivateKey": (keys / "site.key").read_text()})  # fmt: skip
    for entry in ENTRIES:
        server.put("/v1/config", entry)

    agent.put("/v1/agent/token/dns", {"Token": secrets["dns"]})
    agent.put("/v1/agent/service/register", {
        "Name": "shop", "Port": 8080, "Address": "10.1.0.5", "Meta": {"version": "1"}},
        token=Token(secrets["service"]))  # fmt: skip
    for value in ["red", "green"]:
        agent.put("/v1/kv/shop/colour", value, token=Token(secrets["policy"]))
    try_rights(cluster)


def log_in(node: Node, jwt: str) -> str:
    return str(node.post("/v1/acl/login", {"AuthMethod": "jobs", "BearerToken": jwt}, token=Token())["SecretID"])


def try_rights(cluster: StoredCluster) -> None:
    """Each token has its rights and no others, on every node. This changes only tokens of logins."""
    secrets = json.loads((cluster.folder / "keys/secrets.json").read_text())
    secrets |= {"new login": log_in(cluster.servers[0], secrets["jwt"]), "anonymous": ""}
    for node in cluster.nodes:
        for name in ["policy", "role", "login", "new login", "service", "deleted", "anonymous"]:
            wanted = [403 if name in ("service", "deleted", "anonymous") else 200, 403]
            token = Token(secrets[name])
            found = [node.ask(f"/v1/kv/shop/{key}", token=token).status for key in ("colour", "secret")]
            if found != wanted:
                raise Failed(f"{node.name}: the token '{name}' gets {found}, not {wanted}")
    cluster.servers[0].post("/v1/acl/logout", token=Token(secrets["new login"]))


def questions(node: Node) -> Iterator[str]:
    for things, thing, key in [
        ("tokens", "token", "AccessorID"),
        ("policies", "policy", "ID"),
        ("roles", "role", "ID"),
        ("auth-methods", "auth-method", "Name"),
        ("binding-rules", "binding-rule", "ID"),
    ]:
        yield f"/v1/acl/{things}"
        yield from (f"/v1/acl/{thing}/{row[key]}" for row in node.get(f"/v1/acl/{things}"))
    yield from (f"/v1/config/{kind}" for kind in KINDS)
    yield from ["/v1/kv/?recurse", "/v1/discovery-chain/shop", "/v1/catalog/service/shop"]


def journal_question(node: Node) -> str:
    """All rows until now, with the values that keys had."""
    return f"/v1/operator/journal?values&before={node.get('/v1/operator/journal')[0]['ID'] + 1}"


def audit_lines(node: Node) -> list[str]:
    """The lines of a node's audit files, which must be complete and unchanged."""
    files = sorted(node.folder.glob("audit*.json"))
    run(*node.program, "audit", "verify", *files)
    return [line for file in files for line in file.read_text().splitlines()]
