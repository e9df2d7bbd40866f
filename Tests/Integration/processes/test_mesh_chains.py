# takes: 85 s
# needs: envoy 1.40.2
"""A real Envoy and `connect explain` judge alike: random routes, splits, subsets, failover and intentions, and for each
of them random requests.

Environment: CHAINS is how many are tried (15), TEST_SEED where their randomness begins.
"""

import collections
import json
import os
import random

from harness import Instance, eventually
from harness.waiting import SEED

ENVOY_VERSION = "1.40.2"
SERVICES = ("api", "shop")
VERSIONS = ("v1", "v2")
PATHS = ["/", "/a", "/a/b", "/a/b.json", "/A", "/ab", "/b/", "/b/c"]
EXPRESSIONS = ["/a(/.*)?", ".*[.]json", "/[ab]/?.*", "/b.*"]
Body = dict[str, object]
#: The service and version that answer with 200, or "", and the path that they get.
Outcome = tuple[int, str, str]
dice = random.Random(SEED)


def chance(share: float) -> bool:
    return dice.random() < share


def path_match(*kinds: str) -> Body:
    kind = dice.choice(kinds)
    return {kind: dice.choice(EXPRESSIONS if kind == "PathRegex" else PATHS)} if kind else {}


def header(share_of_inverted: float = 0.3) -> Body:
    test = dice.choice(["Present", "Exact", "Prefix", "Suffix", "Regex"])
    value = True if test == "Present" else dice.choice(["one", "on", "ne", "two"])
    return {"Name": "x-kind", test: value, **({"Invert": True} if chance(share_of_inverted) else {})}


def permission() -> Body:
    match = path_match("", "PathExact", "PathPrefix", "PathRegex")
    if chance(0.3) or not match:
        match["Header"] = [header()]
    return {"Action": dice.choice(["allow", "allow", "deny"]), "HTTP": match}


def destination() -> Body:
    found: Body = {"Service": dice.choice([*SERVICES, "alias"])}
    if found["Service"] != "alias" and chance(0.6):
        found["ServiceSubset"] = dice.choice([*VERSIONS, "old"])
    return found


def changed_headers() -> Body:
    change: Body = dice.choice([{"Set": {"x-kind": "two"}}, {"Add": {"x-kind": "one"}}, {"Remove": ["x-kind"]}])
    return {"RequestHeaders": change} if chance(0.3) else {}


def route() -> Body:
    match = path_match("", "PathExact", "PathPrefix", "PathRegex")
    if chance(0.3):
        match["Header"] = [header() for _ in range(dice.randint(1, 2))]
    if chance(0.2):
        match["QueryParam"] = [{"Name": "q", **dice.choice([{"Present": True}, {"Exact": "1"}])}]
    if chance(0.2):
        match["Methods"] = dice.sample(["GET", "PUT", "POST"], dice.randint(1, 2))
    if match.keys() & {"PathExact", "PathPrefix"} and chance(0.2):
        match["CaseInsensitive"] = True
    action = {**destination(), **changed_headers()}
    if match.keys() & {"PathExact", "PathPrefix"} and chance(0.4):
        action["PrefixRewrite"] = dice.choice(["/", "/b", "/a/"])
    return {"Match": {"HTTP": match}, "Destination": action}


def entries(number: int) -> list[Body]:
    """A chain and its intentions. Under /mark/NUMBER/…, each instance says that it has them."""
    found: list[Body] = []
    for service in SERVICES:
        subsets = {name: {"Filter": f"Service.Meta.version == {name}"} for name in (*VERSIONS, "old")}
        resolver: Body = {"Kind": "service-resolver", "Name": service, "Subsets": subsets}
        if chance(0.5):
            resolver["DefaultSubset"] = dice.choice(VERSIONS)
        if chance(0.7):
            # No instance has the version `old`.
            resolver["Failover"] = {"old": {"Service": dice.choice(SERVICES), "ServiceSubset": dice.choice(VERSIONS)}}
        found.append(resolver)
    alias = {"Service": dice.choice(SERVICES), "ServiceSubset": dice.choice(VERSIONS)}
    found.append({"Kind": "service-resolver", "Name": "alias", "Redirect": alias})
    weight = dice.choice([0, 20, 50, 100])
    (first, second) = (destination(), destination())
    while second == first:
        second = destination()
    legs: list[Body] = [{"Weight": weight, **first, **changed_headers()}]
    legs.append({"Weight": 100 - weight, **second, **changed_headers()})
    found.append({"Kind": "service-splitter", "Name": "api", "Splits": legs})
    mark = {"Action": "allow", "HTTP": {"PathPrefix": f"/mark/{number}/"}}
    for service in SERVICES:
        rules = [mark, *(permission() for _ in range(dice.randint(1, 3)))]
        source: Body = {"Name": "web", "Permissions": rules}
        found.append({"Kind": "service-intentions", "Name": service, "Sources": [source]})
    marks = [
        {
            "Match": {"HTTP": {"PathExact": f"/mark/{number}/{service}-{version}"}},
            "Destination": {"Service": service, "ServiceSubset": version},
        }
        for service in SERVICES
        for version in VERSIONS
    ]
    routes = [*marks, *(route() for _ in range(dice.randint(0, 4)))]
    found.append({"Kind": "service-router", "Name": "api", "Routes": routes})
    return found


