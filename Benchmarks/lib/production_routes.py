"""The requests of `Benchmarks/production routes`, and the state that they need."""

import base64
import dataclasses
import json
import pathlib
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
from harness import Node, Token

from .jwt_login import signed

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
    r"\S+ /v1/(peering.*|(ex|im)ported-services)": "Consul 1.8.7 has no peering",
    r"\S+ /v1/(acl/templated|agent/(version|metrics/cert)|connect/intentions/exact|operator/autopilot/state).*": (
        "Consul 1.8.7 lacks them"
    ),
    r"PUT /v1/(agent/check/(fail|warn)|acl/token)/\*|GET /v1/(catalog/gateway-services|health/ingress)/\*"
    r"|GET /v1/(acl/role/name/\*|coordinate/(datacenters|node/\*))": "the same work as a measured route",
}


@dataclasses.dataclass(frozen=True)
class Request:
    name: str
    #: The method and the path. Here and in the body, `{n}` becomes twelve digits that no other request has.
    line: str
    #: Each response must contain this. Empty if the response has no body.
    expected: str = ""
    body: object = ""
    #: None for the application's token.
    token: str | None = None
    #: Makes the rows that this request removes. `{n}` is then the row's number, and `{ID}` that field of its response.
    maker: "Request | None" = None
    #: A path, and a text that its response must contain after the load. `!` in front means that it must lack the text.
    effect: tuple[str, str] | None = None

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
    passed, updated = (("/v1/agent/checks", output) for output in ("was-passed", "was-updated"))
    yield Request("agent/check-pass", "PUT /v1/agent/check/pass/service:app-1?note=was-passed", effect=passed)
    update = {"Status": "passing", "Output": "was-updated"}
    yield Request("agent/check-update", "PUT /v1/agent/check/update/service:app-2", body=update, effect=updated)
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
    for number in range(MANY):
        agent.put(f"/v1/event/fire/app-{number}", "1")
    yield Request("agent/self", "GET /v1/agent/self", agent.name)
    yield Request("agent/members", "GET /v1/agent/members", agent.name)
    yield Request("agent/metrics", "GET /v1/agent/metrics", "Gauges")
    yield Request("catalog/datacenters", "GET /v1/catalog/datacenters", "dc1")
    yield Request("coordinate/nodes", "GET /v1/coordinate/nodes", "[")
    yield Request("event/list", "GET /v1/event/list", "app-49")
    yield Request("event/named", "GET /v1/event/list?name=app-49", "app-49")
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


def removals(agent: Node) -> Iterator[Request]:
    def removal(name: str, line: str, maker: Request, listed: str, **more: Any) -> Request:
        return Request(name, line, maker=maker, effect=(listed, "!app-gone"), **more)

    name, operator = "app-gone-{n}", agent.operator.secret
    made = Request("", f"PUT /v1/kv/app/{name}", "true", "v" * 128)
    yield removal("kv/delete", f"DELETE /v1/kv/app/{name}", made, "/v1/kv/app/?keys")
    made = Request("", "PUT /v1/session/create", "ID", {"Name": name, "TTL": "1h"})
    yield removal("session/destroy", "PUT /v1/session/destroy/{ID}", made, "/v1/session/list")
    made = Request("", "PUT /v1/agent/service/register", body={"Name": name})
    yield removal("agent/deregister", f"PUT /v1/agent/service/deregister/{name}", made, "/v1/agent/services")
    made = Request("", "PUT /v1/agent/check/register", body={"Name": name, "ServiceID": "app-3", "TTL": "24h"})
    yield removal("agent/check-remove", f"PUT /v1/agent/check/deregister/{name}", made, "/v1/agent/checks")
    made = Request("", "PUT /v1/catalog/register", "true", {"Node": name, "Address": "10.1.0.1"})
    yield removal("catalog/deregister", "PUT /v1/catalog/deregister", made, "/v1/catalog/nodes", body={"Node": name})
    made = Request("", "PUT /v1/config", "true", {"Kind": "service-defaults", "Name": name})
    yield removal("config/delete", f"DELETE /v1/config/service-defaults/{name}", made, "/v1/config/service-defaults")
    made = Request("", "PUT /v1/acl/token", "SecretID", {"Description": name}, operator)
    yield removal("acl/delete", "DELETE /v1/acl/token/{AccessorID}", made, "/v1/acl/tokens", token=operator)
    public, jwt = signed(agent.folder)
    agent.put("/v1/acl/auth-method", {"Name": "jobs", "Type": "jwt", "Config": {"JWTValidationPubKeys": [public]}})
    agent.put("/v1/acl/binding-rule", {"AuthMethod": "jobs", "BindType": "service", "BindName": "app-gone"})
    login = Request("acl/login", "POST /v1/acl/login", "SecretID", {"AuthMethod": "jobs", "BearerToken": jwt}, "")
    yield removal("acl/logout", "POST /v1/acl/logout", login, "/v1/acl/tokens", token="{SecretID}")
    yield login


def writes(agent: Node) -> Iterator[Request]:
    service = {"Name": "app-changing", "Meta": {"version": "{n}"}}
    yield Request(
        "agent/register",
        "PUT /v1/agent/service/register",
        body=service,
        effect=("/v1/catalog/services", "app-changing"),
    )
    check = {"Name": "changing", "ServiceID": "app-3", "TTL": "24h", "Status": "passing", "Notes": "{n}"}
    yield Request(
        "agent/check-register", "PUT /v1/agent/check/register", body=check, effect=("/v1/health/checks/app", "changing")
    )
    node = {"Node": "outside", "Address": "10.1.0.1", "Service": {"Service": "app-outside", "Meta": service["Meta"]}}
    yield Request("catalog/register", "PUT /v1/catalog/register", "true", node)
    entry = {"Kind": "service-resolver", "Name": "app-changing", "ConnectTimeout": "{n}ns"}
    yield Request("config/write", "PUT /v1/config", "true", entry)
    yield Request("kv/put", "PUT /v1/kv/app/new/{n}", "true", "v" * 128)
    yield Request("session/create", "PUT /v1/session/create", "ID", {"TTL": "1h"})
    yield Request(
        "acl/create", "PUT /v1/acl/token", "SecretID", {"Policies": [{"Name": "app-1"}]}, agent.operator.secret
    )
    sets = [{"KV": {"Verb": "set", "Key": f"app/set/{number}", "Value": "{n}" + "dnZ2" * 40}} for number in range(32)]
    yield Request("txn/set-many", "PUT /v1/txn", "app/set/31", sets)
    yield Request("kv/put-large", "PUT /v1/kv/app/large", "true", "{n}" + LARGE[12:])


def prepare(agent: Node, token: Token) -> list[Request]:
    """Writes the state. The writes are the last requests, because they leave a larger one."""
    reads = [*keys(agent), *discovery(agent), *cluster(agent), *mesh(agent), *access(agent, token)]
    return [*reads, *removals(agent), *writes(agent)]
