"""What a fixture answers: asked of the program that made it, kept as JSON, and compared with what another answers."""
import json
import pathlib
import re
import sys
from collections.abc import Iterable, Iterator
from typing import Any, TypedDict
from urllib.parse import quote

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from harness import Node

KINDS = [
    "api-gateway", "exported-services", "file-system-certificate", "http-route", "ingress-gateway",
    "inline-certificate", "jwt-provider", "mesh", "proxy-defaults", "service-defaults", "service-intentions",
    "service-resolver", "service-router", "service-splitter", "tcp-route", "terminating-gateway",
]


#: What an agent has on its own disk.
AGENT_QUESTIONS = [
    "/v1/agent/services", "/v1/agent/checks", "/v1/agent/service/web-1", "/v1/agent/service/web-1-sidecar-proxy",
    "/v1/agent/connect/ca/leaf/web", "/v1/agent/connect/ca/roots",
]


class Kept(TypedDict):
    get: str
    status: int
    #: X-Consul-Index.
    index: int
    body: Any


def kept(node: Node, path: str) -> Kept:
    """`dns:NAME` is a question for DNS. A body that is no JSON is kept as text."""
    if path.startswith("dns:"):
        return {"get": path, "status": 200, "index": 0, "body": node.dig(path.removeprefix("dns:"))}
    answer = node.ask(path)
    try:
        body = answer.json()
    except ValueError:
        body = answer.body.decode()
    return {"get": path, "status": answer.status, "index": answer.index, "body": body}


def ask(node: Node, paths: Iterable[str]) -> list[Kept]:
    return [kept(node, path) for path in paths]


def questions(node: Node) -> Iterator[str]:
    """Everything that a server has to tell about its state: each list, and each thing in it on its own."""
    yield from ["/v1/kv/?recurse", "/v1/kv/?keys", "/v1/kv/?keys&separator=/", "/v1/kv/gone/?recurse"]
    for key in node.get("/v1/kv/?keys"):
        yield f"/v1/kv/{quote(key, safe='')}"
    yield from ["/v1/catalog/nodes", "/v1/catalog/services", "/v1/health/state/any"]
    for row in node.get("/v1/catalog/nodes"):
        name = quote(row["Node"], safe="")
        yield from [f"/v1/catalog/node/{name}", f"/v1/health/node/{name}", f"/v1/session/node/{name}"]
    for name in [quote(name, safe="") for name in node.get("/v1/catalog/services")]:
        yield from [f"/v1/catalog/service/{name}", f"/v1/health/service/{name}", f"/v1/health/connect/{name}",
                    f"/v1/health/ingress/{name}", f"/v1/catalog/gateway-services/{name}",
                    f"/v1/connect/intentions/match?by=destination&name={name}"]
    yield "/v1/session/list"
    yield from ["/v1/query", "/v1/query/near-db/execute", "/v1/query/near-db/explain", "/v1/query/any-db/explain"]
    yield from (f"/v1/query/{query['ID']}" for query in node.get("/v1/query"))
    # Those of the nodes that run change all the time.
    yield from ["/v1/coordinate/node/db-1", "/v1/coordinate/node/db-2"]
    yield from ["/v1/internal/events", "dns:db.virtual.consul", "dns:cache.virtual.consul", "/v1/connect/intentions"]
    for intention in node.get("/v1/connect/intentions"):
        names = f"source={quote(intention['SourceName'])}&destination={quote(intention['DestinationName'])}"
        yield f"/v1/connect/intentions/exact?{names}"
    yield from (f"/v1/config/{kind}" for kind in KINDS)
    yield from ["/v1/connect/ca/roots", "/v1/connect/ca/configuration", "/v1/operator/autopilot/configuration"]
    yield "/v1/operator/raft/configuration"


def write(path: pathlib.Path, made: int, parts: dict[str, list[Kept]]) -> None:
    """An answer a line, so that a difference between two releases can be read.

    `made`: when, in seconds since 1970."""
    pieces = [f'"made": {made}']
    for part, answers in parts.items():
        lines = ",\n".join(json.dumps(answer, ensure_ascii=False, separators=(",", ":")) for answer in answers)
        pieces.append(f"{json.dumps(part)}: [\n{lines}\n]")
    path.write_text("{\n" + ",\n".join(pieces) + "\n}\n")


# MARK: comparing

#: What a running cluster has of itself, other than what was stored. A backup brings it into a cluster of other servers.
OWN = re.compile(
    r"/v1/(operator/raft|connect/ca)/|/v1/(catalog|health|session)/(node|service|connect)/(server-\d|consul$)")


def highest_index(body: object) -> int:
    """Of everything that a body shows."""
    if isinstance(body, dict):
        own = max(body.get("CreateIndex", 0), body.get("ModifyIndex", 0))
        return max([own, *map(highest_index, body.values())])
    return max(map(highest_index, body), default=0) if isinstance(body, list) else 0


def aged(answers: Iterable[Kept]) -> Iterator[Kept]:
    """What years leave as it is: the mesh's CA and its certificates are renewed, and deleted keys forgotten."""
    for answer in answers:
        if "/connect/ca/" not in answer["get"]:
            # The index of a chain includes that of the roots.
            moves = answer["get"].startswith(("/v1/kv/gone/", "/v1/discovery-chain/"))
            yield {**answer, "index": 0} if moves else answer


def restored(answers: Iterable[Kept]) -> Iterator[Kept]:
    """What a backup brings back. All lists count as changed by it, so their indexes are others; those of rows stay."""
    for answer in answers:
        if OWN.match(answer["get"]):
            continue
        body = answer["body"]
        if isinstance(body, list):
            body = [row for row in body if not (isinstance(row, dict) and str(row.get("Node")).startswith("server-"))]
        yield {**answer, "index": 0, "body": body}


#: Elections, each entry of the log and each moment change them.
MOVING = {"Leader", "LastIndex", "LastContact"}
#: A check adds this to its output when it has tried a sidecar that does not run.
NO_SIDECAR = "\nThe service did not respond through its sidecar"


def differences(was: object, found: object, place: str = "") -> Iterator[str]:
    """Each place where two pieces of JSON differ. A later version may show more fields; none may be missing.
    An empty list may have been `null`."""
    if was is None and found == []:
        return
    if place.endswith(".Output") and isinstance(was, str) and isinstance(found, str):
        was, found = was.partition(NO_SIDECAR)[0], found.partition(NO_SIDECAR)[0]
    if isinstance(was, dict) and isinstance(found, dict):
        for name, value in was.items():
            # Which of several failing checks an alias names depends on which it saw first.
            if name in MOVING or (name == "Output" and str(value).startswith("Aliased check")):
                continue
            if name in found:
                yield from differences(value, found[name], f"{place}.{name}")
            else:
                yield f"{place}.{name} is missing, was {short(value)}"
    elif isinstance(was, list) and isinstance(found, list) and len(was) == len(found):
        for number, (one, other) in enumerate(zip(was, found, strict=True)):
            yield from differences(one, other, f"{place}[{number}]")
    elif was != found or isinstance(was, bool) != isinstance(found, bool):
        yield f"{place or 'body'} was {short(was)}, is {short(found)}"


def short(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)[:200]
