# takes: 450 s
# needs: envoy, prometheus, vault, tofu, terraform-provider-consul
"""A real Vault keeps the root of the mesh. Its policies and the configuration come from the guide."""

import gzip
import json
import ssl
import time

import advice
import doctor
import pages
import pytest
from company import Certificates
from conftest import new_folder
from harness import PRODUCTION, Cluster, Load, Mesh, Token, Workload, eventually, free_port, monitors, run
from harness.processes import find_program
from harness.tofu import Tofu
from harness.vaults import ServerCertificate, Vault
from identity_provider import base64url, openssl
from terminal import Terminal

PAGE = pages.read("docs/guides/mesh/vault.md")
LEAKS = pages.read("docs/guides/leaks.md")
SIGN, CREATE, LEAVE = PAGE.block("sign-intermediate"), PAGE.block("sys/mounts"), PAGE.block("sign-self-issued")
CONFIGURATION = "/v1/connect/ca/configuration"
#: Services renew these certificates within 6 s of a change of the root.
SHORT_LEAVES = {"LeafCertTTL": "60s", "SkipValidate": True}
SINGLE = PRODUCTION.sized(servers=1)


class Authority(Vault):
    """All tests share it. Each has mounts of its own."""

    def __init__(self, folder):
        self.certificates = Certificates(folder, "DNS:vault.test,IP:127.0.0.1")
        served = ServerCertificate(self.certificates.chain, self.certificates.key, self.certificates.root)
        # This cluster never runs: Vault must outlive those of the tests.
        super().__init__(Cluster(folder / "owner"), folder, certificate=served)
        self.ca_file = str(folder / "root.pem")

    def policy(self, mount, *blocks):
        rules = "".join(block.replacing({"connect-root": mount}).code for block in blocks)
        self.ask(f"sys/policy/{mount}", {"policy": rules})
        return mount

    def token(self, *policies, **options):
        return self.ask("auth/token/create", {"policies": policies, "period": "1h", **options})["auth"]["client_token"]

    def mount(self, path, life="8760h"):
        self.ask(f"sys/mounts/{path}", {"type": "pki", "config": {"max_lease_ttl": life}})

    def root_at(self, path):
        """Like Caravan's: RSA, one year, no SPIFFE name."""
        self.mount(path)
        made = self.ask(f"{path}/root/generate/internal", {"common_name": path, "ttl": "8760h"})
        return made["data"]["certificate"]

    def below(self, parent, path, **options):
        """A mount whose CA is an intermediate."""
        self.mount(path)
        wish = self.ask(f"{path}/intermediate/generate/internal", {"common_name": path, "key_type": "ec"})["data"]
        signed = self.ask(f"{parent}/root/sign-intermediate", {"csr": wish["csr"], "ttl": "8000h", **options})["data"]
        self.ask(f"{path}/intermediate/set-signed", {"certificate": "\n".join(signed["ca_chain"])})

    def settings(self, mount, **more):
        return {"Address": self.url, "CAFile": self.ca_file, "RootPKIPath": mount, **more}

    def in_files(self, mount, **more):
        return {"connect": {"ca_provider": "vault", "ca_config": self.settings(mount, **more)}}


@pytest.fixture(scope="module")
def shared():
    vault = Authority(new_folder())
    try:
        yield vault.open()
    finally:
        vault.kill()


@pytest.fixture
def vault(shared):
    shared.unseal()
    eventually(lambda: shared.is_active)
    return shared


def configure(node, config, provider="vault", **fields):
    return node.ask(CONFIGURATION, "PUT", {"Provider": provider, "Config": config, **fields}, timeout=60)


def active_root(node):
    return next(root for root in node.get("/v1/connect/ca/roots")["Roots"] if root["Active"])


def status(node):
    return node.get("/v1/connect/ca/status")


def gauge(node, name):
    return {one["Name"]: one["Value"] for one in node.get("/v1/agent/metrics")["Gauges"]}.get(name)


def leaf(node, service):
    return node.get(f"/v1/agent/connect/ca/leaf/{service}")["CertPEM"]


