# takes: 45 s
# needs: envoy, prometheus
# root: each node has a machine of its own
"""The commands of docs/guides/mesh do what the pages say. They come from their text.

Each proxy has only the token of its service. As on the pages, the API is plain HTTP on the loopback of each machine.
"""

import contextlib
import json
import pathlib
import ssl
import urllib.parse

import pages
import pytest
from harness import ROOT, Setting, eventually, request, run, tls_context
from harness.machines import OUTSIDE, PROXY, MachineMesh, Machines
from identity_provider import IdentityProvider, openssl
from terminal import Terminal

BUILT_IN = pages.read("docs/guides/mesh/built-in-proxy.md")
ENVOY = pages.read("docs/guides/mesh/envoy.md")
GATEWAYS = pages.read("docs/guides/mesh/gateways.md")
INTENTIONS = pages.read("docs/guides/mesh/intentions.md")
ROUTING = pages.read("docs/guides/mesh/routing.md")
TOKENS = pages.read("docs/guides/mesh/tokens.md")
TRANSPARENT = pages.read("docs/guides/mesh/transparent-proxies.md")
MESH = pages.read("docs/guides/mesh/mesh.md")
CONNECT = MESH["Connect two services"]
SHOP = "shop.example.com"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("machines"), Setting(servers=1, agents=2, tls=False)) as running:
        yield running


@pytest.fixture
def mesh(cluster, envoy):
    with MachineMesh(cluster, envoy) as running:
        yield running


@pytest.fixture
def here(cluster):
    """The machine of the caller or the gateway."""
    return cluster.agent(1)


@pytest.fixture
def there(cluster):
    return cluster.agent(2)


@pytest.fixture
def terminal(mesh, folder):
    """Opens one on a node's machine, with the token of these services, or else with the operator's."""
    with contextlib.ExitStack() as opened:

        def terminal(node, *services):
            token = mesh.cluster.service_token(*services) if services else None
            made = opened.enter_context(Terminal.at(node, folder / "-".join([node.name, *services]), token))
            made.run(f"PATH=$PATH:{pathlib.Path(mesh.envoy).parent}")
            return made

        yield terminal


@pytest.fixture
def operator(terminal, here):
    return terminal(here)


@pytest.fixture
def certificate(folder):
    """`shop.pem` and `shop.key` in `folder`. The certificate is its own CA."""
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", folder / "shop.key"]
    names = ["-subj", f"/CN={SHOP}", "-addext", f"subjectAltName=DNS:{SHOP},IP:{OUTSIDE}"]
    openssl("req", "-x509", *key, *names, "-out", folder / "shop.pem")
    return folder / "shop.pem"


def write(node, *entries):
    for entry in entries:
        node.serai("config", "write", "-", stdin=entry.code)


def call(node, url):
    with node.inside():
        return request(url, timeout=5)


def hears(ask, text):
    eventually(ask, lambda answer: answer.text == text, what=f"the answer is {text}", seconds=60, pause=0.2)


# MARK: sidecars


def test_web_reaches_api_while_an_intention_allows_it(mesh, here, there, terminal, operator):
    """mesh.md starts the sidecar of api, and envoy.md that of web."""

    def ask():
        return call(here, CONNECT.span("http://"))

    with there.inside():
        mesh.workload(lambda _: "api", port=8080)
    api, web = terminal(there, "api"), terminal(here, "web")
    for own, name, service in zip((api, web), ("api", "web"), CONNECT.codes("hcl"), strict=True):
        (own.folder / f"{name}.hcl").write_text(service)
    api.run("serai services register api.hcl")
    api.start(CONNECT.span("serai connect envoy -sidecar-for api"))
    register, start, bootstrap, status = ENVOY.block("serai connect status").lines
    assert start.startswith(CONNECT.span("serai connect envoy -sidecar-for web"))
    web.run(register)
    web.start(start)
    web.run(bootstrap)
    assert json.loads((web.folder / "web.json").read_text())["node"]["id"] == "web-sidecar-proxy"
    operator.run(CONNECT.span("serai intention create"))
    hears(ask, "api")
    eventually(lambda: operator.run(status), lambda text: "web-sidecar-proxy" in text and "not connected" not in text)

    *allowing, delete = INTENTIONS.block("serai intention delete").lines
    operator.run(delete)
    eventually(ask, lambda answer: not answer.ok, pause=0.2)
    operator.run(allowing[0])
    for check in allowing[1:]:
        eventually(lambda check=check: operator.run(check), lambda text: "Allowed" in text)
    hears(ask, "api")


