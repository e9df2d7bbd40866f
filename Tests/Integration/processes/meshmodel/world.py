"""What all cases share: the instances, ports, tokens and scripts. Also the types of a call and of its outcome."""

import dataclasses
from typing import Any, NamedTuple, Self

Block = dict[str, Any]
#: By kind and name.
Entries = dict[tuple[str, str], Block]
Lines = tuple[tuple[str, str], ...]


class Place(NamedTuple):
    service: str
    version: str
    health: str


#: `db` speaks TCP, and `ext` is behind a terminating gateway.
INSTANCES: dict[str, Place] = {
    "api-1": Place("api", "v1", "passing"),
    "api-2": Place("api", "v2", "warning"),
    "alt-1": Place("alt", "v1", "passing"),
    "alt-2": Place("alt", "v2", "critical"),
    "ext-1": Place("ext", "v1", "passing"),
    "db-1": Place("db", "v1", "passing"),
}
SIDECAR, GATEWAY, INGRESS, EXIT = "web", "front", "door", "exit"
UPSTREAMS: dict[int, str] = {7001: "api", 7002: "alt", 7003: "db"}
#: A transparent sidecar also reaches `ext`. Nothing listens at its port here.
CALLED: dict[int, str] = {**UPSTREAMS, 7004: "ext"}
GATEWAY_PORT, GATEWAY_TCP_PORT, INGRESS_PORT, INGRESS_TCP_PORT = 7011, 7013, 7021, 7023
TCP_PORTS: set[int] = {7003, GATEWAY_TCP_PORT, INGRESS_TCP_PORT}
#: The authorization server denies each path that has the word. Nothing listens at the second port.
JUDGE_PORT, DEAD_PORT, FORBIDDEN_WORD = 7031, 7032, "users"
#: The request headers that are compared at the service.
WATCHED: tuple[str, ...] = ("authorization", "x-caller", "x-mark", "x-payload", "x-role", "x-token")
#: 401 counts as DENIED. CLOSED is a connection without a response.
DENIED, CLOSED = 403, 0

PROVIDERS: tuple[str, ...] = ("staff", "partner")
#: The signer and the claims. Calls have these names in place of the tokens.
TOKENS: dict[str, tuple[str, Block]] = {
    "$ADMIN": ("staff", {"iss": "staff", "aud": "shop", "role": "admin", "org": {"team": "red"}}),
    "$GUEST": ("staff", {"iss": "staff", "aud": "shop", "role": "guest", "org": {"team": "red"}}),
    "$LIST": ("staff", {"iss": "staff", "aud": "shop", "role": ["guest", "admin"]}),
    "$BANK": ("staff", {"iss": "staff", "aud": "bank", "role": "admin"}),
    "$EXPIRED": ("staff", {"iss": "staff", "aud": "shop", "role": "admin", "exp": 1}),
    "$PARTNER": ("partner", {"iss": "partner", "aud": "shop", "role": "admin"}),
    "$FORGED": ("partner", {"iss": "staff", "aud": "shop", "role": "admin"}),
}
#: The bodies of `envoy_on_request(h)`. Entries have these names in place of the scripts.
SCRIPTS: dict[str, str] = {
    "$MARK": "h:headers():add('x-mark', 'lua')",
    "$STRIP": "h:headers():replace(':path', (h:headers():get(':path'):gsub('^/v1/', '/')))",
    "$PROMOTE": "h:headers():replace('x-role', 'admin')",
    "$REFUSE": "if h:headers():get('x-role') == 'guest' then h:respond({[':status'] = '418'}, '') end",
    "$BREAK": "if h:headers():get('x-role') == 'guest' then error('broken') end",
    "$CALLER": "h:headers():replace('x-caller', h:streamInfo():dynamicMetadata():get('consul')['service'])",
}


@dataclasses.dataclass(frozen=True)
class Call:
    """A request to a port of the proxy of `source`. The service responds with the status in `x-status`, or 200."""

    source: str
    port: int
    method: str = "GET"
    path: str = "/"
    query: tuple[str, ...] = ()
    headers: Lines = ()
    #: The service or the instance whose address is called instead of the port. The machine redirects such a call.
    dialed: str = ""

    @property
    def target(self) -> str:
        return self.path + ("?" + "&".join(self.query) if self.query else "")

    def header(self, name: str) -> str | None:
        values = [value for own, value in self.headers if own == name.lower()]
        return ",".join(values) if values else None

    def parameter(self, name: str) -> str | None:
        return next((one.partition("=")[2] for one in self.query if one.partition("=")[0] == name), None)

    def but(self, **changes: Any) -> Self:
        return dataclasses.replace(self, **changes)

    def without(self, name: str) -> Self:
        return self.but(headers=tuple(line for line in self.headers if line[0] != name.lower()))

    def adding(self, name: str, value: str) -> Self:
        return self.but(headers=(*self.headers, (name.lower(), value)))

    def setting(self, name: str, value: str) -> Self:
        return self.without(name).adding(name, value)


class Arrival(NamedTuple):
    instance: str
    target: str
    headers: Lines


class Outcome(NamedTuple):
    status: int
    arrivals: tuple[Arrival, ...] = ()
    #: The paths that the authorization server got. Their first segment names the extension.
    asked: tuple[str, ...] = ()
    #: The header `x-mark` of a response with the status 200.
    mark: str = ""


class Revocation(NamedTuple):
    source: str
    service: str
    #: The tokens of the service's sidecars end first.
    ends_tokens: bool

    def applied(self, entries: Entries) -> Entries:
        key = ("service-intentions", self.service)
        old = entries.get(key, {"Kind": key[0], "Name": key[1], "Sources": []})
        others = [one for one in old["Sources"] if one["Name"] != self.source]
        return {**entries, key: {**old, "Sources": [*others, {"Name": self.source, "Action": "deny"}]}}


class Failure(NamedTuple):
    """No check notices it, so the instance stays in the catalog."""

    instance: str
    #: Otherwise its program stops.
    is_of_sidecar: bool


def at(block: Any, *names: str) -> Any:
    """The value at a path. As in Consul's structs, a zero is the same as nothing: both give an empty block."""
    for name in names:
        block = block.get(name) or {}
    return block


def entry(entries: Entries, kind: str, name: str) -> Block:
    return entries.get((kind, name), {})