def is_trusted(chain, root):
    folder = new_folder()
    (folder / "root.pem").write_text(root)
    (folder / "chain.pem").write_text(chain)
    files = ["-CAfile", folder / "root.pem", "-untrusted", folder / "chain.pem", folder / "chain.pem"]
    return run("openssl", "verify", "-no-CApath", "-no-CAstore", *files, check=False).returncode == 0


def test_a_cluster_starts_while_vault_is_sealed_and_keeps_its_token_secret(vault, folder, envoy):
    root = vault.root_at("caravan")
    token = vault.token(vault.policy("caravan", SIGN))
    own = {"https://vault.example.com:8200": vault.url, "/etc/serai/vault-ca.pem": vault.ca_file, "TOKEN": token}
    file = folder / "vault.hcl"
    file.write_text(PAGE.block("ca_provider").replacing({**own, "connect-root": "caravan"}).code)
    vault.seal()
    cluster = Cluster(folder / "cluster", config={"log_level": "debug"})
    for node in cluster.nodes:
        node.program = ["sh", "-c", f'exec "$0" "$@" -config-file {file}', *node.program]
    with cluster, Mesh(cluster, envoy) as mesh:
        agent = cluster.agent()
        eventually(lambda: cluster.leader().logged("has no CA yet"), lambda lines: "Vault is sealed" in "".join(lines))
        eventually(
            lambda: agent.ask("/v1/connect/ca/roots"), lambda answer: "no CA yet: Vault is sealed" in answer.text
        )
        assert "503 Vault is sealed\nThe mesh has no CA yet" in agent.serai("connect", "status").stdout
        vault.unseal()
        assert eventually(lambda: active_root(agent))["RootCert"].strip() == root
        assert len(agent.get("/v1/connect/ca/roots")["Roots"]) == 1
        eventually(lambda: agent.serai("connect", "status").stdout, lambda shown: "ends with the CA in Vault" in shown)
        mesh.service("api", cluster.agent(2))
        mesh.allow("web", "api")
        mesh.service("web", agent, upstreams=["api"]).reaches("api")
        assert is_trusted(leaf(agent, "web"), root)

        reader, writer = (cluster.token(f'operator = "{right}"') for right in ("read", "write"))
        shown = agent.get(CONFIGURATION, token=reader)
        assert (shown["Provider"], shown["Config"]) == ("vault", vault.settings("caravan", Token="hidden"))
        # `hidden` is no way to send the token elsewhere.
        elsewhere = configure(agent, shown["Config"] | {"Address": f"http://127.0.0.1:{free_port()}"})
        assert (elsewhere.status, elsewhere.text.split(":")[0]) == (400, "Token")
        assert configure(agent, shown["Config"] | {"LeafCertTTL": "2h"}).ok
        # The token of the files is shown to nobody, and one from a request to those who may write it.
        assert agent.get(CONFIGURATION, token=writer)["Config"] == shown["Config"] | {"LeafCertTTL": "2h"}
        assert configure(agent, shown["Config"] | {"Token": token}).ok
        assert agent.get(CONFIGURATION, token=writer)["Config"] == vault.settings("caravan", Token=token)
        assert agent.get(CONFIGURATION, token=reader)["Config"] == shown["Config"]
        contents = [node.ask("/v1/agent/self").body for node in cluster.nodes]
        contents.append(gzip.decompress(agent.ask("/v1/snapshot").body))
        contents += [path.read_bytes() for path in cluster.folder.rglob("*") if path.is_file()]
        assert not any(token.encode() in content for content in contents)


