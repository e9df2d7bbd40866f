# takes: 30 s
"""Each row of docs/reference/limits.md is tried. The answer must be its refusal, and cost little memory and time."""

import base64
import contextlib
import os
import pathlib
import re
import socket

import pytest
from harness import Cluster, Node, Setting
from harness.nodes import Token
from harness.processes import run
from harness.web import Connection

# A kept connection would count against the limits.
Node.keeps_connections = False

ROOT = pathlib.Path(__file__).resolve().parents[3]
TABLE = (ROOT / "docs/reference/limits.md").read_text().partition("\n## ")[0]
LINES = [line for line in TABLE.splitlines() if line.startswith("| ")]
#: The refusal of each row, by the row's name.
ROWS = {cells[0]: cells[2] for cells in (line[2:-2].split(" | ") for line in LINES[2:])}
#: What a node may use for one trial. Processor time does not depend on the load of the machine.
MEGABYTES, SECONDS = 150, 15
NOBODY = Token()
TRIALS = {}

#: These limits take too long to reach, or need parts that misbehave. scripts/limits tries them in Swift.
IN_SWIFT = [line.split("\t")[0] for line in (ROOT / "scripts/limits.tsv").read_text().splitlines()]
#: test_host_shares.py has these.
IN_SWIFT = [row for row in IN_SWIFT if not row.startswith("shared: ")]


@pytest.fixture(scope="module")
def limited():
    """Production with one server, because each further one would only repeat the work."""
    folder = pathlib.Path(os.environ["TEST_DIR"]) / "limited"
    with Cluster(folder, Setting(servers=1, agents=1), {"limits": {"http_max_conns_per_client": 40}}) as cluster:
        for number in range(8):
            cluster.any_server().put(f"/v1/kv/app/{number}", os.urandom(500_000))
        cluster.any_server().put("/v1/config", {**DEFAULTS, "Config": {"protocol": "http"}})
        yield cluster


def trial(row, megabytes=MEGABYTES):
    """The function gets the server and the cluster. It returns or yields answers, or asserts what is no answer."""

    def note(function):
        TRIALS[row] = (function, megabytes)
        return function

    return note


def request(row, method, path, *bodies, token=None):
    """A trial that sends each of the bodies."""
    trial(row)(lambda server, _: [server.ask(path, method, body, token=token) for body in bodies or [None]])


