"""The requests of `Benchmarks/production routes`, and the state that they need."""

import base64
import dataclasses
import json
import pathlib
import sys
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
from harness import Node, Token

MANY: int = 50
LARGE: str = "v" * 65536
#: One token makes all requests. It lacks some permissions, so each list is filtered.
RULES: str = """
acl = "read"
operator = "read"
agent_prefix "" { policy = "read" }
event_prefix "app" { policy = "write" }
key_prefix "app/" { policy = "write" }
node_prefix "" { policy = "write" }
query_prefix "app" { policy = "read" }
service_prefix "app" { policy = "write" }
session_prefix "" { policy = "write" }
"""

#: Consul's routes without a request here, as regular expressions, and the reason.
UNMEASURED: dict[str, str] = {
    r"GET /(ui/\*)?|\S+ /v1/(internal/|snapshot|operator/(keyring|usage|raft/(peer|tr)|autopilot/conf)).*"
    r"|\S+ /v1/acl/(auth-method|binding-rule|bootstrap|replication|token/\*/clone).*"
    r"|(PUT|DELETE) /v1/acl/(policy|role).*|\S+ /v1/connect/(ca/configuration|intentions/\*)"
    r"|(POST|PUT|DELETE) /v1/(query|connect/intentions|discovery-chain).*|GET /v1/query/\*/explain"
    r"|\S+ /v1/agent/(force-leave|host|join|leave|(service/)?maintenance|reload|token).*"
    r"|PUT /v1/(coordinate/update|event/fire/\*)": "people call them, or programs now and then",
    r"GET /v1/agent/(monitor|metrics/stream)": "streams",
    r"\S+ /v1/(acl/templated|agent/(version|metrics/cert)|connect/intentions/exact|operator/autopilot/state).*": (
        "Consul 1.8.7 lacks them"
    ),
    r"PUT /v1/(\S+/deregister|session/destroy).*|DELETE /v1/(config|acl/token)/\*|POST /v1/acl/log(in|out)": (
        "each request needs a row or a credential of its own"
    ),
    r"PUT /v1/(agent/check/(fail|warn)|acl/token)/\*|GET /v1/(catalog/gateway-services|health/ingress)/\*"
    r"|GET /v1/(acl/role/name/\*|coordinate/(datacenters|node/\*))": "the same work as a measured route",
}


@dataclasses.dataclass(frozen=True)
class Request:
    name: str
    #: The method and the path. Here and in the body, `{n}` becomes a number that no other request has.
    line: str
    #: Each response must contain this.
    expected: str = ""
    body: object = ""
    #: It needs the operator's token.
    is_privileged: bool = False

    @property
    def text(self) -> str:
        return self.body if isinstance(self.body, str) else json.dumps(self.body)


def operation(verb: str, key: str, value: str = "") -> dict[str, object]:
    return {"KV": {"Verb": verb, "Key": key} | ({"Value": base64.b64encode(value.encode()).decode()} if value else {})}


def keys(agent: Node) -> Iterator[Request]:
    agent.put("/v1/kv/app/large", LARGE)
    agent.put("/v1/txn", [operation("set", f"app/many/{number}", "v" * 128) for number in range(MANY)])
    yield Request("kv/get", "GET /v1/kv/app/many/1", "dnZ2")
    yield Request("kv/get-large", "GET /v1/kv/app/large", "dnZ2")
    yield Request("kv/recurse", "GET /v1/kv/app/many/?recurse", "app/many/49")
    yield Request("kv/keys", "GET /v1/kv/app/many/?keys", "app/many/49")
    yield Request("txn/get", "PUT /v1/txn", "dnZ2", [operation("get", "app/many/1")])
    yield Request("txn/get-large", "PUT /v1/txn", "dnZ2", [operation("get", "app/large")])
    sessions = [agent.put("/v1/session/create", {"TTL": "1h"})["ID"] for _ in range(MANY)]
    yield Request("session/renew", f"PUT /v1/session/renew/{sessions[0]}", sessions[0])
    yield Request("session/info", f"GET /v1/session/info/{sessions[0]}", sessions[0])
    yield Request("session/list", "GET /v1/session/list", sessions[-1])
    yield Request("session/node", f"GET /v1/session/node/{agent.name}", sessions[-1])