def test_no_call_fails_while_the_root_moves(vault, folder, envoy):
    company = vault.root_at("company")
    vault.below("company", "shop")
    first = vault.token(vault.policy("made", SIGN, CREATE, LEAVE))
    second = vault.token(vault.policy("shop", SIGN, LEAVE))
    with Cluster(folder / "cluster") as cluster, Mesh(cluster, envoy) as mesh:
        agent = cluster.agent()
        assert configure(agent, SHORT_LEAVES, "consul").ok
        instances = [mesh.service("api", cluster.agent(2)), mesh.service("web", agent, upstreams=["api"])]
        instances.append(mesh.service("cron", agent, upstreams=["api"], envoy=False))
        for caller in instances[1:]:
            mesh.allow(caller.name, "api")
            caller.reaches("api")
        roots = [active_root(agent)["RootCert"]]

        def follow():
            """A service that knows only the previous root accepts the new certificates, too."""
            roots.append(eventually(lambda: active_root(agent)["RootCert"], lambda root: root not in roots))
            for one in instances:
                chain = eventually(
                    lambda one=one: leaf(one.node, one.name), lambda found: is_trusted(found, roots[-1]), pause=1
                )
                assert is_trusted(chain, roots[-2])

        with Load(lambda: instances[1].call("api"), "web", 0.1), Load(lambda: instances[2].call("api"), "cron", 0.1):
            assert configure(agent, vault.settings("made", Token=first, PrivateKeyBits=384, **SHORT_LEAVES)).ok
            follow()
            assert roots[-1].strip() == vault.answer("made/ca/pem").text.strip()
            assert active_root(agent)["PrivateKeyBits"] == 384
            assert configure(agent, vault.settings("shop", Token=second, **SHORT_LEAVES)).ok
            follow()
            assert roots[-1].strip() == company
            assert configure(agent, SHORT_LEAVES, "consul").ok
            follow()
        assert status(agent)["Provider"] == "consul"
        assert "Vault" not in agent.serai("connect", "status").stdout


def test_each_leader_renews_a_short_intermediate_and_says_when_vault_is_away(vault, folder):
    root = vault.root_at("short")
    vault.ask("sys/mounts/short/tune", {"max_lease_ttl": "60s", "default_lease_ttl": "60s"})
    config = vault.in_files("short", Token=vault.token(vault.policy("short", SIGN)))
    with Cluster(folder, PRODUCTION.sized(servers=3, agents=1), config) as cluster:
        agent, old = cluster.agent(), cluster.leader()
        before = eventually(lambda: active_root(agent))
        assert old.logged("lives shorter than IntermediateCertTTL")
        old.kill()
        eventually(
            lambda: active_root(agent), lambda now: now["SigningKeyID"] != before["SigningKeyID"], seconds=90, pause=1
        )
        assert [one["ID"] for one in agent.get("/v1/connect/ca/roots")["Roots"]] == [before["ID"]]
        assert "and is renewed at" in agent.serai("connect", "status").stdout

        vault.seal()
        assert is_trusted(leaf(agent, "meanwhile"), root)
        servers = [server for server in cluster.servers if server.is_running]
        eventually(lambda: [gauge(server, "serai.mesh.vault.up") for server in servers], lambda found: found == [0, 0])
        assert gauge(servers[0], "consul.mesh.active-signing-ca.expiry") <= 60
        assert "left=" in cluster.leader().logged("Vault is sealed")[0]
        shown = agent.serai("connect", "status").stdout
        assert "Vault is sealed" in shown and "The intermediate has" in shown
        anonymous = agent.serai("connect", "status", token=Token()).stdout
        assert "Vault fails since" in anonymous and vault.url not in anonymous

        last = active_root(agent)["SigningKeyID"]
        vault.unseal()
        eventually(lambda: gauge(servers[0], "serai.mesh.vault.up"), lambda found: found == 1)
        eventually(lambda: active_root(agent), lambda now: now["SigningKeyID"] != last, seconds=90, pause=1)
        assert is_trusted(leaf(agent, "afterwards"), root)


def test_doctor_and_a_real_prometheus_tell_of_a_sealed_vault(vault, folder):
    vault.root_at("watched")
    vault.ask("sys/mounts/watched/tune", {"max_lease_ttl": "60s", "default_lease_ttl": "60s"})
    config = vault.in_files("watched", Token=vault.token(vault.policy("watched", SIGN)))
    with Cluster(folder, PRODUCTION.sized(servers=1, agents=1), config) as cluster:
        agent = cluster.agent()
        eventually(lambda: active_root(agent))
        monitors.copy_files(folder / "prometheus", cluster.token((monitors.MONITORING / "policy.hcl").read_text()))
        prometheus = monitors.Prometheus(folder / "prometheus", agent)
        cluster.processes.append(prometheus.process)

        def fires():
            return "SeraiVaultUnavailable" in [alert["alertname"] for alert in prometheus.firing()]

        vault.seal()
        finding = doctor.finds(agent, "vault-failing", Command="vault operator unseal")
        eventually(fires, seconds=180, pause=1)
        own = {"VAULT_ADDR": vault.url, "VAULT_CACERT": vault.ca_file, "HOME": str(folder)}
        programs = {"vault": find_program("vault")}
        advice.follow(cluster, agent, finding, programs=programs, variables=own, typed=vault.key)
        eventually(lambda: not fires(), seconds=90, pause=1)
        assert "vault-failing" not in str(doctor.ask(agent))


