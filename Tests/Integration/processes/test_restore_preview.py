# takes: 40 s
"""`serai snapshot restore` says before it writes what will be lost."""

import http.server
import json
import threading

import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run
from terminal import typed_command

SETTING = PRODUCTION.sized(1, 1)


def preview(node, file, token=None):
    document = json.loads(node.serai("snapshot", "restore", "-dry-run", "-format=json", file, token=token).stdout)
    assert not document["Restored"]
    return document["Preview"]


def names(found, part):
    return {one["Kind"]: one[part]["First"] for one in found["Differences"] if one[part]["Count"]}


def intention(node, source, action):
    node.put(f"/v1/connect/intentions/exact?source={source}&destination=api", {"Action": action})


@pytest.fixture
def backup(cluster, folder):
    eventually(lambda: cluster.agent().get("/v1/connect/ca/roots")["ActiveRootID"])
    # The first leader writes these settings within a second.
    eventually(lambda: cluster.agent().get("/v1/operator/autopilot/configuration")["ModifyIndex"])
    cluster.agent().serai("snapshot", "save", folder / "backup.snap")
    return folder / "backup.snap"


def test_it_names_what_vanishes_changes_and_comes_back(cluster, folder, backup):
    agent = cluster.agent()
    assert preview(agent, backup)["Differences"] == []
    for key in ("same", "changed", "deleted"):
        agent.put(f"/v1/kv/{key}", "old")
    intention(agent, "web", "allow")
    leaked = cluster.token(Description="leaked")
    demoted = cluster.token(Description="demoted")
    agent.serai("snapshot", "save", backup)

    agent.put("/v1/kv/changed", "new")
    agent.delete("/v1/kv/deleted")
    # A path must not have this character, but a key may.
    agent.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "new\x1b[2J", "Value": "bmV3"}}])
    agent.put("/v1/catalog/register", {"Node": "far", "Address": "127.0.0.99", "Service": {"Service": "db"}})
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "db", "Protocol": "tcp"})
    intention(agent, "web", "deny")
    intention(agent, "shop", "allow")
    agent.delete(f"/v1/acl/token/{leaked.accessor}")
    policy = {"ID": agent.put("/v1/acl/policy", {"Name": "restorers", "Rules": 'acl = "write"'})["ID"]}
    own = cluster.keep(*map(agent.put("/v1/acl/token", {"Policies": [policy]}).get, ("SecretID", "AccessorID")))
    agent.put(f"/v1/acl/token/{demoted.accessor}", {"Description": "demoted", "Policies": [policy]})

    found = preview(agent, backup, own)
    assert names(found, "Lost") == {
        "keys": ["new\x1b[2J"], "nodes": ["far"], "services": ["db on far"], "config entries": ["service-defaults/db"],
        "intentions": ["shop => api"], "tokens": [own.accessor], "policies": ["restorers"],
    }  # fmt: skip
    reverted = {"keys": ["changed"], "intentions": ["web => api"], "tokens": [f"{demoted.accessor[:8]} demoted"]}
    assert names(found, "Reverted") == reverted
    assert names(found, "Returning") == {"keys": ["deleted"], "tokens": [f"{leaked.accessor[:8]} leaked"]}
    assert (found["OwnToken"], found["MeshCA"], found["Unreadable"]) == ("lost", "kept", [])
    assert found["AgeSeconds"] < 300
    assert [preview(agent, backup, token)["OwnToken"] for token in (demoted, None)] == ["weakened", "kept"]
    assert agent.get("/v1/kv/changed")[0]["Value"] == "bmV3"

    done = agent.serai("snapshot", "restore", backup, token=own)
    assert done.stdout == "Restored snapshot\n"
    assert "1 policy" in done.stderr and "your own token will be lost" in done.stderr and "\x1b" not in done.stderr
    assert agent.serai("snapshot", "restore", backup).stderr == ""


def test_it_needs_the_right_to_restore_and_a_whole_backup(cluster, backup):
    cluster.expect("acl:write")
    done = cluster.agent().serai("snapshot", "restore", "-dry-run", backup, token=cluster.token(), check=False)
    assert done.returncode == 1 and "acl:write" in done.stderr
    backup.write_bytes(backup.read_bytes()[:5000])
    done = cluster.agent().serai("snapshot", "restore", "-dry-run", backup, check=False)
    assert done.returncode == 1 and "can't be used" in done.stderr


def at_a_terminal(node, typed, *words, script=()):
    return typed_command(node, typed, "snapshot", "restore", *words, script=script)


def test_a_person_is_asked_first(cluster, backup):
    agent = cluster.agent()
    for typed, flags, code in [(b"\n", [], 1), (b"\x04", [], 1), (b"yes\n", [], 0), (b"", ["-force"], 0)]:
        agent.put("/v1/kv/precious", "work")
        status, shown = at_a_terminal(agent, typed, *flags, backup)
        assert status == code and "precious" in shown and ("Restore this backup?" in shown) == (not flags)
        assert agent.ask("/v1/kv/precious").ok == bool(code)
    status, shown = at_a_terminal(agent, b"", backup)
    assert status == 0 and "nothing will be lost" in shown


def test_a_script_at_a_terminal_is_not_asked(cluster, backup):
    agent = cluster.agent()
    agent.put("/v1/kv/precious", "work")
    status, shown = at_a_terminal(agent, b"\n", backup, script=["/bin/sh", "-c", '"$@"; exit $?', "script"])
    assert status == 0 and "precious" in shown and "Restore this backup?" not in shown
    assert agent.ask("/v1/kv/precious").status == 404


def test_a_server_that_cannot_compare_restores_only_when_that_is_meant(backup):
    seen = []

    class Plain(http.server.BaseHTTPRequestHandler):
        def answer(self):
            seen.append((self.command, self.path))
            if self.command == "PUT":
                self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200 if self.command == "PUT" else 404)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_GET = do_PUT = do_POST = answer

    with http.server.HTTPServer(("127.0.0.1", 0), Plain) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        command = [SERAI, "snapshot", "restore", f"-http-addr=127.0.0.1:{server.server_port}"]
        done = run(*command, "-dry-run", backup, check=False)
        assert done.returncode == 1 and "can't be compared" in done.stderr and "PUT" not in dict(seen)
        done = run(*command, backup)
        assert done.stdout == "Restored snapshot\n" and "can't be compared" in done.stderr
        assert seen[-1] == ("PUT", "/v1/snapshot")
        server.shutdown()


def test_another_key_loses_all_tokens(cluster, folder):
    apart = {"bind_addr": "127.0.0.21", "client_addr": "127.0.0.21", "retry_join": []}
    with Cluster(folder, PRODUCTION.sized(1), apart) as other:
        server = other.any_server()
        eventually(lambda: server.get("/v1/connect/ca/roots")["ActiveRootID"])
        server.post("/v1/query", {"Name": "near", "Token": other.token().secret, "Service": {"Service": "db"}})
        server.serai("snapshot", "save", folder / "other.snap")
    agent = cluster.agent()
    found = preview(agent, folder / "other.snap")
    assert {one["Kind"]: one["Secrets"]["Count"] for one in found["Unreadable"]} == {"tokens": 3, "prepared queries": 1}
    assert len(names(found, "Lost")["tokens"]) == len(agent.get("/v1/acl/tokens")) - 1
    assert (found["OwnToken"], found["MeshCA"]) == ("lost", "new") and "tokens" not in names(found, "Returning")
    assert "all tokens will be lost" in agent.serai("snapshot", "restore", "-dry-run", folder / "other.snap").stdout
