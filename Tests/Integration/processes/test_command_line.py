# takes: 25 s
"""The command line has the output and the exit codes of Consul's, at every address of a small cluster."""

import json
import shlex

import pytest
from commands import beginning, containing, said
from harness import OPEN, SERAI, run
from harness.waiting import SECONDS

SETTING = OPEN.sized(servers=3, agents=1)
AGENT = "-http-addr 127.0.0.11:8500"
WRITTEN = "Success! Data written to: {}\n".format


@pytest.fixture(autouse=True)
def in_folder(cluster, folder, monkeypatch):
    """The files of a test are in its working directory."""
    monkeypatch.chdir(folder)


def expect(words, out=None, error=None, code=0, *, program=SERAI, stdin="", **variables):
    """Runs a command at the first server. Returns its output."""
    variables = {"CONSUL_HTTP_ADDR": "127.0.0.1:8500", **variables}
    return said(run(program, *shlex.split(words), env=variables, stdin=stdin, check=False), out, error, code)


def fails(words, error, code=1, **options):
    expect(words, "", error, code, **options)


def test_keys():
    for at in ("-http-addr 127.0.0.2:8500", AGENT):
        expect(f"kv put {at} a/b hello", WRITTEN("a/b"))
        expect(f"kv get {at} a/b", "hello\n")
    expect("kv put a/c", WRITTEN("a/c"))
    fails("kv put '' x", "Error! Failed writing data: Unexpected response code: 400 (Missing key name)\n")
    fails("kv get nope", "Error! No key exists at: nope\n")
    expect("kv get -recurse a", "a/b:hello\na/c:\n")
    expect("kv get --keys a/", "a/b\na/c\n")
    expect("kv get -keys -separator=/ ''", "a/\n")
    expect("kv get -recurse zzz", "", "")
    assert "Session          -\n" in expect("kv get -detailed a/c", beginning("CreateIndex      "))
    fails("kv put -cas -modify-index=1 a/b x", "Error! Did not write to a/b: CAS failed\n")
    fails("kv put -cas a/b x", "Must specify -modify-index with -cas!\n")
    fails("kv put -modify-index=1 a/b x", "Cannot specify -modify-index without -cas!\n")
    fails("kv delete -cas=false -modify-index=1 a/b", "Cannot specify -modify-index without -cas!\n")
    expect("kv delete nope", "Success! Deleted key: nope\n")
    expect("kv delete -recurse a", "Success! Deleted keys with prefix: a\n")


def test_flags_and_formats_of_keys():
    expect("kv put -flags=42 f -5", WRITTEN("f"))
    expect("kv export f", '[\n\t{\n\t\t"key": "f",\n\t\t"flags": 42,\n\t\t"value": "LTU="\n\t}\n]\n')
    expect("kv get -base64 f", "LTU=\n")
    expect("kv get -raw f", "-5")
    assert json.loads(expect("kv get -format=json f"))[0]["Flags"] == 42
    fails("kv delete -cas -modify-index=1 f", "Error! Did not delete key f: CAS failed\n")
    expect("kv import -", "Imported: i/1\n", stdin='[{"key":"i/1","flags":3,"value":"aGk="}]')
    expect("kv get i/1", "hi\n")
    expect("kv put -flags=0x10 f v", WRITTEN("f"))
    expect("kv import -prefix=i -", "Imported: i/f\n", stdin=expect("kv get -format=json f"))
    expect("kv export i/f", containing('"flags": 16', '"value": "dg=="'))


def test_values_from_files(folder):
    expect("kv put f @/dev/stdin", WRITTEN("f"), stdin="piped")
    expect("kv get f", "piped\n")
    fails(f"kv put f '@{folder}'", f"Error! Failed to read file: read {folder}: is a directory\n")


def test_odd_keys_keep_their_bytes():
    for key in ("ç a%2F", "x//y", "trailing/"):
        expect(f"kv put '{key}' odd", WRITTEN(key))
        expect(f"kv get '{key}'", "odd\n")


def test_sessions():
    fails("kv put -acquire f v", "Error! Missing -session (required with -acquire and -release)\n")
    session = expect("session create -ttl 30s").strip()
    expect(f"kv put -acquire -session {session} lock v", "Success! Lock acquired on: lock\n")
    expect(f"kv put -release -session {session} lock v", "Success! Lock released on: lock\n")
    expect(f"session renew {session}", f"Renewed session: {session}\n")
    expect(f"session destroy {session}", f"Destroyed session: {session}\n")