def test_the_advice_of_doctor_after_a_new_root_under_the_same_name(vault, folder):
    vault.root_at("renamed")
    vault.ask("sys/mounts/renamed/tune", {"max_lease_ttl": "60s", "default_lease_ttl": "60s"})
    config = vault.in_files("renamed", Token=vault.token(vault.policy("renamed", SIGN, LEAVE)))
    with Cluster(folder, PRODUCTION.sized(servers=1, agents=1), config) as cluster:
        cluster.expect("Vault fails")
        agent = cluster.agent()
        old = eventually(lambda: active_root(agent))["ID"]
        vault.ask("sys/mounts/renamed/tune", {"max_lease_ttl": "8760h"})
        made = vault.ask("renamed/root/generate/internal", {"common_name": "renamed", "ttl": "8760h"})
        vault.ask("renamed/config/issuers", {"default": made["data"]["issuer_id"]})
        finding = doctor.finds(agent, "vault-failing", Remedy="Vault has a new root")
        advice.follow(cluster, agent, finding, token=cluster.token('operator = "write"'))
        eventually(lambda: active_root(agent)["ID"] != old)
        doctor.is_well(agent)


def test_files_move_a_running_cluster_and_bring_fresh_tokens(vault, folder):
    root, policy = vault.root_at("later"), vault.policy("later", SIGN, LEAVE)
    with Cluster(folder, SINGLE) as cluster:
        cluster.expect("Vault fails")
        server = cluster.servers[0]
        built_in = active_root(server)["RootCert"]

        def restart(token):
            server.stop()
            server.config |= vault.in_files("later", Token=token)
            server.start()

        restart(token := vault.token(policy))
        eventually(lambda: active_root(server), lambda found: found["RootCert"].strip() == root)
        assert is_trusted(leaf(server, "web"), built_in)
        vault.ask("auth/token/revoke", {"token": token})
        restart(token)
        eventually(lambda: status(server)["VaultError"], lambda text: "lookup-self: 403" in text)
        reader = cluster.token('operator = "read"')
        finding = doctor.finds(server, "vault-failing", token=reader, Remedy="fix its address or token")
        assert vault.url in advice.follow(cluster, server, finding, token=reader)
        # The mount has a new root, too.
        wish = {"common_name": "next", "key_type": "ec", "ttl": "8000h"}
        made = vault.ask("later/root/rotate/internal", wish)["data"]
        vault.ask("later/config/issuers", {"default": made["issuer_id"]})
        # The reason is that of the token which works.
        server.config |= vault.in_files("later", Token=vault.token("default"))
        server.reload()
        eventually(lambda: status(server)["VaultError"], lambda text: "sign-intermediate: 403" in text)
        server.config |= vault.in_files("later", Token=vault.token(policy))
        server.reload()
        eventually(lambda: active_root(server), lambda found: found["RootCert"].strip() == made["certificate"])
        assert is_trusted(leaf(server, "api"), root)
        eventually(lambda: not status(server)["VaultError"])
        doctor.is_well(server, reader)
        # What the API has set wins over the files.
        assert server.get(CONFIGURATION)["Config"]["Token"] == "hidden"
        # Vault would repeat a value of the wrong type in its error.
        elsewhere = {"Type": "jwt", "Params": {"jwt": "none", "role": {"token": "hidden"}}}
        assert "none is stored" in configure(server, vault.settings("later", AuthMethod=elsewhere)).text
        assert configure(server, {"Address": vault.url, "Token": "hidden"}, "consul").ok
        assert server.get(CONFIGURATION)["Config"]["Token"] == "hidden"
        eventually(lambda: server.logged("connect.ca_config names another CA"))
        assert status(server)["Provider"] == "consul"


