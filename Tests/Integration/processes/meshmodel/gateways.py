"""The model of how a gateway chooses the rule or the service for a request."""

import fnmatch
import functools
import itertools
import json
from collections.abc import Iterator
from typing import NamedTuple

from .matching import matches, path_matches
from .world import GATEWAY, INGRESS, Block, Call, Entries, at, entry

#: A match counts as narrower than another one if it is so for these. They tell all generated matches apart.
SAMPLE_PATHS: list[str] = [
    "".join(pieces) or "/"
    for pieces in itertools.product(["", "/v1", "/v2"], ["", "/admin", "/orders", "/z"], ["", "/", "/users", "/z"])
] + ["/v1z", "/adminz", "/v1/adminz"]
SAMPLE_CALLS: list[Call] = [
    Call("", 0, method, query=(query,), headers=(("x-role", role),) if role else ())
    for method in ["GET", "POST", "PUT"]
    for query in ["", "q=1", "q=2", "q=z"]
    for role in ["", "admin", "guest", "dev", "ad", "gu", "min", "an", "adzmin", "z"]
]
TAKING_ALL: list[Block] = [
    {**path, "Methods": [], "Header": [], "QueryParam": []} for path in ({}, {"PathPrefix": "/"})
]


class Choice(NamedTuple):
    #: It has the form of a router's match.
    http: Block
    rule: Block
    #: The `JWT` that counts.
    demand: Block


def host_of(call: Call) -> str:
    # Differs: hosts at a gateway
    return (call.header("host") or "").lower().partition(":")[0].removesuffix(".")


def narrowness(pattern: str) -> tuple[bool, bool, int]:
    """Envoy prefers an exact host, then a wildcard at the beginning, then one at the end."""
    return "*" not in pattern, not pattern.endswith("*"), len(pattern)


def listeners(entries: Entries, call: Call) -> list[Block]:
    gateway = entry(entries, "ingress-gateway" if call.source == INGRESS else "api-gateway", call.source)
    return [one for one in at(gateway, "Listeners") if one["Port"] == call.port]


def bound(entries: Entries, listener: Block) -> Iterator[tuple[str, Block]]:
    """The routes of a listener, each with the hosts that both have in common."""
    own = listener.get("Hostname") or "*"
    for (kind, _), route in sorted(entries.items()):
        sections = {one.get("SectionName", "") for one in at(route, "Parents") if one["Name"] == GATEWAY}
        if kind == f"{listener['Protocol']}-route" and sections & {"", listener["Name"]}:
            hosts = route.get("Hostnames") or ["*"]
            common = [host for host in hosts if fnmatch.fnmatch(host, own) or fnmatch.fnmatch(own, host)]
            yield from ((host, route) for host in {max(host, own, key=narrowness) for host in common})


def is_open(entries: Entries, call: Call) -> bool:
    return any(call.source == INGRESS or any(bound(entries, one)) for one in listeners(entries, call))


def ingress_service(entries: Entries, call: Call) -> Block | None:
    hosts = {
        host: {**one, "Name": name}
        for one in listeners(entries, call)[0]["Services"]
        for name in (["api", "alt"] if one["Name"] == "*" else [one["Name"]])
        for host in one.get("Hosts") or [f"{name}.ingress.*"]
        if fnmatch.fnmatch(host_of(call), host)
    }
    return hosts[max(hosts, key=narrowness)] if hosts else None


def as_router(match: Block) -> Block:
    def tests(name: str) -> list[Block]:
        return [{"Name": one["Name"], one["Match"].title(): one.get("Value") or True} for one in at(match, name)]

    path = {f"Path{match['Path']['Match'].title()}": match["Path"]["Value"]} if at(match, "Path") else {}
    methods = [match["Method"]] if match.get("Method") else []
    return {**path, "Methods": methods, "Header": tests("Headers"), "QueryParam": tests("Query")}


def rank(choice: Choice) -> list[int]:
    http, kinds = choice.http, ["PathExact", "PathPrefix", "", "PathRegex"]
    kind = next((kind for kind in kinds if kind in http), "")
    return [kinds.index(kind), *(-len(at(http, name)) for name in (kind, "Methods", "Header", "QueryParam"))]