def test_a_caller_reaches_a_port_by_its_name(cluster, mesh, here, there, terminal):
    mesh.allow("web", "api")
    with there.inside():
        mesh.workload(lambda _: "admin", port=9090)
    usual = 'upstreams { destination_name = "api", local_bind_port = 9191 }'
    upstream = {usual: MESH.block("destination_port").code}
    services = {"api": (there, MESH.block("ports = [")), "web": (here, CONNECT.block("upstreams").replacing(upstream))}
    for name, (node, service) in services.items():
        own = terminal(node, name)
        (own.folder / "service.hcl").write_text(service.code)
        own.run("serai services register service.hcl")
        mesh.start_envoy(node, f"{name}-sidecar-proxy", cluster.service_token(name), [f"-sidecar-for={name}"])
    hears(lambda: call(here, "http://127.0.0.1:9192/"), "admin")


def test_prometheus_shows_requests_by_caller_and_destination(mesh, here, there, folder):
    def rows():
        web.call("api", timeout=5)
        answer = request(f"http://127.0.0.1:9090/api/v1/query?{query}")
        return [row["metric"] for row in answer.json()["data"]["result"] if float(row["value"][1])] if answer.ok else []

    mesh.use_http()
    mesh.allow("web", "api")
    mesh.service("api", there)
    key, _, address = ENVOY.span("envoy_prometheus_bind_addr =").replace('"', "").split()
    web = mesh.service("web", here, upstreams=["api"], proxy={"Config": {key: address}})
    job = {"job_name": "envoy", "static_configs": [{"targets": [address.replace("0.0.0.0", here.host)]}]}
    (folder / "jobs.yml").write_text(json.dumps({"global": {"scrape_interval": "2s"}, "scrape_configs": [job]}))
    program = run(ROOT / "scripts/fetch-debian", "prometheus").stdout.strip()
    flags = [f"--config.file={folder}/jobs.yml", f"--storage.tsdb.path={folder}/data"]
    mesh.spawn("prometheus", [program, *flags, "--web.listen-address=127.0.0.1:9090"])
    query = urllib.parse.urlencode({"query": ENVOY.block("sum by").code})
    wanted = {"consul_source_service": "web", "consul_destination_service": "api"}
    eventually(rows, lambda found: wanted in found, seconds=60, pause=0.3)


def test_the_built_in_proxy_runs_with_a_registration_and_without(mesh, here, there, terminal):
    mesh.allow("web", "api")
    mesh.service("api", there, envoy=False)
    web, of_web = mesh.register("web", here, upstreams=["api"]), terminal(here, "web")
    outgoing, incoming = BUILT_IN.block("-upstream").lines
    of_web.start(BUILT_IN.block("-sidecar-for").code)
    of_web.start(outgoing)
    with there.inside():
        mesh.workload(lambda _: "not registered", port=8080)
    terminal(there, "api").start(incoming)
    hears(lambda: web.call("api", timeout=5), "api")
    hears(lambda: call(here, "http://127.0.0.1:9191/"), "api")
    as_web = mesh.client(eventually(lambda: mesh.identity(web)))
    hears(lambda: request(f"https://{there.host}:21000/", tls=as_web, timeout=5), "not registered")


def test_a_transparent_proxy_leads_to_a_virtual_name(cluster, mesh, here, there, terminal, operator):
    """The machine has no user `envoy`, so the test starts the sidecar with a number."""
    web = terminal(here, "web")
    (web.folder / "web.hcl").write_text(TRANSPARENT.block("service {").code)
    web.run("serai services register web.hcl")
    mesh.start_envoy(here, "web-sidecar-proxy", cluster.service_token("web"), ["-sidecar-for=web"])
    mesh.service("api", there, envoy=False)
    # This step comes first: new rules can reset the connection of the agent, and with it a write.
    operator.run(TRANSPARENT.span("serai intention create"))
    web.follow(TRANSPARENT.block("redirect-traffic").replacing({"-proxy-uid envoy": f"-proxy-uid {PROXY}"}))
    hears(lambda: call(here, TRANSPARENT.span("http://api.virtual")), "api")
    assert str(PROXY) in web.run("nft list ruleset")
    web.run(TRANSPARENT.span("serai connect redirect-traffic -remove"))
    assert not web.run("nft list ruleset")


def test_explain_says_where_a_request_goes(mesh, here, there, operator):
    mesh.allow("web", "api")
    api = mesh.service("api", there, envoy=False, Meta={"version": "v2"})
    mesh.register("web", here, upstreams=["api"])
    write(here, *(block for block in ROUTING.blocks if block.code in ROUTING.entries))
    own = {"10.0.0.7:21000": f"{there.host}:{api.sidecar_port}", "node-7": there}
    operator.follow(ROUTING.block("$ serai connect explain").replacing(own))


