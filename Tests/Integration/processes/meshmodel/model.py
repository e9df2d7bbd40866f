"""The model: what may become of a call, given the entries."""

import itertools
import re
from collections.abc import Iterator
from typing import NamedTuple

from . import gateways
from .guards import allows, demands_of, filtered, filters, satisfies, stops_connections, verified
from .matching import changed, hides_dots, is_unclear, matches, normalized, readings, rewritten
from .world import (
    CALLED,
    CLOSED,
    DENIED,
    GATEWAY,
    INGRESS,
    INSTANCES,
    SIDECAR,
    TCP_PORTS,
    WATCHED,
    Arrival,
    Block,
    Call,
    Entries,
    Outcome,
    at,
    entry,
)  # fmt: skip


class Leg(NamedTuple):
    """A share of the requests of a route, with its changes of their headers."""

    share: float
    service: str
    subset: str
    rewrite: str
    request: tuple[Block, ...]
    response: tuple[Block, ...]


class Route(NamedTuple):
    http: Block
    retries: Block
    legs: list[Leg]


class Way(NamedTuple):
    """This share of the calls has one of these outcomes."""

    share: float
    outcomes: set[Outcome]
    #: The instances of its target and of its failover targets.
    meant: frozenset[str] = frozenset()
    #: True if each of them admits the call, and the route leaves the number of attempts to the mesh.
    may_move: bool = False


# The discovery chain


def moved(service: str, subset: str, to: Block) -> tuple[str, str]:
    other = to.get("Service") or service
    return other, to.get("ServiceSubset") or (subset if other == service else "")


def resolved(entries: Entries, service: str, subset: str) -> tuple[str, str]:
    resolver = entry(entries, "service-resolver", service)
    if (other := moved(service, subset, at(resolver, "Redirect"))) != (service, subset):
        return resolved(entries, *other)
    return service, subset or resolver.get("DefaultSubset", "")


def healthy(entries: Entries, service: str, subset: str) -> list[str]:
    rule = entries["service-resolver", service]["Subsets"][subset] if subset else {}
    versions = re.findall(r"== (v\d)", rule.get("Filter", ""))
    states = ["passing"] if rule.get("OnlyPassing") else ["passing", "warning"]
    return [
        id
        for id, place in INSTANCES.items()
        if place.service == service and place.health in states and place.version in (versions or [place.version])
    ]


def targets_of(entries: Entries, leg: Leg) -> list[tuple[str, str]]:
    """The service and subset of the target, and of each failover target."""
    service, subset = resolved(entries, leg.service, leg.subset)
    sections = at(entry(entries, "service-resolver", service), "Failover")
    failover = at(sections, subset) or at(sections, "*")
    others = [resolved(entries, *moved(service, subset, to)) for to in failover.get("Targets") or [failover]]
    return [(service, subset), *others]


def groups(entries: Entries, leg: Leg) -> list[list[str]]:
    """The instances of each target, if it has any."""
    return [found for target in targets_of(entries, leg) if (found := healthy(entries, *target))]


def split(entries: Entries, leg: Leg, is_final: bool = False) -> Iterator[Leg]:
    splitter = entry(entries, "service-splitter", leg.service)
    if is_final or leg.subset or not splitter:
        yield from [leg] if leg.share else []
        return
    for one in splitter["Splits"]:
        # Differs: several changes of one header
        changes = (*leg.request, at(one, "RequestHeaders")), (at(one, "ResponseHeaders"), *leg.response)
        inner = Leg(leg.share * one.get("Weight", 0) / 100, *moved(leg.service, "", one), leg.rewrite, *changes)
        yield from split(entries, inner, inner.service == leg.service)


def routed(entries: Entries, service: str, call: Call) -> Route:
    routes: list[Block] = [*at(entry(entries, "service-router", service), "Routes"), {}]
    route = next(one for one in routes if matches(at(one, "Match", "HTTP"), call))
    to = at(route, "Destination")
    changes = (at(to, "RequestHeaders"),), (at(to, "ResponseHeaders"),)
    legs = split(entries, Leg(1, *moved(service, "", to), at(to, "PrefixRewrite"), *changes))
    return Route(at(route, "Match", "HTTP"), to, list(legs))


