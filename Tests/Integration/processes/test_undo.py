# takes: 50 s
"""`serai undo` and the history of records, at a client agent with default deny."""

import base64
import json
import re
import subprocess
import time

import pytest
from harness import SERAI, eventually, run
from terminal import typed_command
from undoing import history, last_index, tree, undo, write_tree


def without_indexes(record):
    return {name: value for name, value in record.items() if name not in ("CreateIndex", "ModifyIndex")}


def test_all_that_a_deleted_token_did_goes_back(cluster):
    agent = cluster.agent()
    policy = agent.put("/v1/acl/policy", {"Name": "shop", "Rules": 'key_prefix "shop/" { policy = "write" }'})["ID"]
    role = agent.put("/v1/acl/role", {"Name": "shop", "Policies": [{"ID": policy}]})["ID"]
    user = cluster.keep(*map(agent.put("/v1/acl/token", {"Roles": [{"ID": role}]}).get, ("SecretID", "AccessorID")))
    key = run("openssl", "pkey", "-pubout", stdin=run("openssl", "genpkey", "-algorithm", "RSA").stdout).stdout
    agent.put("/v1/acl/auth-method", {"Name": "jobs", "Type": "jwt", "Config": {"JWTValidationPubKeys": [key]}})
    rule = agent.put("/v1/acl/binding-rule", {"AuthMethod": "jobs", "BindType": "role", "BindName": "shop"})["ID"]
    query = agent.post("/v1/query", {"Name": "shops", "Token": user.secret, "Service": {"Service": "shop"}})["ID"]
    legacy = {"SourceName": "app", "DestinationName": "cart", "Action": "allow"}
    intention = agent.post("/v1/connect/intentions", legacy)["ID"]
    permissions = [{"Action": "allow", "HTTP": {"PathPrefix": "/open"}}]
    entries = [
        {"Kind": "service-defaults", "Name": "Shop", "Protocol": "http"},
        {"Kind": "service-resolver", "Name": "shop", "ConnectTimeout": "90s", "Subsets": {"v1": {"OnlyPassing": True}}},
        {"Kind": "service-splitter", "Name": "shop", "Splits": [{"Weight": 100, "ServiceSubset": "v1"}]},
        {"Kind": "service-intentions", "Name": "shop", "Sources": [{"Name": "web", "Permissions": permissions}]},
    ]
    for entry in entries:
        agent.put("/v1/config", entry)
    paths = [f"/v1/config/{entry['Kind']}/{entry['Name']}" for entry in reversed(entries)]
    paths += ["/v1/config/service-intentions/cart", f"/v1/query/{query}", f"/v1/acl/binding-rule/{rule}"]
    paths += [f"/v1/acl/role/{role}", f"/v1/acl/policy/{policy}"]
    victim = cluster.token()
    pipeline = cluster.token(Description="pipeline", Policies=[{"Name": "global-management"}])

    def records():
        lists = ("config/", "query", "acl/policies", "acl/roles", "acl/binding-rules")
        return [[without_indexes(row) for row in agent.get(f"/v1/{name}")] for name in lists]

    before = records()
    for path in paths:
        agent.delete(path, token=pipeline)
    # These take the names of the deleted records, or need each other.
    agent.put("/v1/acl/policy", {"Name": "shop"}, token=pipeline)
    agent.post("/v1/query", {"Name": "shops", "Service": {"Service": "other"}}, token=pipeline)
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "new", "Protocol": "http"}, token=pipeline)
    agent.put("/v1/config", {"Kind": "service-splitter", "Name": "new", "Splits": [{"Weight": 100}]}, token=pipeline)
    agent.delete(f"/v1/acl/token/{victim.accessor}", token=pipeline)
    agent.delete(f"/v1/acl/token/{pipeline.accessor}")
    broken, second = records(), cluster.token(Policies=[{"Name": "global-management"}])

    report = undo(agent, "-by", "pipeline", "-since", "10m", token=second)
    assert records() == before and report["Warnings"] == ["changes of these kinds stay: token"]
    assert user.secret not in json.dumps([report, history(agent, "query:shops")])
    assert agent.get(f"/v1/connect/intentions/{intention}")["Action"] == "allow"
    assert victim.accessor not in agent.ask("/v1/acl/tokens").text
    eventually(lambda: agent.ask("/v1/kv/shop/a", "PUT", b"1", token=user).ok)
    undo(agent, "-by", second.accessor, "-since", "10m")
    assert records() == broken


