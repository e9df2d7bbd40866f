# takes: 20 s
# root: the node gets an /etc/hosts of its own
"""Checks reach the services that those of Consul reach, and say why they don't."""

import contextlib
import socket
import ssl

import pytest
from harness import OPEN, SERAI, Cluster, Workload, eventually, free_port, run, stays

NAMES = ["my_app.test", "xn--bcher-kva.test", "plain.test"]
P256 = ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Three CAs: one in SSL_CERT_FILE, one in SSL_CERT_DIR under any name, and an unknown one."""
    folder = tmp_path_factory.mktemp("authorities")
    for name in ("file", "folder", "unknown"):
        own = ["-keyout", folder / f"{name}.key", "-out", folder / f"{name}.pem", "-subj", f"/CN={name}"]
        run("openssl", "req", "-x509", "-newkey", *P256, "-nodes", "-days", 2, *own)
    (folder / "trusted").mkdir()
    (folder / "trusted/company").write_text((folder / "folder.pem").read_text())
    (folder / "trusted/notes.txt").write_text("no certificate")
    (folder / "hosts").write_text(f"127.0.0.1 localhost other_app.test {' '.join(NAMES)}\n")
    (folder / "names").write_text("subjectAltName=" + ",".join(f"DNS:{name}" for name in NAMES))
    return folder


@pytest.fixture(scope="module")
def cluster(files):
    made = Cluster(files / "cluster", OPEN)
    variables = [f"SSL_CERT_FILE={files}/file.pem", f"SSL_CERT_DIR={files}/missing:{files}/trusted"]
    hosts = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', files / "hosts"]
    made.agent().program = [*hosts, "env", *variables, SERAI]
    with made:
        yield made


def service(files, authority="file", key=P256, days=2):
    port = free_port()
    own, signer = files / str(port), ["-CA", files / f"{authority}.pem", "-CAkey", files / f"{authority}.key"]
    wish = run("openssl", "req", "-new", "-newkey", *key, "-nodes", "-keyout", f"{own}.key", "-subj", "/CN=app").stdout
    run("openssl", "x509", "-req", *signer, "-days", days, "-extfile", files / "names", "-out", own, stdin=wish)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(own, f"{own}.key")
    return Workload(port, lambda _: "fine", tls=context)


def results(node, *checks):
    for number, check in enumerate(checks):
        node.put("/v1/agent/check/register", {"Name": str(number), "Interval": "1s"} | check)
    found = eventually(lambda: node.get("/v1/agent/checks").values(), lambda rows: all(row["Output"] for row in rows))
    for row in found:
        node.put(f"/v1/agent/check/deregister/{row['CheckID']}")
    return [(row["Status"], row["Output"]) for row in found]


def both(host, port):
    return [{"HTTP": f"https://{host}:{port}/"}, {"TCP": f"{host}:{port}", "TCPUseTLS": True}]


@pytest.mark.parametrize(
    ("host", "options"),
    [
        ("plain.test", {"authority": "folder"}),
        ("plain.test", {"key": ["ed25519"]}),
        ("plain.test", {"key": ["ec", "-pkeyopt", "ec_paramgen_curve:P-521"]}),
        ("my_app.test", {}),
        ("Bücher.test", {}),
    ],
)
def test_a_check_passes(cluster, files, host, options):
    with service(files, **options) as running:
        found = results(cluster.agent(), *both(host, running.port))
    assert [status for status, _ in found] == ["passing"] * 2, found


@pytest.mark.parametrize(
    ("host", "options", "reason"),
    [
        ("plain.test", {"authority": "unknown"}, "signed by unknown authority"),
        ("my_app.test", {"authority": "unknown"}, "signed by unknown authority"),
        ("plain.test", {"days": -1}, "certificate has expired"),
        ("other_app.test", {}, "not valid for other_app.test"),
    ],
)
def test_a_failed_handshake_has_its_reason(cluster, files, host, options, reason):
    with service(files, **options) as running:
        found = results(cluster.agent(), *both(host, running.port))
    assert all(status == "critical" and reason in output for status, output in found), found


def test_a_port_may_have_a_name(cluster):
    with socket.create_server(("127.0.0.1", 80)):
        assert results(cluster.agent(), {"TCP": "localhost:http"})[0][0] == "passing"


def test_a_short_time_to_deregister_is_raised_to_a_minute(cluster):
    node, check = cluster.agent(), {"TTL": "1h", "DeregisterCriticalServiceAfter": "1s"}
    node.put("/v1/agent/service/register", {"Name": "slow", "Check": check})
    node.put("/v1/agent/check/fail/service:slow")
    stays(lambda: "slow" in node.get("/v1/agent/services"), seconds=3)
    node.put("/v1/agent/service/deregister/slow")


def test_the_old_names_of_the_certificate_count_for_xds_and_a_failed_handshake_is_logged(cluster, files):
    node = cluster.agent()
    node.kill()
    node.config |= {"cert_file": str(files / "file.pem"), "key_file": str(files / "file.key")}
    node.config["ports"]["grpc_tls"] = 8503
    node.start()

    def shake(authority):
        context = ssl.create_default_context(cafile=files / f"{authority}.pem")
        context.check_hostname = False
        with socket.create_connection((node.host, 8503), 5) as plain, context.wrap_socket(plain):
            pass

    eventually(lambda: node.logged("agent running")[1:])
    shake("file")
    with contextlib.suppress(ssl.SSLError):
        shake("unknown")
    assert "address=127.0.0.1" in eventually(lambda: node.logged("TLS handshake of a gRPC client failed"))[0]