def discovery(agent: Node) -> Iterator[Request]:
    for number in range(MANY):
        check = {"TTL": "24h", "Status": "passing"}
        service = {"ID": f"app-{number}", "Name": "app", "Port": 8080, "Tags": ["http"], "Check": check}
        agent.put("/v1/agent/service/register", service)
    yield Request("agent/services", "GET /v1/agent/services", "app-49")
    yield Request("agent/checks", "GET /v1/agent/checks", "app-49")
    yield Request("agent/service", "GET /v1/agent/service/app-1", "app-1")
    yield Request("agent/health-id", "GET /v1/agent/health/service/id/app-1", "passing")
    yield Request("agent/health-name", "GET /v1/agent/health/service/name/app", "app-49")
    yield Request("agent/check-pass", "PUT /v1/agent/check/pass/service:app-1")
    yield Request("agent/check-update", "PUT /v1/agent/check/update/service:app-2", body={"Status": "passing"})
    yield Request("catalog/services", "GET /v1/catalog/services", "http")
    yield Request("catalog/service", "GET /v1/catalog/service/app", "app-49")
    yield Request("catalog/nodes", "GET /v1/catalog/nodes", "worker-99")
    yield Request("catalog/node", f"GET /v1/catalog/node/{agent.name}", "app-49")
    yield Request("catalog/node-services", f"GET /v1/catalog/node-services/{agent.name}", "app-49")
    yield Request("health/service", "GET /v1/health/service/app", "app-49")
    yield Request("health/checks", "GET /v1/health/checks/app", "app-49")
    yield Request("health/node", f"GET /v1/health/node/{agent.name}", "app-49")
    yield Request("health/state", "GET /v1/health/state/passing", "app-49")
    query = agent.post("/v1/query", {"Name": "app", "Service": {"Service": "app"}})["ID"]
    yield Request("query/list", "GET /v1/query", query)
    yield Request("query/execute", "GET /v1/query/app/execute", "app-49")


def cluster(agent: Node) -> Iterator[Request]:
    agent.put("/v1/event/fire/app-deployed", "1")
    yield Request("agent/self", "GET /v1/agent/self", agent.name)
    yield Request("agent/members", "GET /v1/agent/members", agent.name)
    yield Request("agent/metrics", "GET /v1/agent/metrics", "Gauges")
    yield Request("catalog/datacenters", "GET /v1/catalog/datacenters", "dc1")
    yield Request("coordinate/nodes", "GET /v1/coordinate/nodes", "[")
    yield Request("event/list", "GET /v1/event/list", "app-deployed")
    yield Request("status/leader", "GET /v1/status/leader", "127.")
    yield Request("status/peers", "GET /v1/status/peers", "127.")
    yield Request("operator/raft", "GET /v1/operator/raft/configuration", "Voter")
    yield Request("operator/health", "GET /v1/operator/autopilot/health", "FailureTolerance")