def memory(node, name):
    return int(re.search(rf"{name}:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[1]) // 1024


def seconds(node):
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@contextlib.contextmanager
def capped(nodes, megabytes):
    for node in nodes:
        # This resets the peak to the present size.
        pathlib.Path(f"/proc/{node.pid}/clear_refs").write_text("5")
    before = [(memory(node, "VmHWM"), seconds(node)) for node in nodes]
    yield
    for node, (size, time) in zip(nodes, before, strict=True):
        assert memory(node, "VmHWM") - size <= megabytes, node
        assert seconds(node) - time <= SECONDS, node


def nested(levels):
    return {"a": nested(levels - 1)} if levels else 1


def kv(verb, key, count=1, **more):
    return [{"KV": {"Verb": verb, "Key": key, **more}}] * count


def on_node(name, **more):
    return {"Node": name, "Address": "127.0.0.99", **more}


def checks(numbers, **more):
    return [{"CheckID": f"c{number}", **more} for number in numbers]


def filtered(row, *expressions):
    paths = ["/v1/catalog/nodes?filter=" + text.replace(" ", "+") for text in expressions]
    trial(row)(lambda server, _: [server.ask(path, token=NOBODY) for path in paths])


def router(name, *routes):
    return {"Kind": "service-router", "Name": name, "Routes": routes}


def matching(pattern):
    return router("patterns", {"Match": {"HTTP": {"PathRegex": pattern}}})


def splitter(name, services, **more):
    legs = [{"Weight": 100 / len(services), "Service": service, **more} for service in services]
    return {"Kind": "service-splitter", "Name": name, "Splits": legs}


def template(name, *tags):
    return {"Name": name, "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "web", "Tags": tags}}


DEFAULTS = {"Kind": "proxy-defaults", "Name": "global"}
PROXY = {"Service": "p", "Kind": "connect-proxy", "Port": 1}
LARGE = {"Service": "web", "Tags": ["t" * 1_000_000]}
CONFIG, REGISTER = "/v1/config", "/v1/catalog/register"

# Requests and answers


@trial("entries, deletions or intentions in a plan of calls")
def _(server, _):
    yield server.ask("/v1/connect/calls/plan", "POST", {"DeletedEntries": ["db"] * 10_001})


@trial("request line and headers")
def _(server, _):
    yield server.ask("/v1/kv/" + "k" * 82_000)
    yield server.ask("/v1/kv/k", headers={f"h{number}": "" for number in range(1001)})


def announced(row, size, *paths):
    """The refusal comes before the body is sent."""
    headers = {"Content-Length": str(size + 1)}
    trial(row)(lambda server, _: [server.ask(path, "PUT", headers=headers) for path in paths])


announced("value of a key", 512 << 10, "/v1/kv/k")
announced("body of a transaction", 512 << 10, "/v1/txn")
announced("other bodies", 2 << 20, REGISTER, CONFIG)
request("nesting of a body", "PUT", REGISTER, nested(129), "[" * 1_000_000, token=NOBODY)
request(
    "objects in a body",
    "PUT",
    "/v1/agent/service/register",
    '{"Checks":[' + "{}," * 690_000 + "{}]}",
    '{"Proxy":{"Upstreams":[' + "null," * 65_536 + "null]}}",
    token=NOBODY,
)


@trial("response", megabytes=600)
def _(server, _):
    server.put(REGISTER, on_node("wide", Check={"CheckID": "c", "Definition": {"Body": "b" * 2_000_000}}))
    for first in range(0, 256, 128):
        rows = [{"ID": f"i{first + number}", "Service": "wide"} for number in range(128)]
        server.put("/v1/txn", [{"Service": {"Verb": "set", "Node": "wide", "Service": row}} for row in rows])
    yield server.ask("/v1/health/service/wide", timeout=120)
    server.put("/v1/catalog/deregister", {"Node": "wide"})


@trial("block that `?pretty` indents")
def _(server, _):
    block = [0] * 40_000
    for _ in range(50):
        block = [block]
    server.put(REGISTER, on_node("pretty", Service={**PROXY, "Proxy": {"DestinationServiceName": "a", "x": block}}))
    assert 80_000 < len(server.ask("/v1/catalog/service/p?pretty").body) < 90_000


# Transactions

request("operations of a transaction", "PUT", "/v1/txn", kv("get", "k", 129), token=NOBODY)


@trial("results of a transaction that only reads")
def _(server, _):
    assert not server.put("/v1/txn", kv("get-tree", "a", 128), token=NOBODY)["Results"]
    assert len(server.put("/v1/txn", kv("get-tree", "a", 4))["Results"]) == 32
    yield server.ask("/v1/txn", "PUT", kv("get-tree", "a", 128))
    yield server.ask("/v1/txn", "PUT", kv("get", "app/0", 128))


@trial("results of a transaction that writes")
def _(server, cluster):
    token = cluster.token('key "own" { policy = "write" }')
    value = base64.b64encode(bytes(300_000)).decode()
    yield server.ask("/v1/txn", "PUT", kv("get-tree", "a", 127) + kv("set", "own"), token=token)
    yield server.ask("/v1/txn", "PUT", kv("set", "own", Value=value) + kv("get", "own", 127), token=token)
    assert server.ask("/v1/kv/own").status == 404


def numbered(server, number, key):
    headers = {"Idempotency-Key": f"limits-{number:04}/1"}
    return server.ask("/v1/txn", "PUT", kv("set", "numbered") + kv("get", key), headers=headers)


@trial("result that is kept for a repeated write")
def _(server, _):
    assert numbered(server, 1000, "app/0").ok
    yield numbered(server, 1000, "app/0")


@trial("all kept results of more than 4 KiB")
def _(server, _):
    server.put("/v1/kv/kept", bytes(250_000))
    assert all(numbered(server, number, "kept").ok for number in [*range(140), 0])
    yield numbered(server, 139, "kept")


# The catalog


@trial("copies in checks")
def _(server, _):
    many = checks(range(2000), ServiceID="web")
    yield server.ask(REGISTER, "PUT", on_node("copies", Service=LARGE, Checks=many), token=NOBODY)
    yield server.ask(REGISTER, "PUT", on_node("n" * 1_000_000, Checks=many), token=NOBODY)
    server.put(REGISTER, on_node("copies", Service={"Service": "web"}, Checks=many[:100]))
    yield server.ask(REGISTER, "PUT", on_node("copies", Service=LARGE))
    yield server.ask("/v1/session/create", "PUT", {"Node": "n" * 1_000_000, "NodeChecks": ["c"] * 2000})


@trial("copies in the checks of an agent")
def _(_, cluster):
    service = {"Name": "web", "Tags": LARGE["Tags"], "Checks": [{"TTL": "1h"}] * 9}
    yield cluster.agent().ask("/v1/agent/service/register", "PUT", service)


request(
    "`Meta` of a service at an agent",
    "PUT",
    "/v1/agent/service/register",
    *({"Name": "m", "Meta": meta} for meta in [{f"k{n}": "" for n in range(65)}, {"k" * 129: ""}, {"k": "v" * 513}]),
)
request(
    "nesting of `Proxy`, `Connect` and a check's `Definition`",
    "PUT",
    REGISTER,
    on_node("deep", Service={**PROXY, "Proxy": {"DestinationServiceName": "a", "Config": nested(64)}}),
    on_node("deep", Service={"Service": "a", "Connect": nested(65)}),
    on_node("deep", Check={"CheckID": "c", "Definition": nested(65)}),
)

# Config entries


@trial("nesting of a config entry")
def _(server, _):
    server.put(CONFIG, {**DEFAULTS, "Config": {"protocol": "http", "x": nested(62)}})
    yield server.ask(CONFIG, "PUT", {**DEFAULTS, "Config": {"protocol": "http", "x": nested(63)}})
    assert server.get("/v1/config/proxy-defaults/global")["Config"]["x"] == nested(62)


request("name of a config entry", "PUT", CONFIG, {"Kind": "service-defaults", "Name": "n" * 513})
request(
    "name of a subset",
    "PUT",
    CONFIG,
    {"Kind": "service-resolver", "Name": "a", "Subsets": {"s" * 1_000_000: {f"u{n}": 1 for n in range(50_000)}}},
    token=NOBODY,
)


@trial("config entry, prepared query, token, role or auth method")
def _(server, _):
    text = "x" * (512 << 10)
    yield server.ask(CONFIG, "PUT", {**DEFAULTS, "Config": {"protocol": "http", "x": text}})
    yield server.ask("/v1/query", "POST", {"Name": "large", "Service": {"Service": text}})
    yield server.ask("/v1/acl/token", "PUT", {"Description": text})


@trial("steps of a discovery chain")
def _(server, _):
    server.put(CONFIG, splitter("steps-inner", [f"leaf{number}" for number in range(100)]))
    outer = [f"steps{number}" for number in range(50)]
    for name in outer:
        server.put(CONFIG, splitter(name, ["steps-inner"]))
    yield server.ask(CONFIG, "PUT", splitter("steps", outer))


@trial("nested splitters")
def _(server, _):
    for number in range(50):
        server.put(CONFIG, splitter(f"level{number + 1}", [f"level{number}"]))
    yield server.ask(CONFIG, "PUT", splitter("level51", ["level50"]))


@trial("redirects in a row")
def _(server, _):
    def hop(number):
        return {"Kind": "service-resolver", "Name": f"hop{number}", "Redirect": {"Service": f"hop{number - 1}"}}

    for number in range(1, 101):
        server.put(CONFIG, hop(number))
    yield server.ask(CONFIG, "PUT", hop(101))
    yield server.ask(CONFIG, "PUT", hop(0))


@trial("size of a discovery chain")
def _(server, _):
    headers = {"RequestHeaders": {"Set": {f"h{number}": "v" * 1000 for number in range(400)}}}
    server.put(CONFIG, splitter("heavy", ["leaf"], **headers))
    server.put(CONFIG, splitter("many", [f"leaf{number}" for number in range(100)]))
    yield server.ask(CONFIG, "PUT", splitter("folded", ["many"], **headers))
    yield server.ask(CONFIG, "PUT", router("routed", *[{"Destination": {"Service": "heavy"}}] * 100))


request(
    "names in `/v1/connect/intentions/match`",
    "GET",
    "/v1/connect/intentions/match?by=source" + "&name=a" * 129,
    token=NOBODY,
)

# Filters, patterns and templates

filtered("length of a filter", "Node == " + "n" * 8185)
filtered("nesting of a filter", "(" * 101 + "Node == n" + ")" * 101)
filtered("patterns in a filter", " or ".join(["Node matches n"] * 33))
filtered("size of all patterns in `?filter`", " or ".join(["Node matches `n{1000}`"] * 11))


@trial("size of a pattern")
def _(server, _):
    for pattern in ["a" * 65_537, "(a)" * 201, "a{1000}" * 10]:
        yield server.ask(CONFIG, "PUT", matching(pattern))
    # Nothing is compiled for a caller without the right.
    costly = {"PathRegex": "a{1000}" * 9}
    assert server.ask(CONFIG, "PUT", router("a", *[{"Match": {"HTTP": costly}}] * 15_000), token=NOBODY).status == 403
    body = {"Permissions": [{"Action": "allow", "HTTP": costly}] * 15_000}
    assert server.ask("/v1/connect/intentions/exact?source=a&destination=b", "PUT", body, token=NOBODY).status == 403


request("nesting of a pattern", "PUT", CONFIG, matching("(?:" * 201 + ")" * 201), matching("a" + "*(?)" * 16_000))
request("count in a pattern", "PUT", CONFIG, matching("a{1001}"), matching("(a{100}){11}"))
request("expressions in one text of a query template", "POST", "/v1/query", template("e", "${name.full}" * 101))


@trial("name for a query template")
def _(server, _):
    server.post("/v1/query", template("named", *["${name.full}" * 100] * 400))
    yield server.ask("/v1/query/named" + "n" * 80_000 + "/execute", token=NOBODY)


@trial("texts of a filled query template")
def _(server, _):
    server.post("/v1/query", template("filled", *["${name.full}" * 100] * 100))
    yield server.ask("/v1/query/filled" + "n" * 500 + "/execute", token=NOBODY)


request("event", "PUT", "/v1/event/fire/e", "p" * 512)

# Access control

request(
    "rules of a policy",
    "PUT",
    "/v1/acl/policy",
    {"Name": "long", "Rules": " " * (256 << 10) + 'acl = "read"'},
    {"Name": "many", "Rules": "".join(f'key "{number}"{{policy="read"}}' for number in range(8193))},
    {"Name": "deep", "Rules": "key {" * 17 + "}" * 17},
)
request("authorizations in `/v1/internal/acl/authorize`", "POST", "/v1/internal/acl/authorize", [{}] * 65, token=NOBODY)
request("body of a login", "POST", "/v1/acl/login", {"AuthMethod": "m", "BearerToken": "t" * 131_072}, token=NOBODY)
request(
    "`Meta` of a login",
    "POST",
    "/v1/acl/login",
    {"AuthMethod": "m", "BearerToken": "t", "Meta": {"m": "m" * 4096}},
    token=NOBODY,
)


@trial("JWT of a login")
def _(server, cluster):
    cluster.expect("longer than 65536")
    private = run("openssl", "genpkey", "-algorithm", "RSA").stdout
    config = {"JWTValidationPubKeys": [run("openssl", "pkey", "-pubout", stdin=private).stdout]}
    server.put("/v1/acl/auth-method", {"Name": "jwt", "Type": "jwt", "Config": config})
    yield server.ask("/v1/acl/login", "POST", {"AuthMethod": "jwt", "BearerToken": "t" * 65_537}, token=NOBODY)


@trial("unknown tokens from one address")
def _(server, _):
    with Connection(server.url, server.tls) as connection:
        answers = (connection.ask("/v1/kv/k", headers={"X-Consul-Token": f"wrong-{n}"}) for n in range(1000))
        yield next(answer for answer in answers if answer.status != 403)


# Connections and files


@trial("HTTP connections")
def _(_, cluster):
    agent = cluster.agent()
    cluster.expect("has reached limits.http_max_conns_per_client")
    with contextlib.ExitStack() as held:
        connections = (held.enter_context(Connection(agent.url, agent.tls)) for _ in range(41))
        answers = [connection.ask("/v1/agent/version") for connection in connections]
    yield answers[-1]


@trial("clients of `/v1/agent/monitor`")
def _(server, cluster):
    with contextlib.ExitStack() as held:
        for _ in range(32):
            http = held.enter_context(Connection(server.url, server.tls))
            assert http.ask("/v1/agent/version").ok
            http.http.request("GET", "/v1/agent/monitor", headers={"X-Consul-Token": cluster.operator.secret})
            assert held.enter_context(http.http.getresponse()).status == 200
        yield server.ask("/v1/agent/monitor")


@trial("configuration file")
def _(server, cluster):
    for text, refusal in [(" " * (4 << 20) + "a = 1", "4194304"), ("a {" * 65 + "}" * 65, "at most 64 levels")]:
        file = cluster.folder / "limit.hcl"
        file.write_text(text)
        done = server.serai("validate", file, check=False)
        assert done.returncode
        assert refusal in done.stdout + done.stderr


@trial("DNS query over TCP")
def _(server, _):
    with socket.create_connection((server.client_host, server.port("dns")), timeout=60) as connection:
        connection.sendall((4097).to_bytes(2, "big"))
        assert connection.recv(1) == b""


def test_each_row_has_one_trial():
    assert sorted([*TRIALS, *IN_SWIFT]) == sorted(ROWS)
    assert len(ROWS) == len(LINES[2:])


@pytest.mark.parametrize("row", TRIALS)
def test_what_exceeds_a_limit_is_refused_at_little_cost(limited, row):
    limited.expect("unknown tokens")
    function, megabytes = TRIALS[row]
    with capped(limited.nodes, megabytes):
        answers = list(function(limited.any_server(), limited) or [])
    if refusal := re.fullmatch(r"(\d{3})(?: `(.*)`)?", ROWS[row]):
        assert answers
        for answer in answers:
            assert answer.status == int(refusal[1]), answer
            assert (refusal[2] or "") in answer.text, answer
