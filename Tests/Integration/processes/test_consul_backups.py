# takes: 60 s
# needs: consul
"""A backup of a real Consul is restored into Serai, and Serai's agents start on the data directories of Consul's."""

import gzip
import hashlib
import io
import json
import tarfile

import pages
import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, Token, Workload, eventually, free_port, run, stays
from harness.consuls import ConsulCluster
from terminal import Terminal

SETTING = PRODUCTION.sized(servers=3, agents=1)
PAGE = pages.read("docs/guides/from-consul.md")
PUBLIC_KEY = "openssl ecparam -name prime256v1 -genkey | openssl pkey -pubout"
LISTS = [
    "/v1/kv/?recurse", "/v1/query", "/v1/acl/roles", "/v1/acl/binding-rules", "/v1/acl/auth-method/ci",
    "/v1/config/service-resolver/web", "/v1/config/service-splitter/web", "/v1/config/proxy-defaults/global",
    "/v1/catalog/service/outside", "/v1/health/checks/outside", "/v1/connect/intentions",
]  # fmt: skip


def fill(consul):
    """Returns the token of the service web, and the session that holds a lock."""
    server, machine = consul.servers[0], consul.agents[0]
    token = consul.service_token(
        "web", 'key_prefix "app/" { policy = "write" }\nsession_prefix "" { policy = "write" }'
    )
    server.put("/v1/kv/app/bytes?flags=18446744073709551615", bytes(range(256)))
    server.put("/v1/kv/app/caf%C3%A9", b"")
    check = {"Name": "alive", "TTL": "10m"}
    machine.put(
        "/v1/agent/service/register",
        {"Name": "web", "Port": 80, "Check": check, "Connect": {"SidecarService": {}}},
        token=token,
    )
    machine.put("/v1/agent/check/pass/service:web", token=token)
    machine.put("/v1/agent/token/default", {"Token": token.secret})
    session = machine.put("/v1/session/create", {"TTL": "5m", "Name": "leader"}, token=token)["ID"]
    assert machine.put(f"/v1/kv/app/lock?acquire={session}", "mine", token=token) is True
    check = {
        "Name": "port",
        "ServiceID": "outside",
        "Status": "warning",
        "Definition": {"TCP": "192.0.2.1:1", "Interval": "5s"},
    }
    server.put(
        "/v1/catalog/register",
        {"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "outside"}, "Check": check},
    )
    server.post(
        "/v1/query", {"Name": "near", "Token": token.secret, "Service": {"Service": "web", "OnlyPassing": True}}
    )
    server.post(
        "/v1/connect/intentions", {"SourceName": "web", "DestinationName": "db", "Action": "allow", "Meta": {"a": "b"}}
    )
    subsets = {"v1": {"Filter": "Service.Meta.version == v1"}, "all": {}}
    for entry in [
        {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http", "local_connect_timeout_ms": 1500}},
        {"Kind": "service-resolver", "Name": "web", "DefaultSubset": "all", "Subsets": subsets, "ConnectTimeout": "7s"},
        {
            "Kind": "service-splitter",
            "Name": "web",
            "Splits": [{"Weight": 33.3, "ServiceSubset": "v1"}, {"Weight": 66.7}],
        },
    ]:
        server.put("/v1/config", entry)
    server.put("/v1/acl/role", {"Name": "shop", "ServiceIdentities": [{"ServiceName": "web"}]})
    key = run("sh", "-c", PUBLIC_KEY).stdout
    server.put("/v1/acl/auth-method", {"Name": "ci", "Type": "jwt", "Config": {"JWTValidationPubKeys": [key]}})
    server.put("/v1/acl/binding-rule", {"AuthMethod": "ci", "BindType": "role", "BindName": "shop"})
    eventually(lambda: server.get("/v1/health/service/web?passing"))
    return token, session


def lacking(theirs, ours, path=""):
    """What Consul's answer says and Serai's does not. Empty values and hashes don't count."""
    if isinstance(theirs, dict) and isinstance(ours, dict | None):
        names = theirs.keys() - {"Hash", "IntervalDuration"}
        return [line for name in names for line in lacking(theirs[name], (ours or {}).get(name), f"{path}.{name}")]
    if isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        return [line for one, other in zip(theirs, ours, strict=True) for line in lacking(one, other, path)]
    return [] if theirs == ours or not theirs or theirs == "0s" else [f"{path}: {theirs!r}, not {ours!r}"]


def files_of(folder):
    return {
        path: path.read_bytes()
        for path in folder.rglob("*")
        if path.is_file() and "serai" not in path.relative_to(folder).parts
    }


def restore_foreign_files(cluster, consul):
    """Returns what our command does with files that are not Consul's, and whether Consul answers afterwards."""
    junk, ours, server = consul.folder / "junk", consul.folder / "serai.snap", consul.servers[0]
    junk.write_text("junk")
    cluster.any_server().serai("snapshot", "save", ours)
    done = [server.serai("snapshot", "restore", file, check=False) for file in (junk, ours)]
    return done, server.ask("/v1/kv/app/lock?consistent").status


@pytest.fixture(scope="module")
def old(cluster):
    """A Consul that was saved as the guide says, and has stopped since."""
    config = {"acl": {"enable_token_persistence": True}}
    with ConsulCluster(cluster.folder / "consul", cluster, agents=1, config=config) as consul:
        consul.web, consul.session = fill(consul)
        consul.answers = {path: consul.servers[0].ask(path) for path in [*LISTS, "/v1/connect/ca/roots"]}
        consul.leaf = consul.agents[0].get("/v1/agent/connect/ca/leaf/web")["CertPEM"]
        with Terminal.at(consul.servers[0], consul.folder) as terminal:
            terminal.run(f"ln -s {consul.program} {terminal.own}/bin")
            consul.inspected = terminal.run(PAGE.block("snapshot save").code)
        consul.restores = restore_foreign_files(cluster, consul)
    consul.archive = (consul.folder / "consul.snap").read_bytes()
    return consul


def repacked(archive, change):
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        files = {member.name: tar.extractfile(member).read() for member in tar}
    change(files)
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return packed.getvalue()


def with_state(archive, change):
    """With the right checksums."""

    def replace(files):
        files["state.bin"] = change(files["state.bin"])
        sums = (f"{hashlib.sha256(files[name]).hexdigest()}  {name}\n" for name in ("meta.json", "state.bin"))
        files["SHA256SUMS"] = "".join(sums).encode()

    return repacked(archive, replace)


def test_a_damaged_backup_is_refused_with_the_cause_and_changes_nothing(cluster, old, folder):
    server = cluster.any_server()
    server.put("/v1/kv/own", "stays")
    flipped = gzip.compress(gzip.decompress(old.archive).replace(b"app/lock", b"app/luck"))
    for cause, archive in {
        "incomplete": old.archive[:-200],
        "SHA-256 of its state.bin is wrong": flipped,
        "lacks meta.json or SHA256SUMS": repacked(old.archive, lambda files: files.pop("SHA256SUMS")),
        "ends within the record": with_state(old.archive, lambda state: state[:-3]),
        "nested more than": with_state(old.archive, lambda state: state + b"\x02" + b"\x91" * 100),
    }.items():
        (folder / "bad.snap").write_bytes(archive)
        for verb in ("inspect", "restore"):
            done = server.serai("snapshot", verb, folder / "bad.snap", check=False)
            assert done.returncode == 1 and cause in done.stderr
        assert server.ask("/v1/snapshot", "PUT", archive).status == 400
    assert server.ask("/v1/kv/own?raw").text == "stays"


def test_consul_gets_no_file_that_would_destroy_it(old):
    restores, status = old.restores
    assert all(done.returncode == 1 and "the agent is Consul's" in done.stderr for done in restores)
    assert status == 200


def test_an_agent_that_does_not_describe_itself_gets_no_restore(cluster, folder):
    cluster.any_server().serai("snapshot", "save", folder / "own.snap")
    with Workload(free_port(), lambda request: (500, "busy") if "agent/self" in request.path else (405, "")) as agent:
        address = f"-http-addr=http://127.0.0.1:{agent.port}"
        done = run(SERAI, "snapshot", "restore", address, folder / "own.snap", check=False)
    assert done.returncode == 1 and "does not describe itself" in done.stderr
    assert "PUT" not in [request.method for request in agent.requests]


def test_records_of_later_versions_are_named_before_anything_is_written(cluster, old, folder):
    (folder / "later.snap").write_bytes(with_state(old.archive, lambda state: state + b"\x3c\x80\x46\xc0\x23\xa1x"))
    shown = cluster.agent().serai("snapshot", "restore", "-dry-run", folder / "later.snap").stdout
    assert all(text in shown for text in ("does not know (type 60)", "Enterprise (type 70)", "Peerings", "3 keys"))
    assert cluster.any_server().ask("/v1/kv/app/lock").status == 404


def test_serai_answers_as_consul_did_and_goes_on_above_its_indexes(cluster, old, folder):
    assert "3 keys, 1 session" in old.inspected and "left out" not in old.inspected
    server = cluster.any_server()
    (folder / "consul.snap").write_bytes(old.archive)
    with Terminal.at(server, folder) as terminal:
        terminal.run(PAGE.block("snapshot restore").code)
    for node in cluster.nodes:
        for path in LISTS:
            answer = eventually(lambda node=node, path=path: node.ask(path), lambda answer: answer.ok)
            assert not lacking(old.answers[path].json(), answer.json(), path)
            assert answer.index >= old.answers[path].index
    (lock,) = server.get("/v1/kv/app/lock", token=old.web)
    assert lock["Session"] == old.session and server.put(f"/v1/session/renew/{old.session}", token=old.web)
    assert server.put(f"/v1/kv/app/lock?cas={lock['ModifyIndex']}", "new", token=old.web) is True
    assert server.ask("/v1/kv/app/lock").index > 100_000_000
    assert server.ask("/v1/kv/other", "PUT", "x", token=old.web).status == 403
    assert server.ask("/v1/acl/bootstrap", "PUT", token=Token()).status == 403
    assert server.get("/v1/query/near/execute", token=Token())["Nodes"]
    assert old.web.secret.encode() not in gzip.decompress(server.ask("/v1/snapshot").body)


def test_an_agent_takes_over_the_data_directory_of_consul_and_leaves_its_files(cluster, old, folder):
    machine, server = old.agents[0], cluster.any_server()
    before = files_of(machine.data)
    own = {"/etc/consul.d": machine.folder, "serai-1": server.host, "agent.token": cluster.folder / "keys/agent.token"}
    with Terminal(folder) as terminal:
        terminal.start(PAGE.block("serai agent").replacing(own).code)
        eventually(lambda: "serfHealth" in server.ask(f"/v1/health/node/{machine}").text)
        services = eventually(lambda: machine.get("/v1/agent/services"), lambda _: True, what="HTTP is open")
        assert set(services) == {"web", "web-sidecar-proxy"}
        stays(lambda: server.get("/v1/health/service/web?passing"))
        # The stored default token is that of the service.
        assert machine.get("/v1/kv/app/lock", token=Token())[0]["Session"] == old.session
        assert server.get(f"/v1/session/info/{old.session}")[0]["NodeChecks"] == ["serfHealth"]
        # A certificate of each side is valid under the root of the other.
        roots = old.answers["/v1/connect/ca/roots"].json()
        leaf = machine.get("/v1/agent/connect/ca/leaf/web", token=old.web)
        assert leaf["ServiceURI"] == f"spiffe://{roots['TrustDomain']}/ns/default/dc/dc1/svc/web"
        for root, chain in ((roots, leaf["CertPEM"]), (server.get("/v1/connect/ca/roots"), old.leaf)):
            (folder / "root").write_text(root["Roots"][0]["RootCert"])
            (folder / "leaf").write_text(chain)
            run("openssl", "verify", "-CAfile", folder / "root", "-untrusted", folder / "leaf", folder / "leaf")
        machine.put("/v1/agent/service/deregister/web", token=old.web)
        assert machine.get("/v1/agent/services") == {}
    # A second start does not bring back what was deregistered.
    machine.program = [SERAI]
    machine.config |= {"retry_join": [server.host]}
    machine.start()
    assert machine.get("/v1/agent/services") == {}
    machine.kill()
    assert files_of(machine.data) == before
    eventually(lambda: not server.get("/v1/kv/app/lock")[0].get("Session"), what="the lock ends with its node")


def test_the_indexes_stay_high_after_a_restart_and_in_a_backup_of_serai(cluster, old, folder):
    index = cluster.any_server().ask("/v1/kv/app/lock").index
    cluster.any_server().serai("snapshot", "save", folder / "serai.snap")
    assert json.loads(run(SERAI, "snapshot", "inspect", "-format=json", folder / "serai.snap").stdout)["Index"] >= index
    for server in cluster.servers:
        server.kill()
    cluster.start()
    cluster.agent().put("/v1/kv/app/later", "x")
    assert cluster.agent().ask("/v1/kv/app/later").index > index
    for node in cluster.nodes:
        node.kill()
    with Cluster(folder / "new", OPEN) as new:
        new.any_server().serai("snapshot", "restore", folder / "serai.snap")
        assert new.any_server().ask("/v1/kv/app/lock").index == index
        new.any_server().put("/v1/kv/app/later", "x")
        assert new.any_server().ask("/v1/kv/app/later").index > index
