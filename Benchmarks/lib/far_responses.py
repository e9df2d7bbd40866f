"""The requests of `Benchmarks/datacenters responses`, and the comparison of their responses."""

import json
import pathlib
import re
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
from harness import Node, Token, run

API = "health/service/api?dc=dc1"
WRITES: dict[str, object] = {
    "PUT kv/doc/a?dc=dc1&flags=7": "one",
    "PUT kv/doc/a?dc=dc1&cas=0": "two",
    "PUT txn?dc=dc1": [{"KV": {"Verb": "set", "Key": "doc/b", "Value": "dnZ2"}}],
    "DELETE kv/doc/b?dc=dc1": None,
    "PUT session/create?dc=dc1": {"Node": "server-1"},
    "PUT catalog/register": {"Datacenter": "dc1", "Node": "sent", "Address": "10.0.1.1"},
    "PUT config?dc=nowhere": {"Kind": "service-defaults", "Name": "api", "Protocol": "http"},
    "PUT acl/policy": {"Name": "sent", "Rules": 'operator = "read"'},
    "POST query?dc=dc1": {"Name": "there", "Service": {"Service": "api", "Tags": ["v1"]}},
    "POST query": {"Name": "over", "Service": {"Service": "api", "Tags": ["v1"], "Failover": {"NearestN": 1}}},
    "POST query?dc=dc2": {"Name": "none", "Service": {"Service": "none", "Failover": {"Datacenters": ["x", "dc1"]}}},
}
READS = [
    API, f"{API}&stale", f"{API}&cached", f"{API}&consistent", f"{API}&tag=v1&near=_agent", f"{API}&index=1&wait=1s",
    f"{API}&stale&filter=v1+in+Service.Tags", "health/service/api", "health/service/none?dc=dc1&stale",
    "health/service/api?dc=nowhere&stale", "health/checks/api?dc=dc1", "catalog/service/api?dc=dc1&stale",
    "catalog/node/sent?dc=dc1", "catalog/datacenters?dc=nowhere", "status/leader?dc=dc1", "status/peers?dc=dc1",
    "kv/doc/a?dc=dc1", "kv/doc/a?dc=", "kv/doc/a?dc=DC1", "kv/doc/?keys&dc=dc1", "session/list?dc=dc1",
    "config/service-defaults/api?dc=dc1", "acl/policy/name/sent?dc=dc1", "acl/replication", "acl/replication?dc=dc1",
    "query/there/execute?dc=dc1", "query/over/execute", "query/none/execute",
]  # fmt: skip
NAMES = [
    "api.service.dc1.consul A", "api.service.dc1.consul SRV", "api.service.DC1.consul A", "api.service.consul A",
    "v1.api.service.dc1.consul A", "_api._v1.service.dc1.consul SRV", "api-1.node.dc1.consul A",
    "none.service.dc1.consul A", "api.service.nowhere.consul A", "there.query.dc1.consul A", "over.query.consul SRV",
    "none.query.consul A",
]  # fmt: skip
#: The responses that differ by design, and why.
INTENDED = {
    f"GET {API}&stale, local token": "the datacenter that is asked checks the token",
    "PUT config?dc=nowhere": "a write for an unknown datacenter is refused",
}
#: Of these fields, only the type counts.
VARYING = re.compile(r"(Index|Hash|LastContact|LastSuccess|LastError)$")


def instance(name: str, number: int, **fields: object) -> dict[str, object]:
    return {
        "Node": f"{name}-{number}",
        "Address": f"10.0.0.{number + 1}",
        "TaggedAddresses": {"wan": f"203.0.113.{number + 1}"},
        "Service": {"ID": name, "Service": name, "Port": 8080, "Tags": [f"v{number % 7}"], **fields},
        "Check": {"CheckID": name, "Name": "answers", "Status": "passing", "ServiceID": name},
    }


def http(node: Node, line: str, body: object = None, token: Token | None = None) -> dict[str, object]:
    method, path = line.split()
    answer = node.ask(f"/v1/{path}", method, body, token=token, timeout=5)
    if not answer.ok:
        # Newer versions of Consul add details after a colon.
        error = answer.text.replace("rpc error making call: ", "").partition(":")[0].strip()
        return {"status": answer.status, "error": error}
    headers = {name: answer.headers.get(f"X-Consul-{name}") for name in ("Index", "KnownLeader", "LastContact")}
    text = re.sub(r"[0-9a-f]{8}-[0-9a-f-]{27}", "UUID", answer.text.strip() or "null")
    found = {name: value for name, value in headers.items() if value}
    return {
        "status": 200,
        **found,
        "translated": answer.headers["X-Consul-Translate-Addresses"],
        "body": json.loads(text),
    }


def dns(node: Node, question: str) -> dict[str, object]:
    flags = ["+noall", "+comments", "+answer", "+additional", "+time=3", "+tries=1"]
    text = run("dig", f"@{node.host}", "-p", node.port("dns"), *flags, *question.split(), check=False).stdout
    records = sorted(" ".join(line.lower().split()) for line in text.splitlines() if line and line[0] != ";")
    return {"status": "".join(re.findall(r"status: (\w+)", text)), "records": records}


def collect(agent: Node, translator: Node, far: Node, tokens: dict[str, Token]) -> dict[str, Any]:
    """`far` is in dc1. The other two are in dc2, and `translator` has `translate_wan_addrs`."""
    tagged = {"wan": {"Address": "203.0.113.99", "Port": 443}}
    far.put("/v1/catalog/register", instance("api", 1))
    far.put("/v1/catalog/register", instance("api", 2, Address="10.0.2.2", TaggedAddresses=tagged))
    found = {line: http(agent, line, body) for line, body in WRITES.items()}
    found |= {f"GET {path}": http(agent, f"GET {path}") for path in READS}
    found |= {question: dns(agent, question) for question in NAMES}
    found |= {f"{question}, translated": dns(translator, question) for question in NAMES[:2]}
    for line in (f"GET {API}", f"GET {API}&stale", "GET kv/app/key?dc=dc1"):
        found[f"{line}, translated"] = http(translator, line)
        found |= {f"{line}, {name} token": http(agent, line, token=token) for name, token in tokens.items()}
    return found


def is_empty(value: object) -> bool:
    return all(map(is_empty, value.values())) if isinstance(value, dict) else not value


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    """Serai follows a newer Consul, which has more fields and leaves out empty ones."""
    if isinstance(ours, dict) and isinstance(theirs, dict) and ours.get("status") == theirs.get("status"):
        for key, value in theirs.items():
            if key == "body" or not (is_empty(value) and is_empty(ours.get(key))):
                yield from differences(ours.get(key), value, f"{path}.{key}")
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for one, other in zip(ours, theirs, strict=True):
            yield from differences(one, other, f"{path}[]")
    elif type(ours) is not type(theirs) or (ours != theirs and not VARYING.search(path)):
        yield f"{path[1:] or 'response'}: Serai {json.dumps(ours)[:300]}, Consul {json.dumps(theirs)[:300]}"


def show(ours: dict[str, Any], theirs: dict[str, Any]) -> int:
    """Prints each difference. Returns the number of responses that should not differ, but do."""
    count = 0
    for name in ours:
        if lines := dict.fromkeys(differences(ours[name], theirs[name])):
            print(f"{name} (intended: {INTENDED[name]})" if name in INTENDED else name, *lines, sep="\n    ")
            count += name not in INTENDED
    return count
