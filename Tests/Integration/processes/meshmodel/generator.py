"""Makes valid entries and calls from a seed. They draw on few paths and headers, so that their rules overlap."""

import copy
import functools
import itertools
import random
from collections.abc import Callable, Sequence
from typing import Any

from . import fields, model
from .world import (
    CALLED,
    DEAD_PORT,
    EXIT,
    GATEWAY,
    GATEWAY_PORT,
    GATEWAY_TCP_PORT,
    INGRESS,
    INGRESS_PORT,
    INGRESS_TCP_PORT,
    INSTANCES,
    JUDGE_PORT,
    PROVIDERS,
    SCRIPTS,
    SIDECAR,
    TCP_PORTS,
    TOKENS,
    UPSTREAMS,
    Block,
    Call,
    Entries,
    Failure,
    Revocation,
)  # fmt: skip

#: Splits and redirects lead only to later ones, so they form no circle. `void` has no instance.
SERVICES: list[str] = ["api", "alt", "ext", "void"]
PATHS: list[str] = ["/", "/v1", "/v1/admin", "/v1/admin/users", "/v1/orders", "/admin", "/admin/users", "/orders"]
ODD_PATHS: list[str] = [
    "/v1/", "/v1beta", "/V1/Admin", "/v1/admin/", "/v1//admin", "/v1%2Fadmin", "/x/../admin", "/v1;x=1/admin",
    "/v2/admin/users",
]  # fmt: skip
#: A service may read each of these as another path.
EVASIVE_PATHS: list[str] = [
    "//admin", "//x/admin", "/%2Fadmin", "/v1/..%2Fadmin", "/orders%2F..%2Fadmin/users", "/v1/admin%2Fusers",
    "/admin//users", "/v1/a%2Fb/users",
]  # fmt: skip
PATH_TESTS: dict[str, list[str]] = {
    "Exact": PATHS,
    "Prefix": ["/", "/v1", "/v1/", "/v1/admin", "/admin", "/orders"],
    "Regex": ["/v[0-9]+/admin/.*", "/v1/(admin|orders)", ".*/users", "/admin.*", "/.*"],
}
HEADER_TESTS: dict[str, list[Any]] = {
    "Exact": ["admin", "guest"], "Prefix": ["ad", "gu"], "Suffix": ["min"], "Regex": ["a.*n", "guest|dev", ".*"],
    "Present": [True], "Contains": ["dmi"],
}  # fmt: skip
QUERY_TESTS: dict[str, list[Any]] = {"Exact": ["1"], "Regex": ["[0-9]+"], "Present": [True]}
HOSTS: list[str] = ["shop.example.com", "blog.example.com", "*.example.com"]
METHODS: list[str] = ["GET", "POST", "PUT"]
REWRITES: list[str] = ["/", "/admin", "/v1/", "/v1"]
#: None of them ends a request, even on a busy machine.
TIMEOUTS: list[str] = ["0s", "40s", "-1s"]


def pruned(value: Any) -> Any:
    """None stands for an absent field or item."""
    if isinstance(value, dict):
        return {name: pruned(inner) for name, inner in value.items() if inner is not None}
    return [pruned(item) for item in value if item is not None] if isinstance(value, list) else value


