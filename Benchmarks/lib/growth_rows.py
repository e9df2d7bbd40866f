"""The requests that Benchmarks/growth measures, and the state that they need.

Each area fills a server with `n` rows of each of its kinds, and then names its requests. A request is sent up to
TRIES times. `k` is the number of the try, so that each try does the same work on rows of its own.
"""

import dataclasses
import enum
import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from jwt_login import signed
from one_server import Server

TRIES = 5
Body = dict[str, Any]


class Sense(enum.Enum):
    """What `n` means for a request."""

    SAME = "state"  # the job is the same, only the state around it grows
    JOB = "job"  # the request, or the number of rows that it must read or change, grows
    LIST = "list"  # the answer grows


SAME, JOB, LIST = Sense.SAME, Sense.JOB, Sense.LIST


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    sense: Sense
    #: Method and path, or the type and name of a DNS question. `{k}` is the number of the try, and `{id}` the
    #: element of `ids` with this number.
    line: str
    body: Callable[[int], object] = lambda _: None
    ids: tuple[str, ...] = ("",) * TRIES
    #: The secrets for the tries, if the usual token is not the right one.
    tokens: tuple[str, ...] = ()
    #: True if other rows need what this one writes. Then it takes part in each try.
    prepares: bool = False


def put(server: Server, path: str, body: object = None, method: str = "PUT") -> Any:
    return json.loads(server.ask(method, "/v1" + path, body) or "null")


def make(server: Server, path: str, bodies: Iterable[Body], field: str = "ID", method: str = "PUT") -> tuple[str, ...]:
    return tuple(put(server, path, body, method)[field] for body in bodies)


def transact(server: Server, operations: list[Body]) -> None:
    for start in range(0, len(operations), 64):
        put(server, "/txn", operations[start : start + 64])


def named(prefix: str, count: int, **fields: object) -> list[Body]:
    return [{"Name": f"{prefix}{i}", **fields} for i in range(count)]


def key(name: str, verb: str = "set", **fields: object) -> Body:
    return {"KV": {"Verb": verb, "Key": name, "Value": "dg==", **fields}}


def node(name: str) -> Body:
    return {"Node": {"Verb": "set", "Node": {"Node": name, "Address": "10.0.0.1"}}}


def instance(on: str, name: str, own: str, status: str = "passing", **fields: object) -> list[Body]:
    """A service with one check."""
    check = {"Node": on, "CheckID": f"check-{own}", "ServiceID": own, "Status": status}
    service = {"ID": own, "Service": name, "Tags": [own], "Port": 80, **fields}
    return [{"Service": {"Verb": "set", "Node": on, "Service": service}}, {"Check": {"Verb": "set", "Check": check}}]


def sidecar(on: str, of: str, own: str, calls: str) -> list[Body]:
    upstreams = [{"DestinationName": calls, "LocalBindPort": 1000}]
    proxy = {"DestinationServiceName": of, "DestinationServiceID": own, "Upstreams": upstreams}
    return instance(on, f"{of}-proxy", f"{own}-proxy", Kind="connect-proxy", Proxy=proxy)


def flat(lists: Iterable[list[Body]]) -> list[Body]:
    return [item for items in lists for item in items]


