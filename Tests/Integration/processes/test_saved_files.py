# takes: 25 s
"""Files as people save and replace them: other encodings, Consul's old keys, `validate`, and `auto_reload_config`."""

import base64
import json
import socket
import ssl
import subprocess

import pytest
from harness import SERAI, Cluster, Node, Setting, Token, eventually, run, stays

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

FORMS = ["utf-8", "utf-8-sig"]
RELOADED, REFUSED = "the configuration was reloaded", "the new configuration has an error"


def save(file, text, encoding):
    """With CRLF."""
    file.write_bytes(text.replace("\n", "\r\n").encode(encoding))
    return file


def certificate(folder, name, encoding="utf-8-sig"):
    """Signed by itself. Returns it as a client gets it."""
    folder.mkdir(exist_ok=True)
    kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}"]
    run("openssl", "req", "-x509", *kind, "-keyout", folder / "key.pem", "-out", folder / "cert.pem")
    made = ssl.PEM_cert_to_DER_cert((folder / "cert.pem").read_text())
    for file in (folder / "key.pem", folder / "cert.pem"):
        save(file, file.read_text(), encoding)
    return made


def served(node, port):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2", "http/1.1"])
    with socket.create_connection((node.host, node.port(port)), timeout=20) as plain, context.wrap_socket(plain) as tls:
        return tls.getpeercert(binary_form=True)


