# takes: 45 s
"""Linked datacenters have one trust domain and one set of roots."""

import uuid

import advice
import doctor
from conftest import new_folder
from datacenters import LINK_WARNINGS, OPERATOR, Datacenter, running, shared_token
from harness import eventually, run

CONFIGURATION = "/v1/connect/ca/configuration"
SERVICES = 'service_prefix "web" { policy = "write" }'


def roots(cluster):
    """The trust domain, then the roots with the active one first."""
    found = cluster.agent().get("/v1/agent/connect/ca/roots")
    return [found["TrustDomain"], *(root["RootCert"] for root in sorted(found["Roots"], key=lambda r: not r["Active"]))]


def leaf(cluster, token, service=""):
    """Without a name, it is one that no cache has."""
    path = f"/v1/agent/connect/ca/leaf/{service or f'web-{uuid.uuid4().hex[:8]}'}"
    return eventually(lambda: cluster.agent().get(path, token=token))


def is_trusted(certificate, *trusted):
    folder = new_folder()
    (folder / "roots").write_text("".join(trusted))
    (folder / "chain").write_text(certificate["CertPEM"])
    files = ["-CAfile", folder / "roots", "-untrusted", folder / "chain", folder / "chain"]
    return run("openssl", "verify", "-no-CApath", "-no-CAstore", *files, check=False).returncode == 0


def new_key():
    return run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout


def authority(folder, name, path_length, *issuer):
    """Returns the certificate and the key of a new CA."""
    key, file = folder / f"{name}.key", folder / f"{name}.pem"
    key.write_text(new_key())
    (folder / "openssl.cnf").write_text("[req]\ndistinguished_name = name\n[name]\n")
    limits = f"basicConstraints=critical,CA:true,pathlen:{path_length}"
    words = ["-config", folder / "openssl.cnf", "-subj", f"/CN={name}", "-days", "900", "-addext", limits]
    run("openssl", "req", "-x509", "-new", "-key", key, "-out", file, *words, *issuer)
    return file.read_text(), key.read_text()


def test_a_secondary_follows_the_roots_and_outlives_its_primary(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (home, far):
        far.expect(LINK_WARNINGS, "can.t follow the primary")
        domain, first = roots(home)
        assert roots(far)[0] != domain
        far.join(home)
        token = shared_token(SERVICES, home, far)
        eventually(lambda: roots(far) == [domain, first])
        oldest = leaf(far, token, "web")
        assert oldest["ServiceURI"] == f"spiffe://{domain}/ns/default/dc/dc2/svc/web" and is_trusted(oldest, first)
        for path in ("/v1/connect/ca/roots", "/v1/agent/connect/ca/roots"):
            # An agent learns of its primary a little later.
            listed = eventually(lambda path=path: far.agent().get(path)["Roots"][0]["IntermediateCerts"])
            assert listed[0].strip() in oldest["CertPEM"]

        far.agent().put(CONFIGURATION, {"Provider": "consul", "Config": {"PrivateKey": new_key(), "LeafCertTTL": "5h"}})
        second = eventually(lambda: roots(home), lambda found: len(found) == 3)[1]
        eventually(lambda: roots(far) == [domain, second, first])
        assert far.agent().get(CONFIGURATION)["Config"]["LeafCertTTL"] == "5h"
        newer, of_home = leaf(far, token), leaf(home, token)
        assert is_trusted(newer, first) and is_trusted(newer, second)

        server = far.any_server()
        home.any_server().kill()
        server.kill()
        server.start()
        assert is_trusted(leaf(far, token), second)

        server.put(f"{OPERATOR}/promote?force")
        after = eventually(lambda: roots(far), lambda found: len(found) == 4)
        assert [after[0], *after[2:]] == [domain, second, first]
        newest = leaf(far, token)
        assert is_trusted(newest, after[1]) and is_trusted(newest, second)
        assert all(is_trusted(one, *after[1:]) for one in (oldest, newer, of_home))


def test_a_primary_that_cannot_sign_is_reported_and_cached_leaves_follow_later(folder):
    def give_intermediate(path_length):
        issuer = ["-CA", folder / "root.pem", "-CAkey", folder / "root.key"]
        certificate, key = authority(folder, f"below-{path_length}", path_length, *issuer)
        config = {"RootCert": root, "IntermediateCert": certificate, "PrivateKey": key}
        home.agent().put(CONFIGURATION, {"Provider": "consul", "Config": config})

    root, _ = authority(folder, "root", 5)
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (home, far):
        far.expect("can.t follow the primary")
        give_intermediate(0)
        own = roots(far)
        far.join(home)
        token = shared_token(SERVICES, home, far)
        finding = doctor.finds(far.agent(), "mesh-ca-behind", Summary="path length")
        assert "path length" in advice.follow(far, far.agent(), finding, token=far.token('operator = "read"'))
        assert is_trusted(leaf(far, token, "web"), own[1])

        give_intermediate(1)
        moved = eventually(lambda: leaf(far, token, "web"), lambda one: is_trusted(one, root), seconds=60, pause=0.5)
        assert moved["ServiceURI"].startswith(f"spiffe://{roots(home)[0]}/")
        eventually(lambda: "PrimaryError" not in far.agent().get("/v1/connect/ca/status"))