class Reach(NamedTuple):
    """The samples that a match takes."""

    paths: set[str]
    calls: set[Call]

    def covers(self, other: "Reach") -> bool:
        return self.paths >= other.paths and self.calls >= other.calls


@functools.lru_cache(1000)
def reach(text: str) -> Reach:
    http = json.loads(text)
    rest = {name: http[name] for name in ("Methods", "Header", "QueryParam")}
    return Reach({p for p in SAMPLE_PATHS if path_matches(http, p)}, {c for c in SAMPLE_CALLS if matches(rest, c)})


def keeps_back(earlier: Choice, choice: Choice) -> bool:
    """A rule without a JWT passes one that demands it only if Consul's order says so."""

    def lengths(http: Block) -> list[int]:
        path = http.get("PathExact") or http.get("PathPrefix") or http.get("PathRegex") or ""
        return [len(path), len(http["Header"]), len(http["QueryParam"])]

    own, other = reach(json.dumps(choice.http)), reach(json.dumps(earlier.http))
    methods = {one.method for one in own.calls} & {one.method for one in other.calls}
    overlaps = bool(methods and own.paths & other.paths) and not own.covers(other)
    return overlaps and bool(earlier.demand) and not choice.demand and lengths(choice.http) <= lengths(earlier.http)


def ordered(choices: list[Choice]) -> list[Choice]:
    # Differs: order of a gateway's rules
    done: list[tuple[Reach, Choice]] = []
    for choice in sorted(choices, key=rank):
        own = reach(json.dumps(choice.http))
        wider = (place for place, (other, _) in enumerate(done) if other.covers(own) and other != own)
        place = next(wider, len(done))
        earlier, before = done[:place], list(done)
        rivals = [other for other, _ in earlier if other.calls >= own.calls and other.paths & own.paths]
        if own not in rivals and own.paths <= {path for other in rivals for path in other.paths}:
            place = next(
                (n for n, (other, _) in enumerate(earlier) if other in rivals and not own.covers(other)), place
            )
            done[place : len(earlier)] = sorted(earlier[place:], key=lambda pair: not own.covers(pair[0]))
            place += sum(own.covers(other) for other, _ in earlier[place:])
        if any(keeps_back(other, choice) for _, other in done[place:]):
            done, place = before, len(done)
        done.insert(place, (own, choice))
    return [choice for _, choice in done]


def demand(listener: Block, rule: Block) -> Block:
    return dict(at(listener, "Override", "JWT") or at(rule, "Filters", "JWT") or at(listener, "Default", "JWT"))


def candidates(entries: Entries, call: Call) -> list[Choice]:
    """The rules for the host of a call, in the order in which they are tried."""
    host = host_of(call)
    fitting = [one for one in listeners(entries, call) if fnmatch.fnmatch(host, one.get("Hostname") or "*")]
    serving: list[tuple[str, Block, Block]] = []
    # Differs: hosts at a gateway
    for listener in sorted(fitting, key=lambda one: narrowness(one.get("Hostname") or "*"), reverse=True):
        serving += [(own, listener, route) for own, route in bound(entries, listener) if fnmatch.fnmatch(host, own)]
        if demand(listener, {}):
            break
    # Differs: two listeners for one host
    serving.sort(key=lambda one: (fitting.index(one[1]), one[2]["Name"]))
    patterns = sorted({own for own, _, _ in serving}, key=narrowness, reverse=True)
    # The Gateway API isolates listeners, so wider hosts count only at the narrowest one.
    named = (listener for own, listener, _ in serving if own == patterns[0])
    nearest = max(named, key=lambda one: narrowness(one.get("Hostname") or "*"), default=None)
    found: list[Choice] = []
    for pattern in patterns:
        choices = [
            Choice(as_router(match), rule, demand(listener, rule))
            for own, listener, route in serving
            if own == pattern and (own == patterns[0] or listener is nearest)
            for rule in at(route, "Rules")
            for match in rule.get("Matches") or [{}]
        ]
        found += ordered(choices)
        if pattern == patterns[0] and any(one.http in TAKING_ALL for one in found):
            break
    return found