def point(link, target):
    """Replaces a symbolic link in one step, as Kubernetes does."""
    new = link.with_name("new-link")
    new.symlink_to(target)
    new.rename(link)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The server turns access control on with the old keys. The join tokens come from Windows."""
    made = Cluster(tmp_path_factory.mktemp("cluster"), Setting(servers=1, agents=1))
    server = made.servers[0].config
    del server["acl"]
    server |= {"acl_datacenter": "dc1", "acl_default_policy": "deny", "acl_master_token": made.operator.secret}
    for file in (made.folder / "keys").glob("*.token"):
        save(file, file.read_text(), "utf-8-sig")
    with made:
        yield made


def test_old_keys_turn_access_control_on(cluster):
    cluster.expect("ACL|Permission denied")
    for node in cluster.nodes:
        assert node.ask("/v1/kv/old", "PUT", "1", token=Token()).status == 403
        assert node.put("/v1/kv/old", "1")
    assert cluster.servers[0].logged("acl_master_token is an old name: use acl.tokens.initial_management")
    assert not cluster.servers[0].logged(cluster.operator.secret)


@pytest.mark.parametrize("encoding", FORMS)
def test_commands_read_every_form(cluster, folder, encoding):
    agent, name = cluster.agent(), encoding.replace("-", "")

    def saved(text):
        return save(folder / "saved", text, encoding)

    rules = 'key "é" {\n  policy = "read"\n}\n'
    agent.serai("acl", "policy", "create", "-name", name, "-rules", f"@{saved(rules)}")
    assert agent.get(f"/v1/acl/policy/name/{name}")["Rules"] == rules
    agent.serai("config", "write", saved(f'Kind = "service-defaults"\n  Name = "{name}"\n'))
    assert agent.get(f"/v1/config/service-defaults/{name}")["Name"] == name
    agent.serai("services", "register", saved(f'service {{\n  name = "{name}"\n}}\n'))
    assert name in agent.get("/v1/agent/services")
    intention = {"SourceName": name, "DestinationName": "db", "Action": "allow"}
    assert name in agent.serai("intention", "create", "-file", saved(json.dumps(intention, indent=2))).stdout
    template = saved(f'TemplatedPolicy "builtin/service" {{\n  Name = "{name}"\n}}\n')
    assert name in agent.serai("acl", "token", "create", "-templated-policy-file", template).stdout

    exported = saved(json.dumps([{"key": name, "value": "aGk="}], indent=2))
    with exported.open("rb") as piped:
        subprocess.run([SERAI, "kv", "import", "-"], stdin=piped, env=agent.environment(), check=True, timeout=60)
    assert agent.serai("kv", "get", name).stdout == "hi\n"
    agent.serai("kv", "put", "-base64", name, f"@{saved('aG8=')}")
    assert agent.serai("kv", "get", name).stdout == "ho\n"
    # A raw value keeps every byte.
    agent.serai("kv", "put", name, f"@{saved(rules)}")
    assert base64.b64decode(agent.get(f"/v1/kv/{name}")[0]["Value"]) == (folder / "saved").read_bytes()

    token = save(folder / "token", f"{cluster.operator.secret}\u00a0\u200b\n", encoding)
    options = ["-ca-file", saved(agent.ca_file.read_text()), "-token-file", token]
    assert "server-1" in agent.serai("members", *options, token=Token()).stdout
    key = saved((cluster.folder / "keys/cluster.key").read_text())
    key.chmod(0o600)
    assert run(SERAI, "cluster", "token", "-role", "agent", "-key", key).stdout.startswith("serai-agent-1.")


def test_a_file_that_cant_be_read_is_refused_with_its_cause(cluster, folder):
    def refusal(*words):
        done = cluster.agent().serai(*words, check=False)
        assert done.returncode
        return done.stderr

    file = folder / "saved"
    save(file, '\nkey "é" { policy = "read" }', "latin-1")
    assert "not UTF-8 in line 2" in refusal("acl", "policy", "create", "-name", "a", "-rules", f"@{file}")
    save(file, 'key "a" { policy = "read\u00a0" }', "utf-8")
    assert "no-break space" in refusal("acl", "policy", "create", "-name", "a", "-rules", f"@{file}")
    save(file, 'Kind = "proxy-defaults"\nName = "global"\nConfig {\n\u00a0 protocol = "http"\n}', "utf-8")
    assert ":4:1: a no-break space" in refusal("config", "write", file)
    for encoding in ("utf-16", "utf-16-le"):
        assert "UTF-16" in refusal("members", "-token-file", save(file, "secret", encoding))
    assert "saved with CRLF" in refusal("audit", "verify", save(file, "{}\n", "utf-8"))
    file.write_bytes(ssl.PEM_cert_to_DER_cert(cluster.agent().ca_file.read_text()))
    assert "DER" in refusal("members", "-ca-file", file)


def test_validate_reports_everything_in_one_run(folder):
    (folder / "a.hcl").write_text(f'data_dir = "{folder}/data"\nbind_addr = "127.0.0.1"\nretry_join = ["a"]\n')
    done = run(SERAI, "validate", folder)
    assert done.stdout == "Configuration is valid!\n" and "nothing to join with" in done.stderr
    assert json.loads(run(SERAI, "validate", "-format=json", folder).stdout)["Valid"] is True

    (folder / "b.hcl").write_text('log_levl = "info"\nnode_name = "a b"\n')
    (folder / "c.json").write_text('{"service": {"port": 80}}')
    done = run(SERAI, "validate", folder, check=False)
    assert done.returncode == 1 and done.stderr.count("Config validation failed: ") == 3
    done = run(SERAI, "validate", "-format=json", folder, check=False)
    report = json.loads(done.stdout)
    assert done.returncode == 1 and report["Valid"] is False
    places = [(error["File"], error["Line"], error["Column"]) for error in report["Errors"]]
    assert places == [(f"{folder}/b.hcl", 1, 1), (f"{folder}/b.hcl", 2, 1), (f"{folder}/c.json", 1, 13)]
    assert "nothing to join with" in report["Warnings"][0]["Message"]


def test_changed_files_are_reloaded(cluster, folder):
    """The files are behind a symbolic link to a folder, as in a volume of Kubernetes."""
    agent, files, current = cluster.add("agent"), folder / "serai.d", folder / "current"
    files.mkdir()
    first = certificate(folder / "first", "first")
    point(current, folder / "first")
    (folder / "first/web.hcl").write_text('service { name = "a" }')
    (files / "web.hcl").symlink_to(current / "web.hcl")
    agent.config["tls"] = {"defaults": {"cert_file": f"{current}/cert.pem", "key_file": f"{current}/key.pem"}}
    agent.config["ports"]["http"] = 8500
    agent.config["acl"]["tokens"]["config_file_service_registration"] = cluster.service_token("a", "b", "c").secret
    words = ["agent", "-auto-reload-config", "-config-file", agent.write_config(), "-config-dir", files]
    process = cluster.spawn("reloading", [SERAI, *words])
    cluster.expect(REFUSED)

    def services():
        variables = {"CONSUL_HTTP_ADDR": f"{agent.host}:8500", "CONSUL_HTTP_TOKEN": cluster.operator.secret}
        return run(SERAI, "catalog", "services", "-node", agent.name, env=variables, check=False).stdout.split()

    def logged(text):
        return process.log.read_text().count(text)

    eventually(lambda: services() == ["a"] and logged("Serai agent running"), seconds=60)
    assert served(agent, "https") == served(agent, "grpc_tls") == first

    second = certificate(folder / "second", "second")
    (folder / "second/web.hcl").write_text('service { name = "b" }')
    point(current, folder / "second")
    eventually(lambda: services() == ["b"])
    eventually(lambda: served(agent, "https") == served(agent, "grpc_tls") == second)

    # A bad file changes nothing. Saving it again adds no second error.
    for _ in range(2):
        (folder / "new").write_text('service { name = "c" }\nlog_levl = "info"')
        (folder / "new").rename(files / "more.hcl")
        eventually(lambda: logged(REFUSED))
        stays(lambda: logged(REFUSED) == 1 and services() == ["b"], seconds=1.5)
    (files / "more.hcl").write_text('service { name = "c" }')
    eventually(lambda: services() == ["b", "c"])
    (files / "more.hcl").unlink()
    eventually(lambda: services() == ["b"])

    # A key that does not fit the certificate changes nothing, until the certificate follows.
    third, errors = certificate(folder / "third", "third", "utf-8"), logged(REFUSED)
    (folder / "third/key.pem").rename(current / "key.pem")
    eventually(lambda: logged(REFUSED) > errors)
    assert served(agent, "https") == second
    (folder / "third/cert.pem").rename(current / "cert.pem")
    eventually(lambda: served(agent, "https") == served(agent, "grpc_tls") == third)
    assert logged(RELOADED) >= 3