class Generator:
    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)
        # These choices leave the others of a seed as they are.
        self.other_dice = random.Random(f"{seed} paths")
        # Each seed has its own mix. With every guard in every case, few requests would get far.
        self.tokens, self.extended, self.guarded, self.chained = (self.one(0, 0.4, 0.8) for _ in range(4))
        self.zeros: float = self.one(0, 0.1, 0.5)
        self.with_subsets: list[str] = [name for name in SERVICES[:3] if self.maybe(self.chained, True)]

    def one(self, *values: Any) -> Any:
        return self.dice.choice(values)

    def maybe(self, chance: float, *values: Any) -> Any:
        return self.one(*values) if self.dice.random() < chance else None

    def few(self, values: Sequence[Any], most: int = 2) -> list[Any]:
        return self.dice.sample(values, self.dice.randint(1, most))

    def several(self, make: Callable[[], Any], most: int = 2) -> list[Any]:
        return [make() for _ in range(self.dice.randint(1, most))]

    # Parts that several kinds have

    def test(self, table: dict[str, list[Any]], but: str = "") -> tuple[str, Any]:
        kind = self.one(*(name for name in table if name != but))
        return kind, self.one(*table[kind])

    def header_test(self, of_intention: bool) -> Block:
        kind, value = self.test(HEADER_TESTS, but="" if of_intention else "Contains")
        folds = self.maybe(0.3, True) if of_intention and kind not in ("Present", "Regex") else None
        return {"Name": self.one("x-role", "X-Role"), kind: value, "Invert": self.maybe(0.4, True), "IgnoreCase": folds}

    def http(self, of_intention: bool) -> Block:
        kind, value = self.test(PATH_TESTS)
        tests = [self.header_test(of_intention), self.maybe(0.2, self.header_test(of_intention))]
        http = {f"Path{kind}": self.maybe(0.6, value), "Header": self.maybe(0.4, tests)}
        return pruned({**http, "Methods": self.maybe(0.25, self.few(METHODS))}) or {"Header": tests}

    def changes(self) -> Block:
        mark = f"m{self.dice.randrange(100)}"
        return {
            "Add": self.maybe(0.6, {"x-mark": mark}),
            "Set": self.maybe(0.4, {"x-mark": mark.upper()}, {"x-role": self.one("admin", "guest", "")}),
            "Remove": self.maybe(0.25, ["x-mark"], ["X-Role"]),
        }

    def header_changes(self) -> Block:
        return {name: self.maybe(0.4, self.changes()) for name in ("RequestHeaders", "ResponseHeaders")}

    def retries(self) -> Block:
        return {
            "NumRetries": self.maybe(0.6, 0, 1, 2, 3),
            "RetryOn": self.maybe(0.5, self.few(["5xx", "gateway-error", "retriable-4xx", "reset", "unavailable"])),
            "RetryOnStatusCodes": self.maybe(0.4, self.few([409, 500, 503])),
            "RetryOnConnectFailure": self.maybe(0.3, True),
        }

    def timeouts(self) -> Block:
        return {name: self.maybe(0.2, *TIMEOUTS) for name in ("RequestTimeout", "IdleTimeout")}

    def demand(self, chance: float) -> Any:
        claims = [{"Path": ["role"], "Value": "admin"}, {"Path": ["org", "team"], "Value": "red"}]
        names = self.one(["staff"], ["staff"], ["partner"], PROVIDERS)
        providers = [{"Name": name, "VerifyClaims": self.maybe(0.5, self.few(claims))} for name in names]
        return self.maybe(chance * self.tokens, {"Providers": providers})

    def service(self) -> str:
        return self.dice.choices(SERVICES, [6, 5, 2, 1])[0]

    def target(self, service: str, own: str = "") -> Block:
        subset = self.maybe(0.6, "a", "b") if service in self.with_subsets else None
        return {"Service": self.maybe(0.5, own) if service == own else service, "ServiceSubset": subset}

    # The discovery chain

    def resolver(self, name: str) -> Block:
        subsets = {
            subset: {"Filter": self.maybe(0.85, f"Service.Meta.version == {v}"), "OnlyPassing": self.maybe(0.4, True)}
            for subset, v in [("a", "v1"), ("b", "v2")]
        }
        hashed = [{"Field": "header", "FieldValue": "x-role", "Terminal": self.maybe(0.5, True)}, {"SourceIP": True}]
        balancers = [{"Policy": policy} for policy in ("", "random", "least_request", "round_robin")]
        made = {
            "ConnectTimeout": self.maybe(0.2, "20s"),
            "RequestTimeout": self.maybe(0.2, "30s"),
            "LoadBalancer": self.maybe(0.3, *balancers, {"Policy": "ring_hash", "HashPolicies": self.few(hashed)}),
        }
        sections = ["*"]
        if name in self.with_subsets:
            made |= {"Subsets": subsets, "DefaultSubset": self.maybe(0.5, "a", "b")}
            sections += ["b"]
        if (later := SERVICES[SERVICES.index(name) + 1 :]) and self.maybe(0.15, True):
            return {**made, "Redirect": self.target(self.one(*later))}

        def failover() -> Any:
            targets = [self.target(service) for service in self.few(SERVICES, 3)]
            return self.one(targets[0], {"Targets": targets})

        return {**made, "Failover": self.maybe(0.7, {key: failover() for key in self.few(sections, len(sections))})}

    def splitter(self, name: str) -> Block:
        drawn = [self.target(self.one(name, *SERVICES[SERVICES.index(name) : 3]), name) for _ in range(3)]
        targets = list({(one["Service"] or name, one["ServiceSubset"]): one for one in drawn}.values())
        choices: list[list[float]] = [[100], [50, 50], [0, 100], [70, 30], [33.33, 33.33, 33.34], [60, 0, 40]]
        weights = self.one(*(one for one in choices if len(one) == len(targets)))
        pairs = zip(weights, targets, strict=True)
        return {"Splits": [{"Weight": weight, **target, **self.header_changes()} for weight, target in pairs]}

    def route(self, name: str) -> Block:
        http = self.http(False)
        http["QueryParam"] = self.maybe(0.2, [dict([("Name", "q"), self.test(QUERY_TESTS)])])
        http["CaseInsensitive"] = self.maybe(0.25, True)
        to = self.target(self.service(), name) | self.header_changes() | self.timeouts() | self.one({}, self.retries())
        if self.maybe(0.1, True):
            return {"Match": self.one(None, {}, {"HTTP": {}}), "Destination": to}
        if "PathExact" in http or "PathPrefix" in http:
            to["PrefixRewrite"] = self.maybe(0.5, *REWRITES)
        return {"Match": {"HTTP": http}, "Destination": self.maybe(0.85, to) or self.one(None, {})}

    # Guards

    def permission(self) -> Block:
        action = self.one("allow", "allow", "deny")
        return {"Action": action, "HTTP": self.http(True), "JWT": self.demand(0.5 if action == "allow" else 0)}

    def intentions(self, name: str) -> Block:
        sources: list[Block] = []
        for source in self.few([SIDECAR, GATEWAY, INGRESS, "*"], 4):
            rule: Block = {"Action": self.one("allow", "allow", "deny")}
            if name in SERVICES and self.maybe(0.8, True):
                rest = self.maybe(0.5, {"Action": "allow", "HTTP": {"PathPrefix": "/"}})
                rule = {"Permissions": [*self.several(self.permission, 3), rest]}
            more = self.maybe(0.2, {"Precedence": 1}, {"Type": "consul"}, {"Description": "why"}, {"Peer": "west"})
            sources.append({"Name": source, **rule, **(more or {})})
        return {"Sources": sources, "JWT": self.demand(0.3 if name in SERVICES else 0)}

    def provider(self, name: str) -> Block:
        trust = {"TLSCertificates": {"TrustedCA": {"InlineString": f"$CA_{name}"}}}
        remote = {"Remote": {"URI": f"$URI_{name}", "JWKSCluster": trust, "CacheDuration": self.maybe(0.5, "1h")}}
        header = self.one({"Name": "Authorization", "ValuePrefix": "Bearer "}, {"Name": "x-token"})
        locations = [{"Header": {**header, "Forward": self.maybe(0.5, True)}}]
        locations += [{"QueryParam": {"Name": "access_token"}}, {"Cookie": {"Name": "token"}}]
        forwarding = {"HeaderName": "x-payload", "PadForwardPayloadHeader": self.maybe(0.5, True)}
        local = [{"Local": {"JWKS": f"$KEYS_{name}"}}, {"Local": {"Filename": f"$FILE_{name}"}}]
        return {
            "JSONWebKeySet": self.one(*local, remote),
            "Issuer": self.maybe(0.85, name),
            "Audiences": self.maybe(0.6, ["shop"], ["bank", "shop"]),
            "Locations": self.maybe(0.4, self.few(locations, 3)),
            "Forwarding": self.maybe(0.4, forwarding),
            "ClockSkewSeconds": self.maybe(0.2, 60),
            "CacheConfig": self.maybe(0.2, {}, {"Size": 10}),
        }

    def extension(self, owner: str) -> Block:
        at_gateway = self.maybe({GATEWAY: 0.95, "global": 0.3}.get(owner, 0.05), True)
        side = self.maybe({SIDECAR: 0.9, "global": 0.4}.get(owner, 0.1), "outbound") or "inbound"
        arguments = {"ProxyType": "api-gateway" if at_gateway else self.maybe(0.5, "connect-proxy", "")}
        made = {"Name": "builtin/lua", "Required": self.maybe(0.5, True), "Arguments": arguments}
        if self.maybe(0.6, True):
            scripts = [name for name in SCRIPTS if name != "$CALLER" or (side == "inbound" and not at_gateway)]
            arguments |= {"Listener": side, "Script": self.one("$STRIP", "$STRIP", *scripts)}
            return made
        target = {"URI": f"127.0.0.1:{self.maybe(0.1, DEAD_PORT) or JUDGE_PORT}", "Timeout": "20s"}
        server = {"Target": target, "PathPrefix": f"/{owner}-{self.dice.randrange(100)}"}
        beside = self.one("BeforeFirstMatch", "AfterFirstMatch", "BeforeLastMatch", "AfterLastMatch")
        places = [{"Location": self.one("First", "Last")}, {"Location": beside, "FilterName": "envoy.filters.http.lua"}]
        config = {"StatusOnError": self.maybe(0.3, 402), "ClearRouteCache": self.maybe(0.3, True, False)}
        arguments |= {"ListenerType": side, "InsertOptions": self.maybe(0.4, *places)}
        arguments["Config"] = {"HttpService": server, **config}
        return {**made, "Name": "builtin/ext-authz"}

    def extensions(self, owner: str, chance: float) -> Any:
        return self.maybe(chance * self.extended, self.several(lambda: self.extension(owner), 3))

    def defaults(self, name: str) -> Block:
        """No call reaches these limits, but they add filters and routes."""
        rate = {"RequestsPerSecond": 100_000, "RequestsMaxBurst": self.maybe(0.5, 200_000)}
        kind, path = self.test(PATH_TESTS)
        limits = {"InstanceLevel": {**rate, "Routes": self.maybe(0.7, [{f"Path{kind}": path, **rate}])}}
        patient = {"ConnectTimeoutMs": 20_000}
        return {
            "Protocol": "tcp" if name == "db" else "http",
            "EnvoyExtensions": self.extensions(name, 1.2 if name == GATEWAY else 0.7),
            "RateLimits": self.maybe(0.2 if name in SERVICES else 0, limits),
            "UpstreamConfig": self.maybe(0.15, {}, {"Defaults": patient}, {"Overrides": [{"Name": "api", **patient}]}),
            "MaxInboundConnections": self.maybe(0.1, 5000),
            "LocalConnectTimeoutMs": self.maybe(0.1, 20_000),
            "LocalRequestTimeoutMs": self.maybe(0.1, 50_000),
            "MaxRequestHeadersKB": self.maybe(0.1, 96),
        }

    def mesh(self) -> Block:
        actions = ["IMPLEMENTATION_SPECIFIC_DEFAULT", "KEEP_UNCHANGED", "REJECT_REQUEST", "UNESCAPE_AND_FORWARD"]
        settings = {
            "MergeSlashes": self.maybe(0.6, True, False),
            "PathWithEscapedSlashesAction": self.maybe(0.6, *actions),
            "HeadersWithUnderscoresAction": self.maybe(0.3, "ALLOW", "REJECT_REQUEST", "DROP_HEADER"),
        }
        http = {"SanitizeXForwardedClientCert": self.maybe(0.4, True)}
        http["Incoming"] = self.maybe(0.7, {"RequestNormalization": settings})
        return {"HTTP": http, "ValidateClusters": self.maybe(0.2, True)}

    # Gateways

    def gateway(self) -> Block:
        def listener(name: str, host: str | None) -> Block:
            policies = {key: self.maybe(0.4, {"JWT": self.demand(0.5)}) for key in ("Default", "Override")}
            return {"Name": name, "Port": GATEWAY_PORT, "Protocol": "http", "Hostname": host, **policies}

        raw = {"Name": "raw", "Port": GATEWAY_TCP_PORT, "Protocol": "tcp"}
        shop = self.maybe(0.25, listener("shop", HOSTS[0]))
        return {"Listeners": [listener("main", self.maybe(0.25, "*.example.com")), shop, self.maybe(0.8, raw)]}

    def match(self) -> Block:
        def test(table: dict[str, list[Any]], name: str | None = None) -> Block:
            kind, value = self.test(table, but="Contains")
            return {"Match": kind.lower(), "Name": name, "Value": None if kind == "Present" else value}

        return {
            "Path": self.maybe(0.85, test(PATH_TESTS)),
            "Headers": self.maybe(0.25, [test(HEADER_TESTS, "x-role")]),
            "Query": self.maybe(0.15, [test(QUERY_TESTS, "q")]),
            "Method": self.maybe(0.2, *METHODS, "get"),
        }

    def rule(self) -> Block:
        def filters(rewrites: float, **more: Any) -> Block:
            request, response = ({"Headers": self.maybe(0.3, self.several(self.changes))} for _ in range(2))
            request["URLRewrite"] = self.maybe(rewrites, {"Path": self.one(*REWRITES)})
            return {"Filters": self.maybe(0.9, request | more), "ResponseFilters": self.maybe(0.7, response)}

        names = sorted({self.service() for _ in range(self.one(1, 1, 2, 3))})
        services = [{"Name": name, "Weight": self.maybe(0.5, 0, 1, 3), **filters(0.15)} for name in names]
        more = {"RetryFilter": self.maybe(0.4, self.retries()), "TimeoutFilter": self.maybe(0.3, self.timeouts())}
        return {
            "Matches": self.maybe(0.8, self.several(self.match)),
            "Services": self.maybe(0.95, services),
            **filters(0.25, JWT=self.demand(0.6), **more),
        }

    def parents(self, *sections: str) -> list[Block]:
        return [{"Kind": self.maybe(0.5, "api-gateway"), "Name": GATEWAY, "SectionName": self.maybe(0.3, *sections)}]

    def http_route(self) -> Block:
        hosts = self.maybe(0.35, self.few(HOSTS))
        return {
            "Parents": self.parents("main", "main", "shop"),
            "Hostnames": hosts,
            "Rules": self.several(self.rule, 4),
        }

    def ingress(self) -> Block:
        pairs = zip(self.few(SERVICES[:3], 3), self.dice.sample(HOSTS, 3), strict=False)
        named = [{"Name": name, "Hosts": self.maybe(0.6, [host]), **self.header_changes()} for name, host in pairs]
        services = self.maybe(0.85, named) or [{"Name": "*", **self.header_changes()}]
        raw = {"Port": INGRESS_TCP_PORT, "Protocol": self.maybe(0.5, "tcp"), "Services": [{"Name": "db"}]}
        return {"Listeners": [{"Port": INGRESS_PORT, "Protocol": "http", "Services": services}, self.maybe(0.7, raw)]}

    # Whole cases

    def entries(self) -> Entries:
        """An entry of one result can replace its namesake in another result of the same generator."""
        made: Entries = {}

        def add(kind: str, name: str, body: Block, chance: float = 1) -> None:
            if self.maybe(chance, True):
                made[kind, name] = pruned({"Kind": kind, "Name": None if kind == "mesh" else name, **body})
                for path, block in list(fields.blocks(made[kind, name], kind)):
                    salt = self.dice.random()
                    for field, zero in fields.zeros(path).items():
                        # A new field must not change the other choices of a seed.
                        if random.Random(f"{salt}{field}").random() < self.zeros:
                            block.setdefault(field, copy.copy(zero))

        shared = {"Config": {"protocol": "http"}, "EnvoyExtensions": self.extensions("global", 0.3)}
        logs = self.maybe(0.1, {}, {"Enabled": True, "DisableListenerLogs": True})
        add("proxy-defaults", "global", {**shared, "AccessLogs": logs})
        add("mesh", "mesh", self.mesh(), 0.25)
        for name in ("db", "api", "alt", SIDECAR, GATEWAY):
            add("service-defaults", name, self.defaults(name), 1 if name == "db" else 0.2 + self.extended)
        for name in PROVIDERS if self.tokens else ():
            add("jwt-provider", name, self.provider(name))
        for name in reversed(SERVICES):
            add("service-resolver", name, self.resolver(name), 1 if name in self.with_subsets else self.chained)
        for name in ("alt", "api"):
            add("service-splitter", name, self.splitter(name), self.chained * 0.8)
            routes = [self.route(name) for _ in range(self.dice.randint(0, 4))]
            add("service-router", name, {"Routes": routes}, 0.2 + self.chained)
        everybody = {"Sources": [{"Name": "*", "Action": "allow"}]}
        add("service-intentions", "*", self.maybe(self.guarded / 3, self.intentions("*")) or everybody)
        for name in ("api", "alt", "ext", "db"):
            add("service-intentions", name, self.intentions(name), self.guarded + 0.1)
        add("terminating-gateway", EXIT, {"Services": [{"Name": "ext"}]})
        add("ingress-gateway", INGRESS, self.ingress(), 0.7)
        add("api-gateway", GATEWAY, self.gateway())
        add("http-route", "first", self.http_route())
        add("http-route", "second", self.http_route(), 0.5)
        add("tcp-route", "raw", {"Parents": self.parents("raw"), "Services": [{"Name": "db"}]}, 0.6)
        return made

    def change(self, entries: Entries) -> Entries:
        """Adds, replaces or deletes one entry."""
        other = self.entries()
        key = self.one(*(key for key in entries | other if entries.get(key) != other.get(key)))
        return dict(pruned({**entries, key: other.get(key)}))

    def lasting_calls(self, calls: list[Call]) -> list[Call]:
        """A silent connection to each TCP port, and the last calls of each source: those tend to reach a service."""
        silent = [Call(SIDECAR, 7003), Call(GATEWAY, GATEWAY_TCP_PORT), Call(INGRESS, INGRESS_TCP_PORT)]
        requests = [call for call in calls if call.port not in TCP_PORTS]
        return silent + [call for one in silent for call in [own for own in requests if own.source == one.source][-4:]]

    def revocation(self, pairs: list[tuple[str, str]]) -> Revocation:
        source, service = self.one(*sorted(set(pairs)))
        return Revocation(source, service, ends_tokens=bool(self.maybe(0.4, True)))

    def failure(self, instances: list[str]) -> Failure:
        instance = self.other_dice.choice(instances)
        return Failure(instance, is_of_sidecar=INSTANCES[instance].service != "ext" and self.other_dice.random() < 0.4)

    def for_transparent_proxy(self, entries: Entries) -> Entries:
        """Only `ext` may be dialed directly: the other instances would each need a machine."""
        direct = {
            "Kind": "service-defaults",
            "Name": "ext",
            "Protocol": "http",
            "TransparentProxy": {"DialedDirectly": self.one(True, False)},
        }
        mesh = {"Kind": "mesh", **entries.get(("mesh", "mesh"), {})}
        mesh["TransparentProxy"] = {"MeshDestinationsOnly": self.one(True, False)}
        return {**entries, ("service-defaults", "ext"): direct, ("mesh", "mesh"): mesh}

    def redirected_call(self) -> Call:
        """It goes to the virtual address of a service, or to the address of one of its instances."""
        port = self.one(*CALLED)
        instances = [id for id, place in INSTANCES.items() if place.service == CALLED[port]]
        call = next(one for one in iter(self.call, None) if one.source == SIDECAR)
        return call.but(port=port, dialed=self.one(CALLED[port], *instances))

    def call(self) -> Call:
        doors = [(SIDECAR, port) for port in UPSTREAMS] + [(GATEWAY, GATEWAY_PORT), (GATEWAY, GATEWAY_TCP_PORT)]
        doors += [(INGRESS, INGRESS_PORT), (INGRESS, INGRESS_TCP_PORT)]
        source, port = self.dice.choices(doors, [14, 7, 1, 28, 0.5, 7, 0.5])[0]
        hosts = [*HOSTS[:2], self.one("other.test", "SHOP.example.com", f"{HOSTS[0]}:{port}", f"{HOSTS[0]}.")]
        headers = {
            "host": self.one(*hosts, *(["api.ingress.consul", "alt.ingress.consul"] if source == INGRESS else [])),
            "x-role": self.maybe(0.65, "admin", "admin", "guest", "guest", "Admin", "", "dev, admin"),
            "x-mark": self.maybe(0.3, "own"),
            "x-status": self.maybe(0.15, "409", "500", "503"),
            # A client must not speak for a proxy.
            "x-payload": self.maybe(0.1 if source == SIDECAR else 0, "claimed"),
            "x-envoy-retry-on": self.maybe(0 if source == SIDECAR else 0.1, "5xx"),
        }
        query = [self.maybe(0.35, "q=1", "q=22", "q=", "q=x")]
        if token := self.maybe(0.7 if self.tokens else 0, "$ADMIN", self.one(*TOKENS), self.one(*TOKENS)):
            lines = [{"authorization": f"Bearer {token}"}] * 4 + [{"x-token": token}, {"cookie": f"token={token}"}]
            if line := self.maybe(0.85, *lines):
                headers |= line
            else:
                query.insert(0, f"access_token={token}")
        path = self.maybe(0.2, *ODD_PATHS) or self.one(*PATHS)
        if self.other_dice.random() < 0.15:
            path = self.other_dice.choice(EVASIVE_PATHS)
        return Call(source, port, self.one(*METHODS), path, tuple(pruned(query)), tuple(pruned(headers).items()))

    def calls(self, entries: Entries, count: int) -> list[Call]:
        """Half of them are chosen because they reach a service. Stopped ones come first: they matter most."""

        @functools.cache
        def arrives(call: Call) -> bool:
            return any(one.arrivals for one in model.possible(entries, call))

        drawn = [self.call() for _ in range(count * 3)]
        chosen = itertools.islice(filter(arrives, drawn[count // 2 :]), count // 2)
        return sorted([*dict.fromkeys([*drawn[: count // 2], *chosen, *drawn])][:count], key=arrives)
