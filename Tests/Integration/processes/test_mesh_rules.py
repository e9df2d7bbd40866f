# takes: 65 s
# needs: envoy
"""Intentions with permissions in a real Envoy. Several services send requests to its port exactly as they are written.

Environment: POLICIES is how many random intentions are tried (150), TEST_SEED where their randomness begins.
"""

import collections
import contextlib
import json
import os
import random
import urllib.parse

import pytest
from harness import Connection, eventually, request
from harness.waiting import SEED

CALLERS = ["cron", "shop", "web"]
PATHS = ["/", "/v1", "/v1/", "/v1/admin", "/v2/x.json", "/a b"]
EXPRESSIONS = ["/v[12](/.*)?", ".*\\.json", "/v1/(admin|users)/?.*", "/|/v1"]
PIECES = [
    "/v1",
    "/v2",
    "/admin",
    "/users",
    "/x.json",
    "/",
    "//",
    "/.",
    "/..",
    "/%2e%2e",
    "/..;",
    "/.;a=b",
    "/%2E.;",
    "%2Fadmin",
    "%5c",
    "/%61dmin",
    "/a%20b",
    ";x",
    "/V1",
    "\\admin",
    "%",
    "%zz",
    "/%2561dmin",
    "%252Fadmin",
    "/%252e%252e",
    "%3Bx",
    "%3Fx",
]
VALUES = ["", "admin", "Admin", "administrator", "user", "1,2", "user, admin", '"admin"', ",admin ", "user;admin"]
# Spellings of /v1/admin, and lines of a header, that say `admin` to somebody.
PATHS_OF_ADMINS = [
    "/v1/admin",
    "/v1;x/admin",
    "/v1;a=b/admin;c",
    "/v1%3Bx/admin",
    "/V1/Admin/",
    "/v1//admin",
    "/v1%2Fadmin",
    "/v1%252Fadmin",
    "/v1/%61dmin",
    "/v1/%2561dmin",
    "/v1\\admin",
    "/v1/x/..;/admin",
    "/v1/x/%2e%2e;y/admin",
    "/v1/x/%252e%252e/admin",
    "/v1/admin%3Fx",
]
LINES_OF_ADMINS = [
    ["admin"],
    ["user,admin"],
    ["user", "admin"],
    ["admin", "user"],
    ['"admin" , user'],
    [",,admin"],
    ["\xff, admin"],
]
dice = random.Random(SEED)


def permission():
    match = {}
    kind = dice.choice(["", "PathExact", "PathPrefix", "PathRegex"])
    if kind:
        match[kind] = dice.choice(EXPRESSIONS if kind == "PathRegex" else PATHS[:5])
    if dice.random() < 0.4:
        match["Methods"] = dice.sample(["GET", "PUT", "POST", "DELETE"], dice.randint(1, 2))
    if dice.random() < 0.5 or not match:
        header = {"Name": dice.choice(["x-role", "X-Team", "host"])}
        test = dice.choice(["Present", "Exact", "Prefix", "Suffix", "Contains", "Regex"])
        header[test] = True if test == "Present" else dice.choice(["admin", "adm", "min", "user", "api"])
        if dice.random() < 0.4:
            header["Invert"] = True
        if dice.random() < 0.3 and test not in ("Present", "Regex"):
            header["IgnoreCase"] = True
        match["Header"] = [header]
    return {"Action": dice.choice(["allow", "deny"]), "HTTP": match}


def source(name):
    if dice.random() < 0.25:
        return {"Name": name, "Action": dice.choice(["allow", "deny"])}
    return {"Name": name, "Permissions": [permission() for _ in range(dice.randint(1, 4))]}


def a_request():
    path = "".join(dice.choices(PIECES, k=dice.randint(1, 4))) + dice.choice(["", "", "?a=/v1/admin", "?"])
    headers = [(name, dice.choice(VALUES)) for name in ("x-role", "X-Team", "x_role", "x-role") if dice.random() < 0.4]
    return dice.choice(["GET", "GET", "PUT", "POST"]), path if path.startswith("/") else "/" + path, headers


