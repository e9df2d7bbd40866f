"""Compares the model with the Envoys, with the commands, and with busy connections during a change."""

import concurrent.futures
import contextlib
import itertools
import json
import threading
import time
import urllib.parse
from collections.abc import Callable, Sequence
from typing import NamedTuple

from harness import Connection

from . import model
from .deployment import Deployment
from .guards import allows, intention, is_script
from .matching import normalized
from .world import CALLED, DENIED, INSTANCES, SIDECAR, TCP_PORTS, UPSTREAMS, Block, Call, Entries, Outcome, at, entry

#: A way with this share is missed by so many calls once in 10^10 times.
LARGE_SHARE, MOST_CALLS = 0.25, 80
CLIENTS = 6
OUTDATED = "use a new connection"


class Difference(NamedTuple):
    #: Shrinking keeps it.
    kind: str
    call: Call
    details: str


Check = Callable[[Deployment, Call], Difference | None]

ASPECTS: dict[str, Callable[[Outcome], object]] = {
    "admission": lambda one: bool(one.arrivals),
    "status": lambda one: one.status,
    "number of arrivals": lambda one: len(one.arrivals),
    "instance": lambda one: [arrival.instance for arrival in one.arrivals],
    "path": lambda one: [arrival.target for arrival in one.arrivals],
    "question to the authorization server": lambda one: one.asked,
    "headers": lambda one: one,
}


def describe(seen: object, wanted: Sequence[object]) -> str:
    return "\n".join([f"seen:  {seen}", *(f"model: {one}" for one in wanted[:4])])


def envoys(real: Deployment, call: Call) -> Difference | None:
    ways = model.predict(real.entries, call)
    wanted = sorted({outcome for way in ways for outcome in way.outcomes})
    for _ in range(MOST_CALLS):
        seen, text = real.observe(call)
        for name, aspect in ASPECTS.items():
            if aspect(seen) not in map(aspect, wanted):
                return Difference(f"wrong {name}, with {seen.status}", call, describe(f"{seen} {text}", wanted))
        if not (ways := [way for way in ways if way.share >= LARGE_SHARE and seen not in way.outcomes]):
            return None
    return Difference("a share gets no calls", call, describe(seen, sorted(ways[0].outcomes)))


def redirected(real: Deployment, call: Call) -> Difference | None:
    """A transparent proxy treats a call like one to an upstream, if an intention allows the caller something there."""
    deciding = intention(real.entries, call.source, CALLED[call.port])
    actions = [one.get("Action") for one in [deciding, *at(deciding, "Permissions")]]
    return envoys(real, call) if "allow" in actions else None


# The commands know neither tokens nor extensions.


def question(call: Call) -> list[tuple[str, str]]:
    headers = [("header", f"{name}:{value}") for name, value in call.headers]
    return [] if call.port in TCP_PORTS else [("method", call.method), ("path", call.target), *headers]


def flags(call: Call) -> list[str]:
    return [f"-{name}={value}" for name, value in question(call)]


def is_allowed(entries: Entries, service: str, call: Call) -> bool:
    normal = call if call.port in TCP_PORTS else normalized(entries, call)
    return normal is not None and allows(entries, service, normal, {})


def check_route(real: Deployment, call: Call) -> Difference | None:
    """The route behind `intention check` is cheap enough for many calls."""
    service = UPSTREAMS[call.port]
    query = urllib.parse.urlencode([("source", call.source), ("destination", service), *question(call)])
    seen = real.agent.get(f"/v1/connect/intentions/check?{query}&explain", token=real.caller.token)
    wanted = is_allowed(real.entries, service, call)
    return None if seen["Allowed"] == wanted else Difference("intentions/check", call, describe(seen, [wanted]))


def check_command(real: Deployment, call: Call) -> Difference | None:
    words = ["intention", "check", *flags(call), call.source, UPSTREAMS[call.port]]
    done = real.agent.serai(*words, token=real.caller.token, check=False)
    wanted = 0 if is_allowed(real.entries, UPSTREAMS[call.port], call) else 1
    return None if done.returncode == wanted else Difference("intention check", call, describe(done, [wanted]))


def explain(real: Deployment, call: Call) -> Difference | None:
    entries, service = real.entries, UPSTREAMS[call.port]
    route = model.routed(entries, service, call)
    wanted: set[tuple[int, str, str]] = set()
    for leg in route.legs:
        sent, groups = model.leaving(route, leg, call), model.groups(entries, leg)
        if groups and is_allowed(entries, INSTANCES[groups[0][0]].service, sent):
            wanted |= {(200, instance, sent.target) for instance in groups[0]}
        else:
            wanted.add((DENIED if groups else 503, "", ""))
    words = ["connect", "explain", "-format=json", *flags(call), call.source, service]
    done = real.agent.serai(*words, token=real.caller.token, check=False)
    seen: set[tuple[int, str, str]] = set()
    for way in json.loads(done.stdout or "{}").get("Ways", []):
        if way["Share"] and way.get("Allowed"):
            ports = [int(one["Address"].rpartition(":")[2]) for one in way["Targets"][-1]["Instances"]]
            seen |= {(200, real.ports.get(port, str(port)), way.get("Path", call.target)) for port in ports}
        elif way["Share"]:
            seen.add((DENIED if "Allowed" in way else 503, "", ""))
    output = " ".join((done.stdout + done.stderr).split())
    return None if seen == wanted else Difference("connect explain", call, describe(f"{seen} {output}", [wanted]))