def test_the_catalog():
    expect("catalog datacenters", "dc1\n")
    assert "server-3" in expect("catalog nodes", beginning("Node      ID        Address     DC\n"))
    expect("catalog services", containing("consul\n"))
    assert expect("members", beginning("Node      Address")).count("server  ") >= 3
    fails("members -status=failed", "", 2)
    assert expect("members -status=liv").count("alive") >= 3
    peers = expect("operator raft list-peers")
    assert peers.count("leader") == 1 and peers.count("true") == 3
    expect("services register -name web -port 80 -tag a -id w1", "Registered service: web\n")
    expect("catalog services -tags", "consul\nweb         a\n")
    expect("catalog nodes -service=web", containing("server-1"))
    expect("services deregister -id w1", "Deregistered service: w1\n")


@pytest.mark.parametrize(("address", "is_warned"), [("db:80", True), ("[::1]:80", True), ("::1", False), ("db", False)])
def test_a_port_in_the_address_of_a_service_causes_a_warning(address, is_warned):
    warning = containing("contains a port") if is_warned else ""
    expect(f"services register -name far -address {address}", "Registered service: far\n", warning)
    expect("services deregister -id far")


def test_keys_with_recurse_lists_every_level_without_values():
    expect("kv put deep/a/b secret")
    expect("kv get -keys deep/", "deep/a/\n", "")
    expect("kv get -keys -recurse deep/", "deep/a/b\n", "")
    expect("kv get -keys -recurse -separator=/ deep/", "deep/a/\n", "")
    details = expect("kv get -keys -recurse -detailed deep/", containing("Key              deep/a/b\n"), "")
    assert "secret" not in details
    expect("kv delete -recurse deep")


def test_a_new_intention_may_name_the_default_namespace_and_partition():
    expect("intention create default/one default/default/two", "Created: one => two (allow)\n")
    expect("intention delete one two", "Intention deleted.\n")


def test_a_token_file_beside_a_token_causes_a_warning():
    warning = "Warning: -token-file has no effect beside -token\n"
    expect("catalog datacenters -token a -token-file missing", "dc1\n", warning)


def test_the_state_of_autopilot_has_the_metadata_of_each_server():
    assert expect("operator autopilot state").count('      Meta\n         "') == 3


def test_services_from_files(folder):
    (folder / "web.json").write_text('{"service": {"name": "db", "enable_tag_override": true, "meta": {"a_b": "c"}}}')
    expect("services register web.json", "Registered service: db\n")
    expect("services deregister web.json", "Deregistered service: db\n")
    (folder / "services").mkdir()
    (folder / "services/b.json").write_text('{"service": {"name": "b"}}')
    (folder / "services/a.hcl").write_text('service { name = "a" }')
    expect("services register services", "Registered service: a\nRegistered service: b\n")
    expect("services deregister services", "Deregistered service: a\nDeregistered service: b\n")
    (folder / "wrong.json").write_text('{"service": {"name": "b", "prot": 80}}')
    fails("services register wrong.json", containing("invalid config key service.prot"))


def test_a_lock_runs_its_command():
    expect(f"lock {AGENT} l 'echo $CONSUL_LOCK_HELD $SERAI_LOCK_KEY'", "true l/.lock\n")
    expect("lock l 'exit 3'", "", "Error running handler: exit status 3\n")
    fails("lock -child-exit-code l 'exit 3'", "Error running handler: exit status 3\n", 2)
    expect("lock -pass-stdin l cat", "hi", stdin="hi")
    fails("lock l", "Key prefix and child command must be specified\n")
    expect("kv get -keys l/", "")


def test_a_lock_has_as_many_holders_as_it_has_places():
    def nested(places, patience):
        return f"""lock -n={places} l "'{SERAI}' lock -n={places} -timeout={patience} {AGENT} l 'echo inner'" """

    expect(nested(1, "500ms"), "", beginning("Shutdown triggered or timeout during lock acquisition\n"))
    expect(nested(2, "30s"), "inner\n", "")


def test_a_lost_lock_ends_its_command(folder):
    (folder / "lose").write_text(f"'{SERAI}' session destroy $SERAI_LOCK_SESSION; sleep 3600")
    expect("lock -shell=false l2 sh lose", None, containing("Lock lost"), 1)