@pytest.fixture
def api(cluster, mesh):
    mesh.use_http()
    return mesh.service("api", cluster.agent(2))


@pytest.fixture
def clients(mesh):
    """TLS with the certificate of each caller."""
    return {name: mesh.client(mesh.identity(mesh.register(name))) for name in [*CALLERS, "canary"]}


def send(connection, path, headers=(), method="GET"):
    """Returns the status."""
    answer = connection.ask(path, method, b"", headers=[("host", "api"), *headers])
    assert answer.status, answer
    return answer.status


def is_allowed(agent, token, caller, path, headers, method):
    query = [("source", caller), ("destination", "api"), ("method", method), ("path", path), ("header", "host:api")]
    query += [("header", f"{name}:{value}") for name, value in headers]
    url = "/v1/connect/intentions/check?" + urllib.parse.urlencode(query)
    answer = agent.ask(url, headers={"X-Consul-Token": token.secret})
    assert answer.ok, answer
    return answer.json()["Allowed"]


def test_what_is_denied_is_denied_however_it_is_written(mesh, api, clients):
    permissions = [
        {"Action": "deny", "HTTP": {"PathExact": "/v1/admin"}},
        {"Action": "deny", "HTTP": {"Header": [{"Name": "x-role", "Exact": "admin"}]}},
        {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
    ]
    mesh.write({"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "web", "Permissions": permissions}]})
    eventually(lambda: request(api.sidecar_url, tls=clients["web"]), lambda answer: answer.ok)
    with Connection(api.sidecar_url, clients["web"]) as web:
        for path in PATHS_OF_ADMINS:
            assert send(web, path) == 403, path
        for lines in LINES_OF_ADMINS:
            for name in ("x-role", "X_Role"):
                assert send(web, "/", [(name, line) for line in lines]) == 403, (name, lines)
        for path, role in [
            ("/v1/user;admin", "user"),
            ("/v1/administrator", "administrator"),
            ("/v2/admin", "user, guest"),
        ]:
            assert send(web, path, [("x-role", role)]) == 200, (path, role)


def test_envoy_and_intention_check_decide_alike_on_random_intentions_and_requests(mesh, api, clients):
    print(f"TEST_SEED={SEED}", flush=True)
    counts = collections.Counter()
    with contextlib.ExitStack() as stack:
        agent = stack.enter_context(Connection(api.node.url, api.node.tls))
        # These stay open, so each new entry must also apply to old connections.
        connections = {name: stack.enter_context(Connection(api.sidecar_url, clients[name])) for name in CALLERS}
        for number in range(int(os.environ.get("POLICIES", "150"))):
            sources = [source(name) for name in [*dice.sample(CALLERS, dice.randint(1, 3)), *dice.choice([[], ["*"]])]]
            # The last source says that the sidecar has all of this entry.
            sources.append(
                {"Name": "canary", "Permissions": [{"Action": "allow", "HTTP": {"PathExact": f"/{number}"}}]}
            )
            mesh.write({"Kind": "service-intentions", "Name": "api", "Sources": sources})
            mark = f"{api.sidecar_url}/{number}"
            eventually(lambda mark=mark: request(mark, tls=clients["canary"]), lambda answer: answer.ok, pause=0.005)
            for _ in range(20):
                caller, (method, path, headers) = dice.choice(CALLERS), a_request()
                status = send(connections[caller], path, headers, method)
                allowed = is_allowed(agent, api.token, caller, path, headers, method)
                assert (status == 200) == allowed, f"{caller}: {method} {path} {headers} under {json.dumps(sources)}"
                counts[allowed] += 1
    assert min(counts[True], counts[False]) >= 50, "one result hardly ever came about, so this proves nothing"