def mesh(agent: Node) -> Iterator[Request]:
    for number in range(MANY):
        agent.put("/v1/config", {"Kind": "service-defaults", "Name": f"app-{number}", "Protocol": "http"})
        intention = {"SourceName": f"app-{number}", "DestinationName": "app", "SourceType": "consul", "Action": "allow"}
        agent.post("/v1/connect/intentions", intention)
    agent.put("/v1/agent/service/register", {"Name": "app-native", "Port": 8080, "Connect": {"Native": True}})
    yield Request("config/get", "GET /v1/config/service-defaults/app-1", "http")
    yield Request("config/list", "GET /v1/config/service-defaults", "app-49")
    yield Request("connect/chain", "GET /v1/discovery-chain/app-1", "StartNode")
    yield Request("connect/intentions", "GET /v1/connect/intentions", "app-49")
    yield Request("connect/match", "GET /v1/connect/intentions/match?by=destination&name=app", "app-49")
    yield Request("connect/check", "GET /v1/connect/intentions/check?source=app-1&destination=app", "true")
    yield Request("connect/roots", "GET /v1/connect/ca/roots", "CERTIFICATE")
    yield Request("catalog/connect", "GET /v1/catalog/connect/app-native", "app-native")
    yield Request("health/connect", "GET /v1/health/connect/app-native", "app-native")
    yield Request("agent/roots", "GET /v1/agent/connect/ca/roots", "CERTIFICATE")
    yield Request("agent/leaf", "GET /v1/agent/connect/ca/leaf/app", "CERTIFICATE")
    caller = agent.get("/v1/agent/connect/ca/leaf/app-1")
    call = {"Target": "app", "ClientCertURI": caller["ServiceURI"], "ClientCertSerial": caller["SerialNumber"]}
    yield Request("agent/authorize", "POST /v1/agent/connect/authorize", "true", call)


def access(agent: Node, token: Token) -> Iterator[Request]:
    for number in range(MANY):
        named = {"Name": f"app-{number}"}
        policy = agent.put("/v1/acl/policy", named | {"Rules": f'service "app-{number}" {{ policy = "read" }}'})["ID"]
        role = agent.put("/v1/acl/role", named | {"Policies": [named]})["ID"]
        agent.put("/v1/acl/token", {"Description": f"app-{number}", "Policies": [named]})
    yield Request("acl/self", "GET /v1/acl/token/self", token.accessor)
    yield Request("acl/token", f"GET /v1/acl/token/{token.accessor}", token.accessor)
    yield Request("acl/tokens", "GET /v1/acl/tokens", "app-49")
    yield Request("acl/policy", "GET /v1/acl/policy/name/app-49", policy)
    yield Request("acl/policies", "GET /v1/acl/policies", policy)
    yield Request("acl/role", f"GET /v1/acl/role/{role}", policy)
    yield Request("acl/roles", "GET /v1/acl/roles", role)


def writes() -> Iterator[Request]:
    service = {"Name": "app-changing", "Meta": {"version": "{n}"}}
    yield Request("agent/register", "PUT /v1/agent/service/register", body=service)
    check = {"Name": "changing", "ServiceID": "app-3", "TTL": "24h", "Status": "passing", "Notes": "{n}"}
    yield Request("agent/check-register", "PUT /v1/agent/check/register", body=check)
    node = {"Node": "outside", "Address": "10.1.0.1", "Service": {"Service": "app-outside", "Meta": service["Meta"]}}
    yield Request("catalog/register", "PUT /v1/catalog/register", "true", node)
    entry = {"Kind": "service-resolver", "Name": "app-changing", "ConnectTimeout": "{n}ns"}
    yield Request("config/write", "PUT /v1/config", "true", entry)
    yield Request("kv/put", "PUT /v1/kv/app/new/{n}", "true", "v" * 128)
    yield Request("kv/delete", "DELETE /v1/kv/app/absent/{n}", "true")
    yield Request("session/create", "PUT /v1/session/create", "ID", {"TTL": "1h"})
    yield Request("acl/create", "PUT /v1/acl/token", "SecretID", {"Policies": [{"Name": "app-1"}]}, is_privileged=True)
    sets = [operation("set", f"app/set/{number}", "v" * 128) for number in range(32)]
    yield Request("txn/set-many", "PUT /v1/txn", "app/set/31", sets)
    yield Request("kv/put-large", "PUT /v1/kv/app/large", "true", LARGE)


def prepare(agent: Node, token: Token) -> list[Request]:
    """Writes the state. The writes are the last requests, because they leave a larger one."""
    return [*keys(agent), *discovery(agent), *cluster(agent), *mesh(agent), *access(agent, token), *writes()]