def test_help_and_wrong_words():
    fails("nope", beginning("Usage: serai "), 127)
    fails("", beginning("Usage: serai "), 127)
    expect("--help", beginning("Usage: serai "), "")
    expect("help kv", beginning("Usage: serai kv <subcommand>"), "")
    for command in ("kv put", "agent"):
        assert f"EXAMPLES:\n    serai {command} " in run(SERAI, "help", *command.split()).stdout
    fails("membres", containing("did you mean serai members?"), 127)
    fails("kv gte", containing("did you mean serai kv get?"))
    fails("acl policy list", containing("(ACL support disabled)\nAccess control is off."))
    fails("acl auth-method list -meta", containing("ACL support disabled"))
    fails("kv get -namespace=other a", containing("only default"))
    fails("kv get -bogus a", containing("bogus"))
    for shell in ("bash", "zsh", "fish"):
        expect(f"completion {shell}", containing("members"))
    assert "Version" in json.loads(expect("version -format=json"))
    expect("info", containing("raft:\n"))


@pytest.fixture
def key(cluster):
    cluster.servers[0].put("/v1/kv/greeting", "hi")
    return "greeting"


def test_watches(key):
    failed = expect(f"watch -type=key -key={key} 'cat; exit 3'", None, "Error executing handler: exit status 3\n", 1)
    assert json.loads(failed)["Session"] == ""
    assert json.loads(expect(f"watch -type=key -key={key}", beginning('{\n    "')))["Session"] == ""


def test_addresses(key):
    expect(f"kv get {key}", "hi\n", CONSUL_HTTP_ADDR="127.0.0.1:9", SERAI_HTTP_ADDR="127.0.0.1:8500")
    fails("kv get -http-addr=127.0.0.1:9 a", containing("connection refused\nIs an agent running there?"))


def test_connection_errors_have_hints():
    fails("kv get -http-addr=127.0.0.1:9 a", containing("systemctl start serai"))
    fails("kv get -http-addr=https://127.0.0.1:8500 a", containing("use http:// in the address"))


def test_the_program_may_be_called_consul(folder, key):
    (folder / "consul").symlink_to(SERAI)
    expect(f"kv get {key}", "hi\n", program=folder / "consul")
    fails("nope", beginning("Usage: consul "), 127, program=folder / "consul")


def test_snapshots(key):
    expect("snapshot save backup.snap", beginning("Saved and verified snapshot to index "))
    expect("snapshot inspect backup.snap", containing("\nKVs "))
    assert json.loads(expect("snapshot inspect -format=json -kvdetails backup.snap"))["Keys"]
    expect(f"""-c "'{SERAI}' snapshot inspect <(cat backup.snap)" """, containing("\nKVs "), "", program="bash")
    expect(f"kv delete {key}")
    expect("snapshot restore backup.snap", "Restored snapshot\n")
    expect(f"kv get {key}", "hi\n")


def test_configurations(folder):
    fails("agent -data-dir d -bootstrap-expct 1", containing("did you mean -bootstrap-expect?"))
    (folder / "bad.json").write_text('{"server": true, "boostrap_expect": 3}')
    fails("validate bad.json", containing("did you mean bootstrap_expect?"))
    (folder / "alone.json").write_text('{"data_dir": "/d", "bind_addr": "127.0.0.1"}')
    expect("validate alone.json", "Configuration is valid!\n", containing("Warning: retry_join: "))


def test_the_keys_of_a_new_cluster(folder):
    expect("cluster init -out keys", containing("Created cluster"))
    fails("cluster init -out keys", containing("already exists"))
    for name in ("cluster.key", "server.token", "agent.token"):
        assert (folder / "keys" / name).stat().st_mode & 0o777 == 0o600


def test_a_running_server_shows_its_log_as_its_files_do_and_without_values(cluster):
    server = cluster.servers[0]
    expect("kv put debug/key hush-hush")
    expect("kv get debug/key", "hush-hush\n")
    assert "hush" not in expect("debug log", containing("kvPut debug/key", "Committed"))
    fails(f"debug log {AGENT}", containing("send the request to a server"))
    live = json.loads(expect("debug log -from=1 -to=3 -format=json"))
    assert [entry["index"] for entry in live["entries"]] == [1, 2, 3] and "appliedIndex" in live
    assert expect("debug log -from=2 -limit=1").rstrip().split("\n")[-1].startswith("2 ")
    expect("debug snapshot", "", "No snapshots.\n")
    files = f"-data-dir '{server.data}'"
    fails(f"debug log {files}", lambda text: "in use" in text or "locked" in text)

    server.stop(within=SECONDS)
    stopped = json.loads(expect(f"debug log -from=1 -to=3 -format=json {files}"))
    for name in ("node", "cluster", "format", "entries", "findings"):
        assert stopped[name] == live[name]
    expect(f"debug snapshot {files}", "", "No snapshots.\n")