def keys(server: Server, n: int) -> Iterator[Row]:
    folders = ["all", "few", *(f"tree{k}" for k in range(TRIES))]
    transact(server, [key(f"{folder}/{i}/k") for folder in folders for i in range(10 if folder == "few" else n)])
    transact(server, [node("locks"), node("few-locks")])
    session = {"Node": "locks", "NodeChecks": [], "Checks": [], "TTL": "24h"}
    sessions = make(server, "/session/create", [session] * n)
    put(server, "/session/create", session | {"Node": "few-locks"})
    holders = make(server, "/session/create", [session] * TRIES)
    transact(server, [key(f"held/{own}/{i}", "lock", Session=own) for own in holders for i in range(n)])
    yield Row("put", SAME, "PUT /v1/kv/all/new{k}", lambda _: "v")
    yield Row("get", SAME, "GET /v1/kv/all/5/k")
    yield Row("lock", SAME, "PUT /v1/kv/all/lock{k}?acquire={id}", ids=sessions)
    yield Row("delete", SAME, "DELETE /v1/kv/all/{k}/k")
    yield Row("delete a tree", JOB, "DELETE /v1/kv/tree{k}/?recurse")
    yield Row("put a long value", JOB, "PUT /v1/kv/long{k}", lambda _: "v" * 100 * n)
    yield Row("list a few", SAME, "GET /v1/kv/few/?recurse")
    yield Row("list", LIST, "GET /v1/kv/all/?recurse")
    yield Row("list folders", LIST, "GET /v1/kv/all/?keys&separator=/")
    yield Row("a page of a folder", SAME, "GET /v1/internal/ui/keys/all/?limit=20")
    yield Row("transaction", SAME, "PUT /v1/txn", lambda k: [key(f"all/txn{k}"), key("all/5/k", "get")])
    yield Row("long transaction", JOB, "PUT /v1/txn", lambda k: [key(f"txn{k}/{i}") for i in range(n // 16)])
    yield Row("create a session", SAME, "PUT /v1/session/create", lambda _: session)
    yield Row("renew a session", SAME, "PUT /v1/session/renew/{id}", ids=sessions)
    yield Row("one session", SAME, "GET /v1/session/info/{id}", ids=sessions)
    yield Row("sessions of a node", SAME, "GET /v1/session/node/few-locks")
    yield Row("sessions", LIST, "GET /v1/session/list")
    yield Row("destroy a session", SAME, "PUT /v1/session/destroy/{id}", ids=sessions)
    yield Row("destroy a session with many keys", JOB, "PUT /v1/session/destroy/{id}", ids=holders)
    # The newest rows may be summaries, which the token can't see. The server would then read further pages.
    yield Row("journal", SAME, "GET /v1/operator/journal?limit=10&before=50")
    yield Row("fire an event", SAME, "PUT /v1/event/fire/deploy{k}")


def catalog(server: Server, n: int) -> Iterator[Row]:
    """`many` has an instance on each node. The node `crowd` has many services, with sidecars and a failing check."""
    crowds = ["crowd", *(f"gone{k}" for k in range(TRIES))]
    transact(server, [node(name) for name in crowds + [f"n{i}" for i in range(n)]])
    transact(server, flat(instance(f"n{i}", "many", "many") + instance(f"n{i}", f"s{i}", "own") for i in range(n)))
    transact(server, flat(instance(on, f"c{i}", f"c{i}") for on in crowds for i in range(n)))
    transact(server, flat(sidecar("crowd", f"c{i}", f"c{i}", "few") for i in range(n)))
    transact(server, flat(instance("crowd", "dense", f"dense{i}") for i in range(n)))
    transact(server, flat(instance(on, "few", "few", "warning") for on in ["crowd", "n0", "n1"]))
    place = {"Vec": [0.001] * 8, "Error": 1.5, "Adjustment": 0, "Height": 0.001}
    for i in range(n):
        put(server, "/coordinate/update", {"Node": f"n{i}", "Coord": place})
    queries = make(server, "/query", named("q", n, Service={"Service": "few"}), method="POST")
    put(server, "/query", {"Name": "many", "Service": {"Service": "many"}}, "POST")

    def register(on: str, **fields: object) -> Body:
        return {"Node": on, "Address": "10.0.0.1", **fields}

    def checks(count: int, k: int, service: str = "") -> list[Body]:
        return named(f"{service}-{k}-", count, Status="passing", ServiceID=service)

    def service(own: str, k: int, count: int, on: str = "crowd") -> Body:
        name = f"{own}{k}"
        return register(on, Service={"ID": name, "Service": name}, Checks=checks(count, k, name))

    def large(k: int) -> Body:
        texts = {f"k{i}": "v" for i in range(n)}
        addresses = {name: {"Address": "10.0.0.2", "Port": 1} for name in texts}
        fields = {"Service": f"large{k}", "Tags": list(texts), "Meta": texts, "TaggedAddresses": addresses}
        return register(f"large{k}", NodeMeta=texts, Service=fields)

    def caller(k: int) -> Body:
        upstreams = [{"DestinationName": f"u{i}", "LocalBindPort": 1000 + i} for i in range(n)]
        proxy = {"DestinationServiceName": "caller", "Upstreams": upstreams}
        return register(f"caller{k}", Service={"Service": "caller", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy})

    def mixed(k: int) -> list[Body]:
        return [*instance("crowd", "txn", f"txn{k}"), {"Check": {"Verb": "get", "Check": fail(50)}}]

    def retag(k: int) -> Body:
        return register("crowd", Service={"Service": "c9", "Tags": [f"{k}"]})

    def fail(k: int) -> Body:
        return {"Node": "crowd", "CheckID": f"check-c{10 + k}", "ServiceID": f"c{10 + k}", "Status": "critical"}

    for name, sense, path in [
        ("nodes", LIST, "catalog/nodes"),
        ("nodes by distance", LIST, "catalog/nodes?near=n0"),
        ("services", LIST, "catalog/services"),
        ("instances", LIST, "catalog/service/many"),
        ("a few instances", SAME, "catalog/service/few"),
        ("services of a crowded node", LIST, "catalog/node/crowd"),
        ("services of a node", SAME, "catalog/node-services/n5"),
        ("proxies of a service", SAME, "catalog/connect/c5"),
        ("health", LIST, "health/service/many"),
        ("health on a crowded node", LIST, "health/service/dense?filter=Service.Port==80"),
        ("health of a few", SAME, "health/service/few"),
        ("health of proxies", SAME, "health/connect/c5"),
        ("checks of a service", LIST, "health/checks/dense"),
        ("checks of a node", LIST, "health/node/crowd"),
        ("all checks", LIST, "health/state/any"),
        ("checks that warn", SAME, "health/state/warning"),
        ("health of nodes", LIST, "health/nodes"),
        ("overview", LIST, "health/overview"),
        ("page of nodes", LIST, "internal/ui/nodes"),
        ("page of a node", LIST, "internal/ui/node/crowd"),
        ("page of services", LIST, "internal/ui/services?filter=Service.Port==80"),
        ("topology", LIST, "internal/ui/service-topology/few"),
        ("routing", SAME, "internal/ui/routing/few"),
        ("usage", JOB, "operator/usage"),
        ("coordinates", LIST, "coordinate/nodes"),
        ("one coordinate", SAME, "coordinate/node/n5"),
        ("queries", LIST, "query"),
        ("execute a query", SAME, "query/q5/execute"),
        ("execute a large query", LIST, "query/many/execute"),
        ("explain a query", SAME, "query/q5/explain"),
        ("backup", JOB, "snapshot"),
    ]:
        yield Row(name, sense, f"GET /v1/{path}")
    add, remove = "PUT /v1/catalog/register", "PUT /v1/catalog/deregister"
    yield Row("register a node", SAME, add, lambda k: service("new", k, 1, f"new{k}"))
    yield Row("register on a crowded node", SAME, add, lambda k: service("new", k, 1))
    yield Row("register with a TTL", SAME, add, lambda k: service("ttl", k, 1) | {"TTL": "1h"})
    yield Row("change tags on a crowded node", SAME, add, retag)
    yield Row("fail a check on a crowded node", SAME, add, lambda k: register("crowd", Check=fail(k)))
    yield Row("transaction on a crowded node", SAME, "PUT /v1/txn", mixed)
    yield Row("register many checks", JOB, add, lambda k: service("checked", k, n))
    yield Row("register many checks of a node", JOB, add, lambda k: register(f"gone{k}", Checks=checks(n, k)))
    yield Row("register many tags and meta", JOB, add, large)
    yield Row("register many upstreams", JOB, add, caller)
    tags = "&".join(f"tag=k{i}" for i in range(n))
    yield Row("look for many tags", JOB, "GET /v1/catalog/service/large0?" + tags)
    yield Row("deregister a check", SAME, remove, lambda k: {"Node": "crowd", "CheckID": f"check-c{20 + k}"})
    yield Row("deregister a service", SAME, remove, lambda k: {"Node": "crowd", "ServiceID": f"c{30 + k}"})
    yield Row("remove for good", SAME, "PUT /v1/catalog/remove", lambda k: {"Node": "crowd", "ServiceID": f"c{40 + k}"})
    yield Row("deregister a node", SAME, remove, lambda k: {"Node": f"n{10 + k}"})
    yield Row("deregister a crowded node", JOB, remove, lambda k: {"Node": f"gone{k}"})
    moved = place | {"Height": 0.002}
    yield Row("move a node", SAME, "PUT /v1/coordinate/update", lambda k: {"Node": f"n{k}", "Coord": moved})
    query = {"Service": {"Service": "many"}}
    yield Row("create a query", SAME, "POST /v1/query", lambda k: query | {"Name": f"new{k}"})
    yield Row("one query", SAME, "GET /v1/query/{id}", ids=queries)
    yield Row("change a query", SAME, "PUT /v1/query/{id}", lambda k: query | {"Name": f"q{k}"}, queries)
    yield Row("delete a query", SAME, "DELETE /v1/query/{id}", ids=queries)


def dns(server: Server, n: int) -> Iterator[Row]:
    """The server keeps its answers, so each try asks for another name."""
    places = [{"Node": f"d{i}", "Address": f"10.1.{i // 250}.{i % 250}"} for i in range(n)]
    transact(server, [{"Node": {"Verb": "set", "Node": place}} for place in places])
    transact(server, flat(instance(f"d{i}", f"d{i}", "own", Address=f"10.2.{i // 250}.{i % 250}") for i in range(n)))
    tags = [f"t{k}" for k in range(TRIES)]
    transact(server, flat(instance(f"d{i}", "all", "all", Tags=tags) for i in range(n)))
    transact(server, flat(sidecar(f"d{k}", f"d{k}", "own", "all") for k in range(TRIES)))
    make(server, "/query", named("d", TRIES, Service={"Service": "d9"}), method="POST")
    yield Row("a node", SAME, "A d{k}.node.consul")
    yield Row("a service", SAME, "SRV d{k}.service.consul")
    yield Row("a service with many instances", JOB, "SRV t{k}.all.service.consul")
    yield Row("proxies of a service", SAME, "SRV d{k}.connect.consul")
    yield Row("a virtual address", SAME, "A d{k}.virtual.consul")
    yield Row("a query", SAME, "A d{k}.query.consul")
    yield Row("the address of a node", SAME, "PTR 9{k}.0.1.10.in-addr.arpa")
    yield Row("the address of a service", SAME, "PTR 9{k}.0.2.10.in-addr.arpa")


def mesh(server: Server, n: int) -> Iterator[Row]:
    def entry(kind: str, name: str, **fields: object) -> Body:
        return {"Kind": kind, "Name": name, **fields}

    def intentions(name: str, count: int, prefix: str = "from") -> Body:
        return entry("service-intentions", name, Sources=named(prefix, count, Action="allow"))

    def router(name: str, services: Iterable[str]) -> Body:
        routes = [{"Match": {"HTTP": {"PathPrefix": f"/{to}"}}, "Destination": {"Service": to}} for to in services]
        return entry("service-router", name, Routes=routes)

    def ingress(name: str, services: list[Body]) -> Body:
        return entry("ingress-gateway", name, Listeners=[{"Port": 80, "Protocol": "http", "Services": services}])

    def route(kind: str, i: int, listener: str) -> Body:
        to = {"Services": [{"Name": f"m{i}"}]}
        parents = [{"Kind": "api-gateway", "Name": "api", "SectionName": listener}]
        return entry(kind, f"r{i}", Parents=parents, **({"Rules": [to]} if kind == "http-route" else to))

    def defaults(k: int) -> Body:
        return entry("proxy-defaults", "global", Config={"protocol": "http"}, Meta={"try": f"{k}"})

    ports = [{"Name": f"l{i}", "Port": 1000 + i, "Protocol": "tcp"} for i in range(n // 4)]
    entries = [
        defaults(-1),
        entry("api-gateway", "api", Listeners=[*ports, {"Name": "web", "Port": 80, "Protocol": "http"}]),
        ingress("wide", named("m", n)),
        intentions("popular", n),
    ]
    for i in range(n):
        entries += [
            entry("service-defaults", f"m{i}", Protocol="http"),
            entry("service-resolver", f"m{i}", ConnectTimeout="5s"),
            router(f"router{i}", [f"routed{i}", "shared"]),
            intentions(f"m{i}", 2, f"m{i}-from"),
        ]
    for i in range(n // 4):
        entries += [
            ingress(f"in{i}", [{"Name": f"behind{i}"}]),
            entry("terminating-gateway", f"out{i}", Services=[{"Name": f"outside{i}"}]),
            route("tcp-route", i, f"l{i}"),
            route("http-route", i, "web"),
        ]
    provider = {"JSONWebKeySet": {"Remote": {"URI": "https://keys.invalid/"}}, "Issuer": "issuer"}
    for one in entries + [entry("jwt-provider", f"p{k}", **provider) for k in range(TRIES)]:
        put(server, "/config", one)
    transact(server, [node("mesh"), *flat(instance("mesh", f"m{i}", f"m{i}") for i in range(n))])

    def legacy(name: str, k: int, action: str = "allow") -> Body:
        return {"SourceName": "old", "DestinationName": f"{name}{k}", "Action": action}

    ids = make(server, "/connect/intentions", [legacy("old", k) for k in range(TRIES)], method="POST")
    for name, sense, path in [
        ("one entry", SAME, "config/service-defaults/m5"),
        ("entries of a kind", LIST, "config/service-router"),
        ("tcp-routes", LIST, "config/tcp-route"),
        ("http-routes", LIST, "config/http-route"),
        ("api-gateway", LIST, "config/api-gateway/api"),
        ("chain", SAME, "discovery-chain/router5"),
        ("intentions", LIST, "connect/intentions"),
        ("intentions from a source", SAME, "connect/intentions/match?by=source&name=m5-from0"),
        ("intentions to a destination", LIST, "connect/intentions/match?by=destination&name=popular"),
        ("one intention", SAME, "connect/intentions/exact?source=m5-from0&destination=m5"),
        ("check an intention", SAME, "connect/intentions/check?source=m5-from0&destination=m5"),
        ("outdated proxies", SAME, "connect/outdated-proxies?destination=m5"),
        ("services of a gateway", SAME, "catalog/gateway-services/in5"),
        ("services of a wide gateway", LIST, "catalog/gateway-services/wide"),
        ("page of a gateway", SAME, "internal/ui/gateway-services-nodes/in5"),
        ("page of a wide gateway", LIST, "internal/ui/gateway-services-nodes/wide"),
        ("ingress to a service", SAME, "health/ingress/behind5"),
        ("way out to a service", SAME, "health/connect/outside5"),
    ]:
        yield Row(name, sense, f"GET /v1/{path}")
    write = "PUT /v1/config"
    splits = [{"Weight": 50, "Service": "m1"}, {"Weight": 50, "Service": "m2"}]
    yield Row("write defaults", SAME, write, lambda k: entry("service-defaults", f"routed{k}", Protocol="http"))
    yield Row("write a resolver", SAME, write, lambda k: entry("service-resolver", f"routed{k}"), prepares=True)
    yield Row("write a router", SAME, write, lambda k: router(f"new{k}", ["m1"]))
    yield Row("write a splitter", SAME, write, lambda k: entry("service-splitter", f"split{k}", Splits=splits))
    yield Row("write an ingress", SAME, write, lambda k: ingress(f"new{k}", [{"Name": "m1"}]))
    yield Row("write a route", SAME, write, lambda k: route("http-route", n + k, "web"))
    yield Row("write intentions", SAME, write, lambda k: intentions(f"new{k}", 2))
    yield Row("write many intentions", JOB, write, lambda k: intentions(f"large{k}", n), prepares=True)
    yield Row("change many intentions", JOB, write, lambda k: intentions(f"large{k}", n, "other"))
    yield Row("write many routes", JOB, write, lambda k: router(f"large{k}", [f"far{i}" for i in range(n)]))
    yield Row("write a wide ingress", JOB, write, lambda k: ingress(f"large{k}", named("far", n)))
    subsets = {f"v{i}": {"Filter": f"Service.Port == {i}"} for i in range(n)}
    yield Row("write many subsets", JOB, write, lambda k: entry("service-resolver", f"large{k}", Subsets=subsets))
    resolver = entry("service-resolver", "shared")
    yield Row("write what all routers name", JOB, write, lambda k: resolver | {"ConnectTimeout": f"{k + 1}s"})
    yield Row("write the defaults of all", JOB, write, defaults)
    yield Row("delete a resolver", SAME, "DELETE /v1/config/service-resolver/routed{k}")
    yield Row("delete a provider", SAME, "DELETE /v1/config/jwt-provider/p{k}")
    exact = "/v1/connect/intentions/exact?source=new{k}&destination="
    yield Row("put an intention", SAME, f"PUT {exact}m7", lambda _: {"Action": "deny"}, prepares=True)
    yield Row("put one among many sources", JOB, f"PUT {exact}popular", lambda _: {"Action": "deny"})
    yield Row("delete an intention", SAME, f"DELETE {exact}m7")
    yield Row("create by id", SAME, "POST /v1/connect/intentions", lambda k: legacy("legacy", k))
    yield Row("read by id", SAME, "GET /v1/connect/intentions/{id}", ids=ids)
    yield Row("change by id", SAME, "PUT /v1/connect/intentions/{id}", lambda k: legacy("old", k, "deny"), ids)
    yield Row("delete by id", SAME, "DELETE /v1/connect/intentions/{id}", ids=ids)


def access(server: Server, n: int) -> Iterator[Row]:
    def policy(name: str, rules: int = 1) -> Body:
        return {"Name": name, "Rules": "".join(f'key "{name}/{i}" {{ policy = "read" }}\n' for i in range(rules))}

    def method(name: str, text: str = "") -> Body:
        return {"Name": name, "Type": "jwt", "Description": text, "Config": {"JWTValidationPubKeys": [public]}}

    def rule(of: str, name: str) -> Body:
        return {"AuthMethod": of, "BindType": "service", "BindName": name}

    def grants(count: int) -> Body:
        services = [{"ServiceName": f"s{i}"} for i in range(count)]
        nodes = [{"NodeName": f"n{i}", "Datacenter": "dc1"} for i in range(count)]
        return {"Policies": named("p", count), "ServiceIdentities": services, "NodeIdentities": nodes}

    public, jwt = signed(server.folder)
    policies = make(server, "/acl/policy", [policy(f"p{i}") for i in range(n + TRIES)])[n:]
    roles = make(server, "/acl/role", named("r", n + TRIES, **grants(1)))[n:]
    tokens = make(server, "/acl/token", [grants(1)] * n, "AccessorID")
    wide = make(server, "/acl/token", [grants(n)] * TRIES, "SecretID")
    make(server, "/acl/auth-method", [method(f"a{i}") for i in range(n // 4)], "Name")
    rules = make(server, "/acl/binding-rule", [rule("a9", f"s{i}") for i in range(n)])
    put(server, "/acl/binding-rule", rule("a8", "web"))
    login = {"AuthMethod": "a8", "BearerToken": jwt}
    logins = make(server, "/acl/login", [login] * TRIES, "SecretID", "POST")
    yield Row("first use of a wide token", JOB, "GET /v1/acl/token/self", tokens=wide)
    yield Row("create a long policy", JOB, "PUT /v1/acl/policy", lambda k: policy(f"long{k}", n))
    yield Row("create a wide role", JOB, "PUT /v1/acl/role", lambda k: grants(n) | {"Name": f"wide{k}"})
    yield Row("create a wide token", JOB, "PUT /v1/acl/token", lambda _: grants(n) | {"Roles": named("r", n)})
    yield Row("clone a token", SAME, "PUT /v1/acl/token/{id}/clone", ids=tokens)
    yield Row("policy by name", SAME, "GET /v1/acl/policy/name/p5")
    yield Row("role by name", SAME, "GET /v1/acl/role/name/r5")
    yield Row("unused tokens", JOB, "GET /v1/internal/acl/unused")
    yield Row("login", SAME, "POST /v1/acl/login", lambda _: login, tokens=("",) * TRIES)
    yield Row("logout", SAME, "POST /v1/acl/logout", tokens=logins)
    methods = tuple(f"a{k}" for k in range(TRIES))
    kinds: list[tuple[str, str, tuple[str, ...], Callable[[str], Body]]] = [
        ("token", "tokens", tokens, lambda name: grants(1) | {"Description": name}),
        ("role", "roles", roles, lambda name: grants(1) | {"Name": name}),
        ("policy", "policies", policies, policy),
        ("binding-rule", "binding-rules", rules, lambda name: rule("a9", name)),
        ("auth-method", "auth-methods", methods, lambda name: method(name, "new")),
    ]
    for kind, plural, ids, body in kinds:

        def create(k: int, body: Callable[[str], Body] = body) -> Body:
            return body(f"new{k}")

        def change(k: int, body: Callable[[str], Body] = body) -> Body:
            return body(f"a{k}")

        yield Row(plural, LIST, f"GET /v1/acl/{plural}")
        yield Row(f"create a {kind}", SAME, f"PUT /v1/acl/{kind}", create)
        yield Row(f"one {kind}", SAME, f"GET /v1/acl/{kind}/{{id}}", ids=ids)
        yield Row(f"change a {kind}", SAME, f"PUT /v1/acl/{kind}/{{id}}", change, ids)
        yield Row(f"delete a {kind}", SAME, f"DELETE /v1/acl/{kind}/{{id}}", ids=ids)


def agent(server: Server, n: int) -> Iterator[Row]:
    """A third of the services are sidecars, each with an alias check. No check sends anything."""

    def service(own: str, count: int = 1, name: str = "local") -> Body:
        checks = [{"CheckID": f"{own}-{i}", "TTL": "24h", "Status": "passing"} for i in range(count)]
        return {"ID": own, "Name": name, "Port": 80, "Checks": checks}

    def meshed(own: str, port: int) -> Body:
        proxy = {"Port": port, "Checks": [{"Name": "alias", "AliasService": own}]}
        return service(own) | {"Connect": {"SidecarService": proxy}}

    for i in range(n // 2):
        put(server, "/agent/service/register", meshed(f"l{i}", 30000 + i))
        put(server, "/agent/service/register", service(f"h{i}", name="healthy"))
    put(server, "/agent/service/register", service("alone", name="alone"))
    yield Row("services", LIST, "GET /v1/agent/services")
    yield Row("checks", LIST, "GET /v1/agent/checks")
    yield Row("proxies", LIST, "GET /v1/agent/connect/proxies?refused")
    yield Row("one service", SAME, "GET /v1/agent/service/l5")
    yield Row("health by id", SAME, "GET /v1/agent/health/service/id/l5")
    yield Row("health by name", SAME, "GET /v1/agent/health/service/name/alone")
    yield Row("health of many by name", LIST, "GET /v1/agent/health/service/name/healthy")
    add = "PUT /v1/agent/service/register"
    yield Row("register", SAME, add, lambda k: service(f"new{k}"))
    yield Row("register with a sidecar", SAME, add, lambda k: meshed(f"meshed{k}", 0))
    check = {"TTL": "24h", "ServiceID": "l7"}
    yield Row("register a check", SAME, "PUT /v1/agent/check/register", lambda k: check | {"Name": f"new{k}"})
    yield Row("report the same status", SAME, "PUT /v1/agent/check/pass/l6-0?note={k}")
    yield Row("report a warning", SAME, "PUT /v1/agent/check/warn/l1{k}-0")
    yield Row("report a failure", SAME, "PUT /v1/agent/check/fail/l1{k}-0", prepares=True)
    yield Row("report a recovery", SAME, "PUT /v1/agent/check/update/l1{k}-0", lambda _: {"Status": "passing"})
    yield Row("maintain a service", SAME, "PUT /v1/agent/service/maintenance/l2{k}?enable=true")
    yield Row("deregister a check", SAME, "PUT /v1/agent/check/deregister/l3{k}-0")
    yield Row("deregister", SAME, "PUT /v1/agent/service/deregister/l4{k}")
    yield Row("register many checks", JOB, add, lambda k: service(f"large{k}", n), prepares=True)
    yield Row("deregister many checks", JOB, "PUT /v1/agent/service/deregister/large{k}")
    yield Row("maintain the node", JOB, "PUT /v1/agent/maintenance?enable=true", prepares=True)
    yield Row("end the node's maintenance", JOB, "PUT /v1/agent/maintenance?enable=false", prepares=True)


Area = Callable[[Server, int], Iterator[Row]]
AREAS: list[Area] = [keys, catalog, dns, mesh, access, agent]

#: The routes without a row, as regular expressions, and why they have none.
WITHOUT_ROW = {
    r"GET /(ui/\*)?|\S+ /v1/(status|operator/(autopilot|backups|cluster-key|keyring|raft|servers)).*"
    r"|GET /v1/\w+/datacenters"
    r"|\S+ /v1/agent/(force-leave|host|join|leave|members|metrics|monitor|ready|reload|self|token|top|version).*"
    r"|GET /v1/internal/(debug/.*|server|acl/agent|ui/metrics-proxy/\*)": "about processes, not about rows",
    r"\S+ /v1/(agent/connect/(ca/.*|xds)|connect/ca/.*|internal/connect/.*|internal/ui/certificates/\*)"
    r"|\S+ /v1/acl/(bootstrap|replication|templated-polic.*)|GET /v1/internal/acl/(caller|index)": "of a fixed size",
    r"\S+ /v1/(operator|internal)/migration.*": "need a Consul",
    r"\S+ /v1/(peering.*|(ex|im)ported-services)": "need a peer",
    r"\S+ /v1/operator/(datacenter/|join-token|shut-out).*": "rare, and read a bounded table",
    r"GET /v1/(event/list|internal/events)|\S+ /v1/internal/(traffic|removals|acl/(uses|dry-run))"
    r"|\S+ /v1/(internal|connect|agent/connect)/calls.*": "bounded tables",
    r"\S+ /v1/(agent/connect/(authorize|rules/\*)|acl/oidc/.*|internal/acl/(authorize|explain|outdated))"
    r"|GET /v1/internal/ui/(login|oidc-auth)-methods|POST /v1/discovery-chain/\*": "the same queries as other rows",
    r"\S+ /v1/(operator|internal)/doctor": "measures servers and links for a fixed time",
    r"(PUT|POST) /v1/snapshot.*": "needs the whole state; Benchmarks/discovery measures large states",
}