def route_of_rule(entries: Entries, http: Block, rule: Block) -> Route:
    services = at(rule, "Services")
    # Differs: `http-route`
    weights = [one.get("Weight", 1) for one in services]
    weights = weights if any(weights) else [1] * len(services)
    legs: list[Leg] = []
    for weight, one in zip(weights, services, strict=True):
        path = at(one, "Filters", "URLRewrite", "Path") or at(rule, "Filters", "URLRewrite", "Path")
        request = *at(rule, "Filters", "Headers"), *at(one, "Filters", "Headers")
        response = *at(one, "ResponseFilters", "Headers"), *at(rule, "ResponseFilters", "Headers")
        legs += split(entries, Leg(weight / sum(weights), one["Name"], "", path, request, response))
    return Route(http, at(rule, "Filters", "RetryFilter"), legs)


def retries(destination: Block, status: int) -> int:
    conditions = {"5xx": range(500, 600), "gateway-error": range(502, 505), "retriable-4xx": range(409, 410)}
    is_asked_for = any(status in conditions.get(one, ()) for one in at(destination, "RetryOn"))
    # Differs: `NumRetries`
    return destination.get("NumRetries", 2) if is_asked_for or status in at(destination, "RetryOnStatusCodes") else 0


# The called side


def served(instance: str, call: Call, asked: tuple[str, ...] = ()) -> Outcome:
    lines = tuple((name, value) for name in WATCHED if (value := call.header(name)) is not None)
    return Outcome(int(call.header("x-status") or 200), (Arrival(instance, call.target, lines),), asked)


def received(entries: Entries, instance: str, sent: Call) -> Outcome:
    service = INSTANCES[instance].service
    if not (call := normalized(entries, sent)):
        return Outcome(400)
    claims, call = verified(entries, demands_of(entries, service), call)
    if not allows(entries, service, call, claims):
        return Outcome(DENIED)
    call, asked, refusal = filtered(filters(entries, service, "inbound"), call)
    # Differs: the place of an extension
    if refusal or not allows(entries, service, call, claims):
        return Outcome(refusal or DENIED, asked=asked)
    return served(instance, call, asked)


def attempts(far: Entries, targets: list[list[str]], route: Route, call: Call, done: int = 0) -> Iterator[Outcome]:
    if not targets:
        yield Outcome(503)
    # Differs: retries with failover
    for instance in {one for group in (targets if done >= 2 else targets[:1]) for one in group}:
        first = received(far, instance, call)
        if done >= retries(route.retries, first.status):
            yield first
            continue
        for rest in attempts(far, targets, route, call, done + 1):
            yield Outcome(rest.status, first.arrivals + rest.arrivals, first.asked + rest.asked)


# The calling side


def leaving(route: Route, leg: Leg, call: Call) -> Call:
    return changed(rewritten(route.http, leg.rewrite, call), *leg.request)


def forwarded(near: Entries, far: Entries, route: Route, call: Call, asked: tuple[str, ...], host: Block) -> list[Way]:
    ways: list[Way] = []
    for leg in route.legs:
        # Differs: `//` and `%2F` in paths
        if leg.rewrite and hides_dots(call.path):
            ways.append(Way(leg.share, {Outcome(DENIED, asked=asked)}))
            continue
        sent = changed(leaving(route, leg, call), at(host, "RequestHeaders"))
        levels = *leg.response, at(host, "ResponseHeaders")
        mark = changed(call.but(headers=()), *levels).header("x-mark") or ""
        outcomes = {
            one._replace(asked=asked + one.asked, mark=mark if one.status == 200 else "")
            for one in attempts(far, groups(near, leg), route, sent)
        }
        meant = frozenset(instance for group in groups(near, leg) for instance in group)
        has_retries = any(route.retries.get(name) for name in ("NumRetries", "RetryOn", "RetryOnStatusCodes"))
        is_admitted = all(received(far, instance, sent).arrivals for instance in meant)
        ways.append(Way(leg.share, outcomes, meant, is_admitted and not has_retries))
    return ways or ends(503, asked)


def ends(status: int, asked: tuple[str, ...] = ()) -> list[Way]:
    return [Way(1, {Outcome(status, asked=asked)})]