def lasting(check: Check, real: Deployment, call: Call, seconds: float) -> Difference | None:
    """Returns a difference that is still there after this time. One that has shown must stay away five times."""
    end = time.monotonic() + seconds
    found = check(real, call)
    while found and time.monotonic() < end:
        time.sleep(0.1)
        found = next(filter(None, (check(real, call) for _ in range(5))), None)
    return found


# Changes


def outbound_guards(entries: Entries) -> list[Block]:
    owners = (entry(entries, "proxy-defaults", "global"), entry(entries, "service-defaults", SIDECAR))
    extensions = (one for owner in owners for one in at(owner, "EnvoyExtensions"))
    outbound = (one for one in extensions if "outbound" in one["Arguments"].values())
    return [one for one in outbound if one.get("Required") or not is_script(one)]


def empties_subset(before: Entries, after: Entries, service: str) -> bool:
    old, new = (entry(entries, "service-resolver", service).get("Subsets", {}) for entries in (before, after))
    kept = old.keys() & new.keys()
    return any(model.healthy(before, service, name) and not model.healthy(after, service, name) for name in kept)


def known_refusals(before: Entries, after: Entries, call: Call) -> dict[int, str]:
    """The statuses with which an allowed call may fail, and the cause in their text. Each is in the manual."""
    # mesh-details.md: an open connection keeps its normalization.
    changes_mesh = entry(before, "mesh", "mesh") != entry(after, "mesh", "mesh")
    known = {421: OUTDATED} if changes_mesh and ("//" in call.path or "%2F" in call.path) else {}
    # known-limitations.md: a connection to an upstream has room for two new guards.
    added = [one for one in outbound_guards(after) if one not in outbound_guards(before)]
    if call.source == SIDECAR and len(added) > 2:
        known[421] = OUTDATED
    # known-limitations.md: a terminating gateway can change a subset before its callers have left it.
    reached = {arrival.instance for one in model.possible(before, call) for arrival in one.arrivals}
    if "ext-1" in reached and empties_subset(before, after, "ext"):
        known[503] = "no healthy upstream"
    return known


def broken_promise(call: Call, seen: Outcome, text: str, wanted: set[Outcome], known: dict[int, str]) -> str:
    counts = [len(one.arrivals) for one in wanted]
    if seen.arrivals and not max(counts):
        return "a denied request arrives"
    has_failed = not seen.arrivals or seen.status not in {one.status for one in wanted}
    if min(counts) and has_failed and not (seen.status in known and known[seen.status] in text):
        return f"an allowed request fails with {seen.status}"
    return "a POST arrives too often" if call.method == "POST" and len(seen.arrivals) > max(counts) else ""


def during_change(real: Deployment, after: Entries, calls: Sequence[Call]) -> Difference | None:
    """Writes `after` while several clients send the calls on connections that they keep."""
    states = list(itertools.product([real.entries, after], repeat=2))
    wanted = {call: {one for near, far in states for one in model.possible(near, call, far)} for call in calls}
    known = {call: known_refusals(real.entries, after, call) for call in calls}
    is_over, has_begun = threading.Event(), threading.Barrier(CLIENTS + 1, timeout=120)
    found: list[Difference] = []

    def client(number: int) -> None:
        own = calls[number % len(calls) :: CLIENTS]
        with contextlib.ExitStack() as stack:
            pool: dict[int, Connection] = {call.port: stack.enter_context(real.connect(call)) for call in own}
            for round in itertools.count():
                is_last = is_over.is_set()
                for call in own:
                    # A change may close TCP connections. Any pool drops a connection that the other side has closed.
                    if call.port in TCP_PORTS or not pool[call.port].is_quiet:
                        pool[call.port].http.close()
                    seen, text = real.send(call, pool[call.port])
                    # The first round only fills the pools.
                    if round and (kind := broken_promise(call, seen, text, wanted[call], known[call])):
                        details = describe(f"{seen} {text}", sorted(wanted[call]))
                        found.append(Difference(f"during a change, {kind}", call, details))
                    time.sleep(0.005)
                if is_last:
                    return
                if not round:
                    has_begun.wait()

    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as threads:
        clients = threads.map(client, range(CLIENTS))
        try:
            has_begun.wait()
            real.write(after)
            real.settle()
        finally:
            is_over.set()
        list(clients)
    return found[0] if found else None