def send(web: Instance, path: str, method: str = "GET", headers: dict[str, str] | None = None) -> Outcome:
    answer = web.call("api", path, method, headers=headers)
    name, _, seen = answer.text.partition(" ")
    return (200, name, seen) if answer.ok else (answer.status, "", "")


def explained(web: Instance, names: dict[str, str], path: str, method: str, headers: dict[str, str]) -> set[Outcome]:
    """`names` has the instances by the address of their sidecar."""
    flags = [f"-method={method}", f"-path={path}", *(f"-header={name}:{value}" for name, value in headers.items())]
    done = web.node.serai("connect", "explain", "-format=json", *flags, "web", "api", token=web.token, check=False)
    assert done.returncode in (0, 1), done.stderr
    found: set[Outcome] = set()
    for way in json.loads(done.stdout)["Ways"]:
        if way["Share"] == 0:
            continue
        if "Allowed" not in way:
            found.add((503, "", ""))
        elif not way["Allowed"]:
            found.add((403, "", ""))
        else:
            found |= {(200, names[one["Address"]], way.get("Path", path)) for one in way["Targets"][-1]["Instances"]}
    return found


def test_each_answer_of_envoy_is_one_that_connect_explain_names(cluster, mesh):
    print(f"TEST_SEED={SEED}", flush=True)
    mesh.use_http()
    names = {}
    for service in SERVICES:
        for number, version in enumerate(VERSIONS, 1):
            id, node = f"{service}-{version}", cluster.agent(number)
            instance = mesh.service(
                service, node, id=id, respond=lambda asked, id=id: f"{id} {asked.path}", Meta={"version": version}
            )
            names[f"{node.host}:{instance.sidecar_port}"] = id
    web = mesh.service("web", upstreams=["api"])
    for service in SERVICES:
        mesh.healthy(service, 2)
    counts = collections.Counter()
    for number in range(int(os.environ.get("CHAINS", "15"))):
        written = entries(number)
        mesh.write(*written)
        for name in names.values():
            mark = f"/mark/{number}/{name}"
            eventually(lambda mark=mark: send(web, mark), (200, name, mark).__eq__, what=f"{mark} is in force")
        for _ in range(10):
            method = dice.choice(["GET", "GET", "PUT", "POST"])
            path = dice.choice(PATHS) + dice.choice(["", "", "?q=1", "?q"])
            headers = {"x-kind": dice.choice(["one", "two", "on", "stone"])} if chance(0.6) else {}
            wanted = explained(web, names, path, method, headers)
            for _ in range(1 if len(wanted) == 1 else 4):
                found = send(web, path, method, headers)
                counts[found[0]] += 1
                assert found in wanted, "\n".join([f"{method} {path} {headers}", *map(json.dumps, written)])
    assert min(counts[200], counts[403]) >= 5, "one status hardly ever came about, so this proves little"


def test_an_exact_parameter_matches_however_it_is_encoded(mesh):
    mesh.use_http()
    mesh.allow("web", "api")
    route = {"QueryParam": [{"Name": "user", "Exact": "zoë m+1@b.c"}], "PathPrefix": "/"}
    routes = [{"Match": {"HTTP": route}, "Destination": {"PrefixRewrite": "/known"}}]
    mesh.write({"Kind": "service-router", "Name": "api", "Routes": routes})
    api = mesh.service("api", respond=lambda asked: f"api {asked.path}")
    web, names = mesh.service("web", upstreams=["api"]), {f"{api.node.host}:{api.sidecar_port}": "api"}
    web.reaches("api")
    same = ["zo%C3%AB+m%2B1%40b.c", "zo%c3%ab%20m%2b1@b.c", "zo%C3%AB%20m+1%40b.c"]
    for value in [*same, "zo%C3%AB+m%2B1%40bxc", "zo%C3%AB+m%201%40b.c", "zo%C3%AB+m%2B1%2540b.c"]:
        wanted = (200, "api", f"/{'known' * (value in same)}?user={value}")
        assert {send(web, f"/?user={value}")} == explained(web, names, f"/?user={value}", "GET", {}) == {wanted}
