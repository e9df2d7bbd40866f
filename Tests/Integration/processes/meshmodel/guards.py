"""The model of what can stop a request: tokens, intentions and extensions."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from .matching import hides_dots, is_unclear, matches, path_matches, readings, text_matches, value_matches
from .world import DEAD_PORT, DENIED, FORBIDDEN_WORD, GATEWAY, INGRESS, TOKENS, Block, Call, Entries, at, entry

#: The claims of the valid tokens of a request, by provider.
Claims = dict[str, Block]
USUAL_LOCATIONS: list[Block] = [
    {"Header": {"Name": "Authorization", "ValuePrefix": "Bearer "}},
    {"QueryParam": {"Name": "access_token"}},
]

# Tokens


def token_at(location: Block, call: Call) -> tuple[str, Call]:
    """Also returns the call without the token. Envoy removes no cookie."""
    if header := location.get("Header"):
        value, prefix = call.header(header["Name"]) or "", header.get("ValuePrefix", "")
        return value.removeprefix(prefix) if value.startswith(prefix) else "", call.without(header["Name"])
    if name := at(location, "QueryParam", "Name"):
        return call.parameter(name) or "", call.but(query=tuple(one for one in call.query if not one.startswith(name)))
    return (call.header("cookie") or "").removeprefix(location["Cookie"]["Name"] + "="), call


def is_valid(token: str, provider: Block) -> bool:
    signer, claims = TOKENS.get(token, ("", {}))
    return (
        signer == provider["Name"]
        and "exp" not in claims
        # Differs: [JWTs]
        and claims["iss"] == (provider.get("Issuer") or claims["iss"])
        and claims["aud"] in (provider.get("Audiences") or [claims["aud"]])
    )


def verified(entries: Entries, demands: Iterable[Block], call: Call) -> tuple[Claims, Call]:
    """Also returns the call as the proxy forwards it."""
    names = sorted({one["Name"] for demand in demands for one in at(demand, "Providers")})
    providers = [entries["jwt-provider", name] for name in names]
    found: Claims = {}
    for provider in providers:
        call = call.without(at(provider, "Forwarding", "HeaderName") or "")
    for provider in providers:
        locations = provider.get("Locations") or USUAL_LOCATIONS
        for location in locations:
            token, rest = token_at(location, call)
            if is_valid(token, provider):
                found[provider["Name"]] = TOKENS[token][1]
                call = call if any(at(one, "Header", "Forward") for one in locations) else rest
                if header := at(provider, "Forwarding", "HeaderName"):
                    call = call.setting(header, f"payload of {token}")
    return found, call


def satisfies(claims: Claims, demand: Block) -> bool:
    if not demand:
        return True

    def has(provider: str, claim: Block) -> bool:
        value = at(claims[provider], *claim["Path"])
        # Differs: [JWTs]
        return claim["Value"] in (value if isinstance(value, list) else [value])

    return any(
        one["Name"] in claims and all(has(one["Name"], claim) for claim in at(one, "VerifyClaims"))
        for one in demand["Providers"]
    )


# Intentions


def demands_of(entries: Entries, service: str) -> list[Block]:
    own = entry(entries, "service-intentions", service)
    sources = [source for source in at(own, "Sources") if not source.get("Peer")]
    return [at(own, "JWT"), *(at(one, "JWT") for source in sources for one in at(source, "Permissions"))]


def applies(http: Block, denies: bool, call: Call) -> bool:
    # Differs: intentions for connections and for requests
    def header_fits(test: Block) -> bool:
        value, inverts = call.header(test["Name"]), bool(test.get("Invert"))
        if not value and denies and inverts:
            # Differs: a `deny` with `Invert`
            return bool(test.get("Present")) or not text_matches(test, "")
        if value is None:
            return value_matches(test, None)
        forms = [value, *re.split(", *", value)] if denies != inverts else [value]
        return any(text_matches(test, form) for form in forms) != inverts

    return (
        any(path_matches(http, path) for path in (readings(http, call.path) if denies else [call.path]))
        and (denies or not is_unclear(http, call.path))
        and matches({"Methods": http.get("Methods")}, call)
        and all(map(header_fits, at(http, "Header")))
    )


def intention(entries: Entries, source: str, service: str) -> Block:
    for destination, name in [(service, source), (service, "*"), ("*", source), ("*", "*")]:
        for one in at(entry(entries, "service-intentions", destination), "Sources"):
            if one["Name"] == name and not one.get("Peer"):
                return dict(one)
    return {}


def allows(entries: Entries, service: str, call: Call, claims: Claims) -> bool:
    # Differs: the `JWT` of a `service-intentions` entry
    if not satisfies(claims, at(entry(entries, "service-intentions", service), "JWT")):
        return False
    deciding = intention(entries, call.source, service)
    if at(deciding, "Permissions") and hides_dots(call.path):
        return False
    for permission in at(deciding, "Permissions"):
        # Without its token, an `allow` is a `deny`: Consul asks no later permission.
        denies = permission["Action"] == "deny" or not satisfies(claims, at(permission, "JWT"))
        if applies(permission["HTTP"], denies, call):
            return not denies
    return deciding.get("Action") == "allow"


# Extensions


class Filtered(NamedTuple):
    call: Call
    asked: tuple[str, ...]
    #: The status with which a filter has responded.
    refusal: int | None = None


def is_script(extension: Block) -> bool:
    return bool(extension["Name"] == "builtin/lua")


def filters(entries: Entries, service: str, direction: str) -> list[Block]:
    """The extensions of a proxy, in the order in which they see a request."""
    kind = {GATEWAY: "api-gateway", INGRESS: "ingress", "ext": "terminating"}.get(service, "connect-proxy")
    chain: list[Block] = []
    for owner in (entry(entries, "proxy-defaults", "global"), entry(entries, "service-defaults", service)):
        for extension in at(owner, "EnvoyExtensions"):
            arguments = extension["Arguments"]
            side = arguments.get("Listener") or arguments.get("ListenerType") or "inbound"
            # Differs: the place of an extension
            if (arguments.get("ProxyType") or "connect-proxy") != kind or (side != direction and service != GATEWAY):
                continue
            places = {"First": 0}
            if scripts := [place for place, one in enumerate(chain) if is_script(one)]:
                places |= {"BeforeFirstMatch": scripts[0], "AfterFirstMatch": scripts[0] + 1}
                places |= {"BeforeLastMatch": scripts[-1], "AfterLastMatch": scripts[-1] + 1}
            place = places.get(at(arguments, "InsertOptions", "Location") or "", len(chain))
            chain.insert(place, {**extension, "Owner": owner["Name"]})
    return chain


def stops_connections(entries: Entries, service: str, direction: str) -> bool:
    # Differs: an extension that can't decide
    return any(
        not is_script(one) or (one.get("Required") and direction == "inbound" and one["Owner"] == service)
        for one in filters(entries, service, direction)
    )


def filtered(chain: list[Block], call: Call) -> Filtered:
    asked: tuple[str, ...] = ()
    for extension in chain:
        is_guest = call.header("x-role") == "guest"
        match extension["Arguments"].get("Script"):
            case "$MARK":
                call = call.adding("x-mark", "lua")
            case "$STRIP":
                call = call.but(path=re.sub("^/v1/", "/", call.path))
            case "$PROMOTE":
                call = call.setting("x-role", "admin")
            case "$CALLER":
                call = call.setting("x-caller", call.source)
            case "$REFUSE" if is_guest:
                return Filtered(call, asked, 418)
            # Differs: an extension that can't decide
            case "$BREAK" if is_guest and extension.get("Required"):
                return Filtered(call, asked, 500)
            case None:
                config = extension["Arguments"]["Config"]
                if config["HttpService"]["Target"]["URI"].endswith(str(DEAD_PORT)):
                    return Filtered(call, asked, config.get("StatusOnError") or DENIED)
                asked += (config["HttpService"].get("PathPrefix", "") + call.path,)
                if FORBIDDEN_WORD in call.path:
                    return Filtered(call, asked, DENIED)
    return Filtered(call, asked)
