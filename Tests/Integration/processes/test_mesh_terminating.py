# takes: 40 s
# needs: envoy 1.36.4, postgresql
"""A service reaches a real PostgreSQL and an HTTPS server outside of the mesh, through a terminating gateway."""

import pathlib
import shutil
import signal
import ssl

import pytest
from harness import eventually, free_port, run

ENVOY_VERSION = "1.36.4"
#: PostgreSQL refuses to run as root.
AS_USER = ["unshare", "--user", "--map-user=1000", "--map-group=1000"]
FROM_DATABASE = "42|TLSv1.3"


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    """A folder with a CA, and with certificates of the servers and of the gateway."""
    folder = tmp_path_factory.mktemp("keys")

    def make(name, *more):
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", 30, "-subj", f"/CN={name}",
            "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.pem", *more)  # fmt: skip

    make("ca")
    leaf = ["-addext", "basicConstraints=critical,CA:false", "-CA", folder / "ca.pem", "-CAkey", folder / "ca.key"]
    make("server", "-addext", "subjectAltName=DNS:bank.example.com", *leaf)
    make("client", "-addext", "subjectAltName=DNS:customer.example.com", *leaf)
    return folder


@pytest.fixture
def bank(mesh, keys):
    """Accepts only the gateway's certificate, and answers with the host that was asked for."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(keys / "server.pem", keys / "server.key")
    context.load_verify_locations(keys / "client.pem")
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_mode = ssl.CERT_REQUIRED
    workload = mesh.workload(lambda call: call.headers["Host"], tls=context)
    destination = {"Addresses": ["localhost"], "Port": workload.port}
    mesh.write({"Kind": "service-defaults", "Name": "bank", "Protocol": "http", "Destination": destination})


@pytest.fixture
def database(cluster, mesh, keys, folder):
    """Accepts only connections with TLS."""
    programs, port = sorted(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))[-1], free_port()
    run(*AS_USER, programs / "initdb", "--pgdata", folder, "--username=owner", "--auth=trust", "--no-sync")
    shutil.copy(keys / "server.pem", folder / "server.crt")
    shutil.copy(keys / "server.key", folder)
    (folder / "pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 trust\n")
    process = mesh.spawn("database", [*AS_USER, programs / "postgres", "-D", folder, "-p", port, "-k", "", "-l"])
    eventually(lambda: ask_database(port) == FROM_DATABASE, what="PostgreSQL runs")
    mesh.write({"Kind": "service-defaults", "Name": "database", "Protocol": "tcp"})
    node = {"Node": "outside", "Address": "127.0.0.1", "Service": {"Service": "database", "Port": port}}
    cluster.any_server().put("/v1/catalog/register", node)
    yield
    process.stop(signal.SIGINT)


@pytest.fixture
def web(cluster, mesh, keys, bank, database):
    mesh.use_http()
    link(mesh, keys, "ca.pem")
    gateway = mesh.gateway("terminating", "exit", cluster.agent(2), services=["database", "bank"])
    instance = mesh.service("web", cluster.agent(1), upstreams=["database", "bank"])
    gateway.wait()
    instance.envoy.wait()
    return instance


def link(mesh, keys, authority):
    files = {"CAFile": f"{keys}/{authority}", "CertFile": f"{keys}/client.pem", "KeyFile": f"{keys}/client.key"}
    services = [{"Name": "database"}, {"Name": "bank", "SNI": "bank.example.com", **files}]
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": services})


def ask_database(port):
    """A result and the version of TLS that the database sees. Empty without an answer."""
    place = f"host=127.0.0.1 port={port} user=owner dbname=postgres sslmode=require connect_timeout=40"
    question = "select 6 * 7, version from pg_stat_ssl where pid = pg_backend_pid()"
    return run("psql", place, "--no-align", "--tuples-only", "--command", question, check=False).stdout.strip()


def open_both(mesh, web):
    mesh.allow("web", "database")
    mesh.allow("web", "bank")
    eventually(lambda: ask_database(web.upstreams["database"]), lambda answer: answer == FROM_DATABASE)
    assert web.reaches("bank").text == "localhost"


def test_the_gateway_is_open_only_while_an_intention_allows_the_call(mesh, web):
    eventually(lambda: web.call("bank"), lambda answer: answer.status == 403)
    assert not ask_database(web.upstreams["database"])
    open_both(mesh, web)
    assert [row["Service"]["Service"] for row in web.node.get("/v1/health/connect/database")] == ["exit"]
    web.node.serai("intention", "delete", "web", "database")
    eventually(lambda: ask_database(web.upstreams["database"]), lambda answer: not answer)


def test_a_missing_file_cuts_off_only_the_service_that_needs_it(mesh, keys, web):
    open_both(mesh, web)
    mesh.cluster.expect("a proxy refused a new configuration.*missing.pem")
    link(mesh, keys, "missing.pem")
    eventually(lambda: web.call("bank"), lambda answer: answer.status == 503)
    assert ask_database(web.upstreams["database"]) == FROM_DATABASE
    shutil.copy(keys / "ca.pem", keys / "missing.pem")
    web.reaches("bank")


def test_later_proxies_at_an_agent_get_the_same_way_out_as_the_first(cluster, mesh):
    """They share what the agent knows of a cluster: its host names, and which failover target is in use."""
    port = mesh.workload(lambda _: "spare").port
    row = {"Node": "named", "Address": "localhost", "Service": {"Service": "spare", "Port": port}}
    cluster.any_server().put("/v1/catalog/register", row)
    mesh.use_http()
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "spare"}]})
    mesh.write({"Kind": "service-resolver", "Name": "mail", "Failover": {"*": {"Service": "spare"}}})
    mesh.allow("web", "spare")
    node = cluster.agent(2)
    mesh.gateway("terminating", "exit", node, services=["spare"])
    assert mesh.service("web", upstreams=["mail"]).reaches("mail").text == "spare"
    assert mesh.service("web", id="web-2", upstreams=["mail"]).reaches("mail").text == "spare"

    flags = ["-gateway=terminating", "-register", "-service=exit", "-proxy-id=exit-2"]
    token = cluster.service_token("exit", "spare")
    second = mesh.start_envoy(node, "exit-2", token, [*flags, f"-address={node.host}:{free_port()}"])
    eventually(lambda: second.admin("/clusters").text, lambda text: f"127.0.0.1:{port}" in text)


def test_the_built_in_proxy_does_not_lead_the_upstream_of_a_peer_to_the_local_service(mesh):
    mesh.allow("web", "*")
    for name in ("api", "billing"):
        mesh.service(name, envoy=False)
    mesh.healthy("billing")
    web = mesh.service(
        "web", envoy=False, upstreams=[{"DestinationName": "billing", "DestinationPeer": "other"}, "api"]
    )
    web.reaches("api")
    assert not web.call("billing").ok
    assert "an upstream gets no listener" in web.proxy.process.tail(20)
