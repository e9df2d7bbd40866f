# takes: 25 s
"""Each setting that takes a secret gets one, and each peer repeats what it is sent. None may come out."""

import contextlib
import json
import re
import secrets
import urllib.parse
import uuid
from http.server import BaseHTTPRequestHandler

import pages
import pytest
from backups import schedule, wait_for_failure
from harness import PRODUCTION, SERAI, Cluster, Token, Workload, eventually, free_port, run
from harness.clusters import merged
from identity_provider import IdentityProvider, Server
from logins import login

REFERENCE = pages.ROOT.joinpath("docs/reference/configuration.md").read_text()
SLOTS = ["default", "agent", "agent_recovery", "replication", "config_file_service_registration", "dns"]
BACK = "http://localhost:8550/oidc/callback"
ROUTES = [
    "agent/self", "agent/services", "agent/checks", "agent/metrics", "agent/members", "operator/doctor",
    "connect/ca/configuration", "connect/ca/status", "connect/ca/roots", "acl/auth-method/pods",
    "acl/auth-method/people", "acl/tokens", "operator/join-tokens", "health/state/any",
]  # fmt: skip
COMMANDS = ["doctor", "journal", "acl status", "connect status", "snapshot list", "info"]


def nested(key, value):
    for name in reversed(key.split(".")):
        value = {name: value}
    return value


class Planted(dict):
    """The secrets by the names of their settings."""

    def __missing__(self, name):
        self[name] = str(uuid.uuid4())
        return self[name]

    def settings(self, *keys):
        found = {}
        for key in keys:
            found = merged(found, nested(key, self[key]))
        return found

    def found_in(self, texts):
        return [(name, place) for name, secret in self.items() for place, text in texts.items() if secret in text]


def repeat(asked):
    """An error in the form of Vault or of S3."""
    said = " ".join([*(value for name, value in asked.headers.items() if "token" in name.lower()), asked.body.decode()])
    if asked.path.startswith("/v1/"):
        return 502, json.dumps({"errors": [f"REPEATED {said}"]})
    return 403, f"<Error><Code>REPEATED</Code><Message>{asked.headers}</Message></Error>"