def test_a_plan_keeps_a_change_that_comes_after_it(cluster):
    agent, author = cluster.agent(), cluster.token(Policies=[{"Name": "global-management"}])
    policy = agent.put("/v1/acl/policy", {"Name": "raced"})["ID"]
    role = agent.put("/v1/acl/role", {"Name": "raced"}, token=author)["ID"]
    query = agent.post("/v1/query", {"Name": "raced", "Service": {"Service": "a"}})["ID"]

    def write_all(word, token=None):
        agent.put(f"/v1/acl/policy/{policy}", {"Name": "raced", "Description": word}, token=token)
        agent.put(f"/v1/acl/role/{role}", {"Name": "raced", "Description": word}, token=token)
        agent.put(f"/v1/query/{query}", {"Name": "raced", "Service": {"Service": word}}, token=token)
        agent.put("/v1/config", {"Kind": "service-defaults", "Name": "raced", "Meta": {"a": word}}, token=token)
        agent.put("/v1/kv/raced", word.encode(), token=token)

    write_all("mistake", author)
    writes = agent.get(f"/v1/operator/journal/undo?by={author.accessor}&since=1h")["Writes"]
    write_all("later")
    assert len(writes) == 5
    for write in writes:
        answer = agent.ask(write["Path"], write["Method"], base64.b64decode(write["Body"]))
        assert answer.status == 409 or answer.text == "false", write["Path"]
    assert len(undo(agent, "-by", author.accessor, "-since", "1h", status=2)["Conflicts"]) == 5


def test_history_and_undo_need_the_present_permissions(cluster):
    agent = cluster.agent()
    rules = 'key_prefix "{}" {{ policy = "{}" }}'
    writer, reader = (cluster.token(rules.format("team/ours/", level)) for level in ("write", "read"))
    write_tree(agent, {"team/ours/a": (b"ours", 0), "team/theirs/hidden-name": (b"theirs", 0)})
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "hidden-name"})
    agent.post("/v1/query", {"Name": "hidden-name", "Service": {"Service": "a"}})
    agent.delete("/v1/kv/team/?recurse")
    index = last_index(agent, "key:team/")
    for selector in ("key:*", "config:service-defaults/", "query:*"):
        names = {change["Name"] for change in history(agent, selector, token=reader)["Changes"]}
        assert names == ({"team/ours/a"} if selector == "key:*" else set())
    for words in (["kv", "history", "team/theirs/hidden-name"], ["history", "policy:*"]):
        assert "Permission denied" in agent.serai(*words, token=writer, check=False).stderr
    # A selector that matches a hidden name gets the same response as one that matches nothing.
    for kind in ("key:team/theirs/", "config:service-defaults/", "query:"):
        paths = [f"/v1/operator/journal/undo?since=1h&only={kind}{name}*" for name in ("hidden", "absent")]
        assert len({(answer.status, answer.text) for answer in (agent.ask(p, token=writer) for p in paths)}) == 1
    wide = undo(agent, "-dry-run", "-only", "key:team/", index, token=writer)
    assert len(wide["Changes"]) == 1 and wide["Warnings"] == ["records that the token may not read are not chosen"]
    assert "key team/ours/a" in undo(agent, "-only", "key:team/ours/", index, status=1, token=reader)
    refusal = undo(agent, index, status=1, token=writer)
    assert "Permission denied" in refusal and "hidden-name" not in refusal and tree(agent, "team/") == {}
    undo(agent, "-only", "key:team/ours/", index, token=writer)
    assert tree(agent, "team/") == {"team/ours/a": (b"ours", 0)}


@pytest.mark.parametrize(("before", "after"), [("deny", "allow"), ("allow", "deny"), (None, "allow"), (None, "deny")])
def test_the_wildcard_closes_first_and_opens_last(cluster, before, after):
    agent, author = cluster.agent(), cluster.token(Policies=[{"Name": "global-management"}])
    path = "/v1/connect/intentions/exact?source=any&destination="
    if before:
        agent.put(f"{path}*", {"Action": before})
    for name, action in [("*", after), ("guarded", "deny")]:
        agent.put(path + name, {"Action": action}, token=author)
    names = [change["Name"] for change in undo(agent, "-by", author.accessor, "-since", "1h")["Changes"]]
    assert names.index("service-intentions/*") == (0 if after == "allow" else 1)
    agent.delete(f"{path}*")


def test_an_intention_that_got_another_source_keeps_one_id(cluster):
    agent = cluster.agent()
    body = {"SourceName": "web", "DestinationName": "moved", "Action": "allow"}
    path = f"/v1/connect/intentions/{agent.post('/v1/connect/intentions', body)['ID']}"
    agent.put(path, body | {"SourceName": "web2"})
    index = last_index(agent, "intention:moved")
    agent.put(path, body | {"SourceName": "web2", "Action": "deny"})
    assert undo(agent, index, status=2)["Written"] == 0
    undo(agent, "-overwrite", index)
    assert [source["Name"] for source in agent.get("/v1/config/service-intentions/moved")["Sources"]] == ["web"]