def signed_jwt(vault, folder):
    """Sets up the method `jwt` at two paths. Vault's own `kubernetes` takes the same login, but needs a cluster."""
    openssl("genpkey", "-algorithm", "RSA", "-out", folder / "jwt.key")
    claims = {"sub": "serai", "aud": "vault", "iat": int(time.time()), "exp": int(time.time()) + 3600}
    signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    public = openssl("pkey", "-in", folder / "jwt.key", "-pubout").decode()
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "token_policies": ["logins"]}
    for path in ("workloads", "kubernetes"):
        vault.ask(f"sys/auth/{path}", {"type": "jwt"})
        vault.ask(f"auth/{path}/config", {"jwt_validation_pubkeys": [public]})
        vault.ask(f"auth/{path}/role/serai", role)
    return f"{signed}.{base64url(openssl('dgst', '-sha256', '-sign', folder / 'jwt.key', given=signed.encode()))}"


def test_the_leader_logs_in_again_and_renews_tokens(vault, folder):
    vault.root_at("logins")
    vault.policy("logins", SIGN)
    vault.ask("sys/auth/approle", {"type": "approle"})
    vault.ask("auth/approle/role/serai", {"token_policies": ["logins"], "token_ttl": "6s", "token_max_ttl": "9s"})

    def write_secret():
        made = vault.ask("auth/approle/role/serai/secret-id", {"num_uses": 100})["data"]["secret_id"]
        (folder / "secret-id").write_text(made + "\n")
        return made

    def logins(secret):
        found = vault.ask("auth/approle/role/serai/secret-id/lookup", {"secret_id": secret})["data"]
        return 100 - found["secret_id_num_uses"]

    vault.ask("auth/approle/role/serai", {"secret_id_num_uses": 100})
    (folder / "role-id").write_text(vault.ask("auth/approle/role/serai/role-id")["data"]["role_id"])
    write_secret()
    method = PAGE.block("auth_method {").replacing({"/etc/serai": folder}).code
    (folder / "login.hcl").write_text(f"connect {{\nca_config {{\n{method}}}\n}}\n")
    cluster = Cluster(folder / "cluster", SINGLE, vault.in_files("logins"))
    server = cluster.servers[0]
    server.program = ["sh", "-c", f'exec "$0" "$@" -config-file {folder}/login.hcl', *server.program]
    with cluster:
        eventually(lambda: active_root(server))
        secret = write_secret()
        eventually(lambda: logins(secret), lambda count: count >= 2, what="two logins with the new file", pause=1)
        # The files of the servers are for their own Vault.
        elsewhere = server.get(CONFIGURATION)["Config"] | {"Address": f"https://127.0.0.1:{free_port()}"}
        assert "a request can't choose files" in configure(server, elsewhere).text
        for change in ({"Namespace": "thief"}, {"TLSSkipVerify": True}):
            assert "a request can't choose files" in configure(server, elsewhere | {"Address": vault.url} | change).text
        assert configure(server, elsewhere | {"Address": vault.url, "LeafCertTTL": "2h"}).ok

        jwt = {"role": "serai", "jwt": signed_jwt(vault, folder)}
        for method in ({"Type": "jwt", "MountPath": "workloads"}, {"Type": "kubernetes"}):
            before = active_root(server)
            assert configure(server, vault.settings("logins", AuthMethod={**method, "Params": jwt})).ok
            after = active_root(server)
            assert after["ID"] == before["ID"] and after["SigningKeyID"] != before["SigningKeyID"]
        shown = server.get(CONFIGURATION, token=cluster.token('operator = "read"'))
        assert shown["Config"]["AuthMethod"]["Params"] == {"role": "serai", "jwt": "hidden"}

        token = vault.token("logins", period="20s")
        assert configure(server, vault.settings("logins", Token=token)).ok
        eventually(lambda: vault.ask("auth/token/lookup", {"token": token})["data"].get("last_renewal"), pause=1)
        assert configure(server, vault.settings("logins", Token=vault.token("logins", renewable=False))).ok
        assert server.logged("the token for Vault ends and can't be renewed")