class Kubernetes(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        body = json.dumps({"status": {"error": f"REPEATED {self.headers['Authorization']}"}}).encode()
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Provider(IdentityProvider):
    def exchange(self, fields, authorization):
        return 400, {"error": f"REPEATED {self.secret}"}


def configure(cluster, planted, url):
    server, agent = cluster.servers[0], cluster.agent()
    planted["acl.tokens.initial_management"] = cluster.operator.secret
    planted["join_token"] = (cluster.folder / "keys/agent.token").read_text().strip()
    planted["join_token_file"] = (cluster.folder / "keys/server.token").read_text().strip()
    planted["auto_config.intro_token"] = f"{secrets.token_hex()}.{secrets.token_hex()}.{secrets.token_hex()}"
    store = [f"snapshot_agent.aws_storage.{name}" for name in ("access_key_id", "secret_access_key", "session_token")]
    for more in [
        planted.settings("connect.ca_config.token", *store),
        {"connect": {"ca_provider": "vault", "ca_config": {"address": url, "root_pki_path": "root"}}},
        schedule("1h", aws_storage={"s3_bucket": "backups", "s3_endpoint": url, "s3_region": "eu-west-1"}),
    ]:
        server.config = merged(server.config, more)
    del agent.config["join_token_file"]
    agent.config = merged(agent.config, planted.settings("join_token", *(f"acl.tokens.{slot}" for slot in SLOTS)))
    handler = {"path": url, "header": {"X-Token": [planted["watches.header"]]}}
    watch = {"type": "nodes", "token": planted["watches.token"]}
    agent.config |= {
        "services": [{"name": "web", "token": planted["services.token"]}],
        "checks": [{"id": "disk", "name": "disk", "ttl": "1h", "token": planted["checks.token"]}],
        "watches": [watch | {"handler_type": "http", "http_handler_config": handler}],
    }


def refused_logins(cluster, planted, folder):
    """The answers to logins at providers that repeat their secrets."""
    server = cluster.servers[0]
    with Provider(folder / "provider") as provider, Server(folder, Kubernetes) as api:
        provider.secret = planted["OIDCClientSecret"]
        planted["ServiceAccountJWT"] = f"a.{secrets.token_hex()}.c"
        people = {"OIDCDiscoveryURL": provider.url, "OIDCDiscoveryCACert": provider.authority, "OIDCClientID": "serai"}
        people |= {"OIDCClientSecret": provider.secret, "AllowedRedirectURIs": [BACK]}
        pods = {"Host": api.url, "CACert": api.authority, "ServiceAccountJWT": planted["ServiceAccountJWT"]}
        for name, kind, config in [("people", "oidc", people), ("pods", "kubernetes", pods)]:
            server.put("/v1/acl/auth-method", {"Name": name, "Type": kind, "Config": config})
        begun = server.post("/v1/acl/oidc/auth-url", {"AuthMethod": "people", "RedirectURI": BACK}, token=Token())
        [state] = urllib.parse.parse_qs(urllib.parse.urlsplit(begun["AuthURL"]).query)["state"]
        ended = {"AuthMethod": "people", "State": state, "Code": "code"}
        return {
            "oidc": server.ask("/v1/acl/oidc/callback", "POST", ended, token=Token()).text,
            "kubernetes": login(server, "pods", provider.token("kubernetes")).text,
        }


def test_no_planted_secret_is_in_an_answer_a_log_or_a_backup(folder, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    planted, port = Planted(), free_port()
    url, cluster = f"http://127.0.0.1:{port}", Cluster(folder, PRODUCTION.sized(1, 1), {"log_level": "trace"})
    configure(cluster, planted, url)
    cluster.expect("")
    with Workload(port, repeat), cluster:
        server, reader = (
            cluster.servers[0],
            cluster.token('operator = "write" acl = "read" agent_prefix "" { policy = "read" }'),
        )
        texts = refused_logins(cluster, planted, folder)
        texts["s3"] = str(wait_for_failure(server, "REPEATED"))
        texts["vault"] = str(eventually(lambda: server.logged("502 REPEATED")))
        planted["secret_id"] = f'"<&{planted["a part of secret_id"]}'
        method = {"Type": "approle", "Params": {"role_id": planted["role_id"], "secret_id": planted["secret_id"]}}
        wish = {"Provider": "vault", "Config": {"Address": url, "RootPKIPath": "root", "AuthMethod": method}}
        texts["approle"] = server.ask("/v1/connect/ca/configuration", "PUT", wish).text
        (folder / "consul.token").write_text(planted["-consul-token-file"])
        texts["consul"] = str(
            run(SERAI, "migrate", "check", "-consul", url, "-consul-token-file", folder / "consul.token", check=False)
        )
        assert [peer for peer, text in texts.items() if "REPEATED" not in text] == [], texts

        stranger = cluster.add("agent")
        stranger.config = merged(stranger.config, planted.settings("auto_config.intro_token"))
        stranger.config = merged(stranger.config, {"auto_config": {"enabled": True}, "ca_file": str(server.ca_file)})
        stranger.start(wait=False)
        eventually(lambda: stranger.logged("takes no JWT"))
        for node in (server, cluster.agent()):
            texts |= {f"{node} {route}": node.ask(f"/v1/{route}", token=reader).text for route in ROUTES}
            texts |= {
                f"{node} {words}": str(node.serai(*words.split(), token=reader, check=False)) for words in COMMANDS
            }
        server.serai("snapshot", "save", folder / "backup")
        texts["backup"] = (folder / "backup").read_text("latin-1")
        assert "Initial Management Token" in texts["backup"]
        texts |= {str(file): file.read_text("latin-1") for file in (server.data / "raft").glob("*.db*")}
        for node in cluster.nodes:
            texts[f"{node} log"] = node.log.read_text()
            texts[f"{node} validate"] = str(run(SERAI, "validate", node.folder / "config.json", check=False))
    assert planted.found_in(texts) == []

    # The next test has the key of the mesh's CA. The others are old names.
    keys = re.findall(
        r"(?m)^\| `([\w.]*(?:tokens\.\w+|_token|\.token|access_key\w*|private_key))` \| string", REFERENCE
    )
    assert set(keys) - set(planted) == {"connect.ca_config.private_key", "acl.tokens.master", "acl.tokens.agent_master"}


@pytest.mark.parametrize("kind", ["ACL token", "join token", "cluster key", "private key"])
def test_a_secret_in_place_of_a_path_is_not_repeated(folder, kind):
    run(SERAI, "cluster", "init", "-out", folder / "keys")
    secret = {
        "ACL token": str(uuid.uuid4()),
        "join token": (folder / "keys/server.token").read_text().strip(),
        "cluster key": (folder / "keys/cluster.key").read_text(),
        "private key": run("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256").stdout,
    }[kind]
    telling = max(secret.split(), key=len)[-24:]
    https = ["-http-addr", f"https://127.0.0.1:{free_port()}"]
    commands = [
        ["kv", "get", f"-token-file={secret}", "a"],
        ["kv", "get", *https, f"-client-cert={folder}/none", f"-client-key={secret}", "a"],
        *([["validate", secret], ["services", "register", secret]] if not secret.startswith("-") else []),
        ["cluster", "token", "-role", "agent", f"-key={secret}"],
        ["cluster", "revoke-token", f"-file={secret}"],
        ["migrate", "check", "-consul", https[1], f"-consul-token-file={secret}"],
    ]
    base = {"data_dir": str(folder / "data"), "bind_addr": "127.0.0.1", "retry_join": ["127.0.0.2"]}
    for number, more in enumerate([
        {"join_token_file": secret},
        {"auto_config": {"enabled": True, "intro_token_file": secret}, "ca_file": secret},
        {"ports": {"https": free_port()}, "cert_file": secret, "key_file": secret},
        {"server": True, "bootstrap_expect": 1, "connect": {"ca_config": {"private_key": secret + "x"}}},
    ][: 3 + (kind == "private key")]):  # fmt: skip
        (folder / f"{number}.json").write_text(json.dumps(base | more))
        commands += [["validate", folder / f"{number}.json"]] + [
            ["agent", "-config-file", folder / f"{number}.json"]
        ] * (number != 1)
    repeated = []
    for words in commands:
        with contextlib.chdir(folder):
            done = run(SERAI, *words, check=False)
        assert done.stderr + done.stdout, words[:2]
        repeated += [line for line in (done.stderr + done.stdout).splitlines() if telling in line]
    assert repeated == []
