# takes: 20 s
# needs: envoy
"""A sidecar lets in only callers with a valid certificate of this mesh whose name an intention allows."""

import datetime
import json

import pytest
from harness import Mesh, eventually, request, run

SETTINGS = """
[ca]
default_ca = own
[own]
database = {0}/index
serial = {0}/serial
new_certs_dir = {0}
default_md = sha256
policy = any
unique_subject = no
[any]
commonName = optional
[leaf]
subjectAltName = critical, URI:{1}
keyUsage = critical, digitalSignature
extendedKeyUsage = clientAuth, serverAuth
"""
NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]


def day(number):
    return (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=number)).strftime("%Y%m%d%H%M%SZ")


class Authority:
    """A root certificate. It also signs leaves that no server would sign."""

    def __init__(self, folder):
        self.folder, self.root, self.key = folder, folder / "root.pem", folder / "root.key"
        (folder / "index").touch()
        (folder / "serial").write_text("01\n")
        run("openssl", "req", "-x509", *NEW_KEY, "-keyout", self.key, "-out", self.root, "-subj", f"/CN={folder.name}",
            "-days", 30, "-addext", "basicConstraints=critical,CA:TRUE",
            "-addext", "keyUsage=critical,keyCertSign,cRLSign")  # fmt: skip

    def leaf(self, uri, since=-700, until=700):
        """The certificate and its key. `since` and `until` are days from now."""
        key, wish, settings = (self.folder / name for name in ("leaf.key", "leaf.csr", "settings"))
        settings.write_text(SETTINGS.format(self.folder, uri))
        run("openssl", "req", "-new", *NEW_KEY, "-keyout", key, "-subj", "/", "-out", wish)
        made = run("openssl", "ca", "-batch", "-notext", "-config", settings, "-extensions", "leaf", "-cert", self.root,
                   "-keyfile", self.key, "-in", wish, "-startdate", day(since), "-enddate", day(until))  # fmt: skip
        return made.stdout + key.read_text()


@pytest.fixture(scope="module")
def mesh(cluster, envoy):
    with Mesh(cluster, envoy) as running:
        running.use_http()
        running.allow("web", "api")
        yield running


@pytest.fixture(scope="module")
def instances(mesh):
    found = {kind: mesh.service("api", id=f"api-{kind}", envoy=kind == "envoy") for kind in ("envoy", "built-in")}
    mesh.healthy("api", 2)
    return found | {name: mesh.register(name) for name in ("web", "cron")}


@pytest.fixture(scope="module")
def authority(cluster, instances, tmp_path_factory):
    """It becomes the mesh's root while the sidecars run."""
    own = Authority(tmp_path_factory.mktemp("known"))
    settings = json.loads(cluster.agent().serai("connect", "ca", "get-config").stdout)
    settings["Config"] |= {"RootCert": own.root.read_text(), "PrivateKey": own.key.read_text()}
    (own.folder / "ca.json").write_text(json.dumps(settings))
    cluster.agent().serai("connect", "ca", "set-config", f"-config-file={own.folder / 'ca.json'}")
    return own


@pytest.fixture(params=["envoy", "built-in"])
def api(request, mesh, instances, authority):
    instance, client = instances[request.param], mesh.client(authority.leaf(uri(mesh, "web")))
    eventually(lambda: call(instance, client), lambda answer: answer.ok, what="the sidecar knows the new root")
    return instance


def uri(mesh, service, domain=""):
    domain = domain or mesh.cluster.agent().get("/v1/connect/ca/roots")["TrustDomain"]
    return f"spiffe://{domain}/ns/default/dc/dc1/svc/{service}"


def call(instance, client):
    return request(f"https://{instance.node.host}:{instance.sidecar_port}/", tls=client)


def test_a_name_is_encoded_in_its_certificate_and_intentions_find_it(mesh, authority, api):
    agent = mesh.cluster.agent()
    for name, encoded in [("my web", "my%20web"), ("wü", "w%C3%BC")]:
        leaf = agent.get(f"/v1/agent/connect/ca/leaf/{encoded}")
        assert leaf["ServiceURI"] == uri(mesh, encoded)
        assert f"URI:{uri(mesh, encoded)}\n" in run("openssl", "x509", "-text", stdin=leaf["CertPEM"]).stdout
        client = mesh.client(leaf["CertPEM"] + leaf["PrivateKeyPEM"])
        assert not call(api, client).ok
        agent.put(f"/v1/connect/intentions/exact?source={encoded}&destination=api", {"Action": "allow"})
        eventually(lambda client=client: call(api, client).ok, what=f"{name} gets through")
        if name == "my web":
            # Earlier versions have signed it so.
            assert call(api, mesh.client(authority.leaf(uri(mesh, name)))).ok
        agent.delete(f"/v1/connect/intentions/exact?source={encoded}&destination=api")
        eventually(lambda client=client: not call(api, client).ok, what=f"{name} is refused again")


def test_only_a_valid_certificate_with_an_intention_is_let_in(mesh, instances, authority, api, folder):
    web = uri(mesh, "web")
    assert call(api, mesh.client(mesh.identity(instances["web"]))).ok
    refused = {
        "without an intention": mesh.identity(instances["cron"]),
        "without a certificate": "",
        "expired": authority.leaf(web, until=-350),
        "not yet valid": authority.leaf(web, since=350),
        "under another root": Authority(folder).leaf(web),
        "of another trust domain": authority.leaf(uri(mesh, "web", "other.consul")),
    }
    assert [what for what, identity in refused.items() if call(api, mesh.client(identity)).ok] == []
    assert call(api, mesh.client(authority.leaf(web))).ok


def test_openssl_verifies_the_certificate_of_a_sidecar(mesh, instances, api, folder):
    roots, web = folder / "roots.pem", folder / "web.pem"
    roots.write_text(mesh.roots())
    web.write_text(mesh.identity(instances["web"]))
    shown = run("openssl", "s_client", "-connect", f"{api.node.host}:{api.sidecar_port}", "-CAfile", roots,
                "-verify_return_error", "-cert", web, "-key", web, check=False).stdout  # fmt: skip
    assert "Verify return code: 0 (ok)" in shown
    assert "TLSv1.3" in shown
    assert f"URI:{uri(mesh, 'api')}" in run("openssl", "x509", "-noout", "-ext", "subjectAltName", stdin=shown).stdout