def test_settings_are_obeyed_or_refused_with_their_cause(vault, folder):
    vault.root_at("plain")
    vault.root_at("other")
    vault.below("other", "narrow", permitted_dns_domains="example.com")
    policies = [vault.policy(mount, SIGN) for mount in ("plain", "other", "narrow", "missing")]
    good = vault.settings("plain", Token=vault.token(*policies))
    (folder / "cas").mkdir()
    (folder / "cas/issuing.pem").write_text(vault.certificates.issuing)
    with Cluster(folder / "cluster", SINGLE) as cluster:
        cluster.expect(CONFIGURATION)
        server = cluster.servers[0]
        from_file = {"Type": "jwt", "Params": {"path": f"{folder}/cas/issuing.pem"}}
        for change, cause in [
            ({"Address": f"https://127.0.0.1:{free_port()}"}, "connection refused"),
            ({"CAFile": ""}, "certificate verify failed"),
            ({"CAFile": str(folder / "none")}, "CAFile: "),
            ({"TLSServerName": "other.test"}, "other.test"),
            ({"Token": "not-a-token"}, "lookup-self: 403"),
            ({"Token": vault.token("default")}, "plain/root/sign-intermediate: 403"),
            ({"RootPKIPath": "missing"}, "Vault has no CA at missing"),
            ({"RootPKIPath": "narrow"}, "permitted subtree violation"),
            ({"Token": "", "AuthMethod": from_file}, "a request can't choose files"),
        ]:
            answer = configure(server, good | change)
            assert not answer.ok and cause in answer.text, change
        assert server.get(CONFIGURATION)["Provider"] == "consul"
        for change in [
            {"CAFile": "", "CAPath": str(folder / "cas"), "TLSServerName": "vault.test"},
            {"CAFile": "", "TLSSkipVerify": True, "TLSServerName": "other.test", "IntermediatePKIPath": "unused"},
        ]:
            assert configure(server, good | change).ok
        assert "IntermediatePKIPath" in server.logged("have no effect")[0]

        # The policy does not let the old root sign the new one.
        moved = good | {"RootPKIPath": "other"}
        assert "sign-self-issued: 403" in configure(server, moved).text
        assert active_root(server)["Name"] == "plain"
        assert configure(server, moved, ForceWithoutCrossSigning=True).ok
        assert active_root(server)["Name"] == "other"


def test_namespaces_and_a_client_certificate_are_sent(vault, folder):
    """Only Vault Enterprise has namespaces. So a proxy takes the header, and demands the certificate."""
    vault.root_at("spaces")
    own, port = vault.certificates, free_port()
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=own.root)
    tls.load_cert_chain(own.chain, own.key)
    tls.verify_mode = ssl.CERT_REQUIRED

    def respond(asked):
        answer = vault.answer(asked.path.removeprefix("/v1/"), asked.body or None, asked.headers["X-Vault-Token"])
        return answer.status, answer.text

    config = vault.settings("spaces", Token=vault.token(vault.policy("spaces", SIGN)))
    config |= {"Address": f"https://127.0.0.1:{port}", "Namespace": "team", "RootPKINamespace": "admin/pki"}
    pair = {"CertFile": str(own.chain), "KeyFile": str(own.key)}
    in_files = {"connect": {"ca_provider": "vault", "ca_config": config | pair}}
    with Workload(port, respond, tls=tls) as proxy, Cluster(folder, SINGLE, in_files) as cluster:
        server = cluster.servers[0]
        eventually(lambda: active_root(server)["Name"] == "spaces")
        assert not configure(server, config).ok
        assert configure(server, config | pair | {"LeafCertTTL": "2h"}).ok
        of_node = {"CertFile": str(server.data / "node.pem"), "KeyFile": str(server.data / "node-key.pem")}
        for change in (of_node, pair | {"Address": vault.url}):
            assert "CertFile: a request can't choose files" in configure(server, config | change).text
        sent = {(asked.path.split("/")[2], asked.headers["X-Vault-Namespace"]) for asked in list(proxy.requests)}
        assert sent == {("auth", "team"), ("spaces", "admin/pki")}