def test_api_is_only_for_those_who_have_logged_in(mesh, here, there, folder):
    def status(path, audience="shop", **claims):
        token = provider.token(audience, iss="https://login.example.com", **claims)
        return web.call("api", path, headers={"Authorization": f"Bearer {token}"}, timeout=5).status

    with there.inside():
        provider = IdentityProvider(folder)
    with provider:
        trust = f"TLSCertificates = {{ TrustedCA = {{ InlineString = {json.dumps(provider.authority)} }} }}"
        own = {'"https://login.example.com/keys"': f'"{provider.url}/keys", JWKSCluster = {{ {trust} }}'}
        mesh.use_http()
        write(here, TOKENS.block("jwt-provider").replacing(own), TOKENS.block("service-intentions"))
        mesh.service("api", there)
        web = mesh.service("web", here, envoy=False, upstreams=["api"])
        eventually(lambda: [status("/"), status("/admin", role="admin")], lambda found: found == [200, 200], pause=0.2)
        eventually(lambda: [status("/admin"), status("/", "bank")], lambda found: found == [403, 403])
        eventually(lambda: [web.call("api").status, status("/", exp=1)], lambda found: found == [401, 401])


# MARK: gateways.md


def visit(node, path, **options):
    url = f"{'https' if options else 'http'}://{node.host}:8443{path}"
    return request(url, headers={"Host": SHOP}, timeout=5, **options)


def test_an_api_gateway_lets_visitors_in(mesh, here, there, terminal, operator, certificate):
    mesh.use_http()
    for name in ("web", "cart"):
        mesh.service(name, there, envoy=False)
    files = GATEWAYS.block("/etc/gateway/shop.pem").replacing({"/etc/gateway": certificate.parent})
    write(here, files, GATEWAYS.block("Certificates ="), GATEWAYS.block("http-route"))
    start, *allow = GATEWAYS.block("-gateway api").replacing({"10.0.0.5": here.host}).lines
    terminal(here, "front").start(start)
    operator.run("\n".join(allow))
    tls = {"tls": tls_context(certificate.read_text()), "server_name": SHOP}
    hears(lambda: visit(here, "/", **tls), "web")
    hears(lambda: visit(here, "/cart/7", **tls), "cart")
    eventually(lambda: request(f"http://{here.host}:8080/ready"), lambda answer: answer.ok)
    eventually(lambda: operator.run(GATEWAYS.span("serai config read")), lambda text: '"Accepted"' in text)


def test_an_ingress_gateway_lets_visitors_in(mesh, here, there, terminal):
    mesh.use_http()
    mesh.allow("shop-gateway", "web")
    mesh.service("web", there, envoy=False)
    write(here, GATEWAYS.block("ingress-gateway"))
    terminal(here, "shop-gateway").start(GATEWAYS.block("-gateway ingress").replacing({"10.0.0.5": here.host}).code)
    hears(lambda: visit(here, "/"), "web")


def test_a_terminating_gateway_leads_to_the_database_and_the_bank(mesh, here, there, terminal, certificate):
    operator = terminal(there)
    key, tls = certificate.with_suffix(".key"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    tls.load_verify_locations(certificate)
    tls.verify_mode = ssl.CERT_REQUIRED
    mesh.workload(lambda _: "database", OUTSIDE, port=5432)
    mesh.workload(lambda _: "bank", OUTSIDE, tls, port=443)
    registrar = mesh.cluster.token('node "database-1" { policy = "write" }\nservice "database" { policy = "write" }')
    operator.run(f"TOKEN={registrar.secret}")
    assert operator.run(GATEWAYS.block("catalog/register").replacing({"10.0.9.4": OUTSIDE}).code).strip() == "true"
    files = {"/etc/ssl/certs/ca-certificates.crt": certificate, "/etc/gateway/client.pem": certificate}
    gateway = GATEWAYS.block("terminating-gateway").replacing({**files, "/etc/gateway/client.key": key})
    write(here, GATEWAYS.block("api.bank.example").replacing({"api.bank.example": OUTSIDE}), gateway)
    start, *allow = GATEWAYS.block("-gateway terminating").replacing({"10.0.0.6": there.host}).lines
    terminal(there, "exit", "database", "bank").start(start)
    operator.run("\n".join(allow))
    web = mesh.service("web", here, upstreams=["database", "bank"])
    hears(lambda: web.call("database", timeout=5), "database")
    hears(lambda: web.call("bank", timeout=5), "bank")
    eventually(lambda: operator.run(GATEWAYS.span("serai connect explain")), lambda text: OUTSIDE in text)