def chosen(entries: Entries, call: Call) -> gateways.Choice | int:
    """The rule that a gateway chooses, or else the status of its own response."""
    choices = gateways.candidates(entries, call)

    def targets(choice: gateways.Choice) -> set[str]:
        legs = route_of_rule(entries, choice.http, choice.rule).legs
        return {service for leg in legs for service, _ in targets_of(entries, leg)}

    def rivals(place: int) -> list[Block]:
        """The other JWTs with which later rules lead to the same service."""
        own, later = choices[place], choices[place + 1 :]
        return [one.demand for one in later if one.demand != own.demand and targets(one) & targets(own)]

    def has_path(http: Block) -> bool:
        return bool(http.get("PathExact") or http.get("PathRegex") or http.get("PathPrefix", "/") != "/")

    def rewrites(choice: gateways.Choice) -> set[str]:
        return {leg.rewrite or "" for leg in route_of_rule(entries, choice.http, choice.rule).legs}

    def leads_into(own: gateways.Choice, other: gateways.Choice) -> bool:
        """The rewrite of a rule turns the call into one for a rule with another JWT."""
        kind = next((kind for kind in ("PathExact", "PathPrefix") if other.http.get(kind)), "")
        if not (kind and other.demand and other.demand != own.demand and targets(own) & targets(other)):
            return False
        if own.http.get("PathExact") or own.http.get("PathRegex"):
            return False
        for new, written in itertools.product(rewrites(own) - {""}, rewrites(other)):
            folder, guarded = new.removesuffix("/"), written or other.http[kind]
            path, http = rewritten(own.http, new, call).path, {**other.http, kind: guarded.removeprefix(folder)}
            is_below = guarded.startswith(folder + "/") and http[kind] != "/" and path.startswith(folder + "/")
            if is_below and any(matches(http, call.but(path=one)) for one in readings(http, path[len(folder) :])):
                return True
        return False

    # Differs: `//` and `%2F` in paths
    if hides_dots(call.path) and any(has_path(one.http) for one in choices):
        return DENIED
    for place, one in enumerate(choices):
        if matches(one.http, call):
            is_doubtful = is_unclear(one.http, call.path) and any(rivals(place))
            return DENIED if is_doubtful or any(leads_into(one, other) for other in choices) else one
        fits = any(matches(one.http, call.but(path=path)) for path in readings(one.http, call.path))
        if fits and one.demand and rivals(place):
            return DENIED
    return 404


def through_gateway(near: Entries, far: Entries, call: Call) -> list[Way]:
    found = chosen(near, call)
    first = None if isinstance(found, int) else found
    claims, call = verified(near, [first.demand] if first else [], call)
    if first and not satisfies(claims, first.demand):
        return ends(DENIED)
    call, asked, refusal = filtered(filters(near, GATEWAY, "outbound"), call)
    # Envoy chooses the route again after a script.
    last = chosen(near, call)
    if refusal:
        return ends(refusal, asked)
    if isinstance(last, int):
        return ends(last, asked)
    # Differs: a script that changes a gateway's rule
    if not satisfies(claims, last.demand):
        return ends(DENIED, asked)
    return forwarded(near, far, route_of_rule(near, last.http, last.rule), call, asked, {})


def predict(near: Entries, sent: Call, far: Entries | None = None) -> list[Way]:
    """During a change, the called proxy may have other entries than the calling one: `far`."""
    far = far or near
    if sent.source != SIDECAR and not gateways.is_open(near, sent):
        return ends(CLOSED)
    if sent.port in TCP_PORTS:
        is_stopped = stops_connections(near, sent.source, "outbound") or stops_connections(far, "db", "inbound")
        return ends(CLOSED) if is_stopped or not allows(far, "db", sent, {}) else [Way(1, {served("db-1", sent)})]
    if sent.source == SIDECAR:
        sent, asked, refusal = filtered(filters(near, SIDECAR, "outbound"), sent)
        route = routed(near, CALLED[sent.port], sent)
        return ends(refusal, asked) if refusal else forwarded(near, far, route, sent, asked, {})
    if not (call := normalized(near, sent)):
        return ends(400)
    if call.source == INGRESS:
        host = gateways.ingress_service(near, call)
        return forwarded(near, far, routed(near, host["Name"], call), call, (), host) if host else ends(404)
    return through_gateway(near, far, call)


def possible(near: Entries, call: Call, far: Entries | None = None) -> set[Outcome]:
    return {outcome for way in predict(near, call, far) for outcome in way.outcomes}