def test_each_kind_of_key_that_vault_makes_is_used_or_refused_with_its_cause(vault, folder, envoy):
    kinds = [("rsa", 3072, False), ("rsa", 2048, True), ("ec", 384, False), ("ec", 521, False), ("ed25519", 0, False)]
    with Cluster(folder, SINGLE) as cluster, Mesh(cluster, envoy) as mesh:
        server = cluster.servers[0]

        def move(kind, bits, has_pss):
            mount = f"kind-{kind}-{bits}"
            vault.mount(mount)
            wish = {"common_name": mount, "ttl": "8760h", "key_type": kind, "key_bits": bits, "use_pss": has_pss}
            vault.ask(f"{mount}/root/generate/internal", wish)
            config = vault.settings(mount, Token=vault.token(vault.policy(mount, SIGN)))
            return configure(server, config, ForceWithoutCrossSigning=True)

        assert "use P-256, P-384, P-521, RSA or Ed25519" in move("ec", 224, False).text
        for number, kind in enumerate(kinds):
            assert move(*kind).ok, kind
            assert active_root(server)["PrivateKeyType"] == kind[0]
            mesh.allow(f"web-{number}", f"api-{number}")
            mesh.service(f"api-{number}", envoy=False)
            mesh.service(f"web-{number}", upstreams=[f"api-{number}"]).reaches(f"api-{number}")
            assert is_trusted(leaf(server, f"web-{number}"), active_root(server)["RootCert"])


def test_a_leaked_token_is_replaced_as_the_guide_says(vault, folder):
    leaked = vault.token(vault.policy("leaky", SIGN, CREATE))
    with Cluster(folder / "cluster", SINGLE) as cluster, Terminal.at(cluster.agent(), folder) as terminal:
        cluster.expect("Vault fails")
        server = cluster.agent()
        assert configure(server, vault.settings("leaky", Token=leaked)).ok
        terminal.run(f"export VAULT_ADDR={vault.url} VAULT_CACERT={vault.ca_file} VAULT_TOKEN={vault.root}")
        own = {"connect-root": "leaky", "$LEAKED": leaked, "vault token": f"{find_program('vault')} token"}
        terminal.follow(LEAKS.block("vault token revoke").replacing(own))
        assert vault.answer("auth/token/lookup-self", token=leaked).status == 403
        assert vault.answer("auth/token/lookup-self", token=server.get(CONFIGURATION)["Config"]["Token"]).ok
        assert is_trusted(leaf(server, "web"), vault.answer("leaky/ca/pem").text)


def test_the_command_of_the_guide_and_terraform_set_the_root(vault, folder):
    token = vault.token(vault.policy("connect-root", SIGN, CREATE))
    with Cluster(folder / "cluster", PRODUCTION.sized(servers=1, agents=1)) as cluster:
        agent, operator = cluster.agent(), cluster.token('operator = "write"')
        with Terminal.at(agent, folder, operator) as terminal:
            terminal.run(f"VAULT_ADDR={vault.url} VAULT_CACERT={vault.ca_file} VAULT_TOKEN={token}")
            terminal.follow(PAGE.block("set-config"))
        assert active_root(agent)["RootCert"].strip() == vault.answer("connect-root/ca/pem").text.strip()

        tofu = Tofu(new_folder(), agent.environment(operator))
        config = vault.settings("connect-root", Token=token, IntermediatePKIPath="unused", LeafCertTTL="90m")
        forms = [{"config_json": json.dumps(config | {"PrivateKeyBits": 256}, sort_keys=True, separators=(",", ":"))}]
        forms.append({"config": config | {"PrivateKeyBits": "256", "TLSSkipVerify": "false"}})
        for number, form in enumerate(forms):
            tofu.write(
                {"resource": {"consul_certificate_authority": {f"mesh{number}": {"connect_provider": "vault", **form}}}}
            )
            if number == 0:
                tofu.init()
            tofu.apply()
            assert tofu.plan() == []