def test_a_run_that_ends_early_names_the_time_that_finishes_it(cluster):
    agent, author = cluster.agent(), cluster.token('key_prefix "halted/" { policy = "write" }')
    keys = {f"halted/{number:04}": (b"kept", 0) for number in range(5000)}
    write_tree(agent, keys)
    agent.delete("/v1/kv/halted/?recurse", token=author)
    words = [SERAI, "undo", "-by", author.accessor, "-since"]
    with subprocess.Popen([*words, "1h"], env=agent.environment(author), stderr=subprocess.PIPE, text=True) as first:
        since = next(found[1] for line in first.stderr if (found := re.search(r"with -since (\S+)", line)))
        eventually(lambda: agent.get("/v1/kv/halted/0000"), pause=0.01)
        first.kill()
    eventually(lambda: undo(agent, "-by", author.accessor, "-since", since, token=author))
    assert tree(agent, "halted/") == keys


def test_locks_and_other_kinds_stay_away(cluster):
    agent = cluster.agent()
    session = agent.put("/v1/session/create", {"Behavior": "delete", "LockDelay": "0s"})["ID"]
    assert agent.put(f"/v1/kv/jobs/lock?acquire={session}", b"mine")
    assert undo(agent, "-overwrite", last_index(agent, "key:jobs/"), status=2)["Skipped"]
    agent.put(f"/v1/session/destroy/{session}")
    assert undo(agent, last_index(agent, "key:jobs/"), status=2)["Skipped"] and tree(agent, "jobs/") == {}
    cluster.token()
    assert "never come back: token" in undo(agent, agent.get("/v1/operator/journal?kind=token")[0]["Index"], status=1)


@pytest.mark.parametrize(
    "query",
    ["", "since=1h", "by=a", "by=&since=1h", "at=0", "at=1&since=1h", "at=99999999", "only=key:*&since=1h&bye=a"],
)
def test_a_doubtful_choice_is_refused(cluster, query):
    assert cluster.agent().ask(f"/v1/operator/journal/undo?{query}").status == 400


def test_erased_values_are_gone_from_each_server(cluster):
    agent = cluster.agent()
    # The journal lists only the first 100 changes of a second, and an earlier test may have used them.
    time.sleep(1.1)
    write_tree(agent, {"leak/password": (b"hunter2", 0), "leak/host": (b"db", 0)})
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "leak", "Meta": {"password": "hunter2"}})
    agent.delete("/v1/kv/leak/?recurse")
    agent.delete("/v1/config/service-defaults/leak")
    index, secret = last_index(agent, "key:leak/"), base64.b64encode(b"hunter2").decode()
    assert secret in agent.ask("/v1/operator/journal?values&key=leak/").text
    for rules in ('operator = "write"', 'key_prefix "leak/" { policy = "write" }'):
        done = agent.serai("kv", "history", "-erase", "leak/password", token=cluster.token(rules), check=False)
        assert "Permission denied" in done.stderr
    operator = cluster.token('operator = "write"\nkey "leak/password" { policy = "write" }')
    assert agent.serai("kv", "history", "-erase", "leak/password", token=operator).stderr == ""
    assert "no old values of leak/." in agent.serai("kv", "history", "-erase", "leak/", check=False).stderr
    agent.serai("history", "-erase", "config:service-defaults/leak")
    for server in cluster.servers:
        shown = server.ask("/v1/operator/journal?values&key=leak/&consistent").text
        shown += json.dumps([history(server, name) for name in ("key:leak/", "config:service-defaults/leak")])
        assert secret not in shown and "hunter2" not in shown and '"Erased": true' in shown
        assert not any(b"hunter2" in file.read_bytes() for file in server.data.rglob("journal.db*"))
    assert [row["Name"] for row in undo(agent, index, status=2)["Skipped"]] == ["leak/password"]
    assert tree(agent, "leak/") == {"leak/host": (b"db", 0)}


def test_a_person_is_told_how_to_undo_and_is_asked(cluster):
    agent, keys = cluster.agent(), {f"typed/{number}": (b"precious", 7) for number in range(300)}
    write_tree(agent, keys)
    # The journal lists only the first 100 changes of a second.
    time.sleep(1.1)
    _, shown = typed_command(agent, b"", "kv", "delete", "-recurse", "typed/")
    index = re.search(r"300 keys are gone. To undo that: serai undo (\d+)", shown)[1]
    assert f"  {index}  " in typed_command(agent, b"", "journal", "-key", "typed/")[1]
    for answer, code in [(b"\n", 1), (b"yes\n", 0)]:
        status, shown = typed_command(agent, answer, "undo", index)
        assert status == code and "+ precious" in shown and "and 280 more" in shown
        assert tree(agent, "typed/") == ({} if code else keys)
    assert agent.serai("kv", "delete", "-recurse", "typed/").stderr == ""
