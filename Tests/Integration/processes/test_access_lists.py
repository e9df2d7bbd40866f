# takes: 10 s
"""Manages access control only with the command line, from the first token on. Secrets are in files.

CONSUL=FILE runs the same against the agent of a Consul 1.8, to see that the test is right.
"""

import os
import pathlib
import re

import pytest
from commands import beginning, containing, said
from harness import SERAI, Process, eventually, run

CONSUL = os.environ.get("CONSUL")
RULES = 'key_prefix "app/" {\n  policy = "read"\n}\n'
FIRST = "6d7a9a6e-5b0c-4b6e-9f6d-0a3f5c1e2b4d"


@pytest.fixture
def start(folder, monkeypatch):
    """Starts a server with access control. The files of the test are in its working directory."""
    running = []

    def start(tokens=""):
        (folder / "acl.hcl").write_text(f'acl {{\n  enabled = true\n  default_policy = "deny"\n  {tokens}\n}}\n')
        running.append(Process([CONSUL or SERAI, "agent", "-dev", "-config-file", "acl.hcl"], folder / "log"))
        # Whether the first token exists can't be asked without one, but a refusal needs a leader.
        eventually(lambda: serai("acl token list").stderr, containing("Permission denied"))

    monkeypatch.chdir(folder)
    yield start
    for process in running:
        process.stop()
        print(process.tail())


def serai(words, token="", stdin=""):
    """`token` names a file."""
    variables = {"CONSUL_HTTP_ADDR": "127.0.0.1:8500", **({"CONSUL_HTTP_TOKEN_FILE": token} if token else {})}
    words = words.split() if isinstance(words, str) else words
    return run(SERAI, *words, env=variables, stdin=stdin, check=False)


def expect(words, out=None, *, token="", stdin=""):
    return said(serai(words, token, stdin), out, "")


def refused(words, token="", why="Permission denied"):
    said(serai(words, token), "", containing(why), 1)


def value(output, label):
    return re.search(rf"(?m)^{label}: +(\S+)$", output)[1]


def keep(name, output):
    """Writes a new token's secret into the file `name`, and returns its AccessorID."""
    pathlib.Path(name).touch(0o600)
    pathlib.Path(name).write_text(value(output, "SecretID") + "\n")
    return value(output, "AccessorID")


def try_keys():
    refused("kv put app/a 1", "app")
    for key in ("app/a", "secret"):
        expect(f"kv put {key} 1", f"Success! Data written to: {key}\n", token="first")
    expect("kv get app/a", "1\n", token="app")
    refused("kv get secret", "app")
    refused("kv get app/a")
    expect(["kv", "get", "-keys", ""], "app/\n", token="app")


def try_services():
    expect("services register -name web", "Registered service: web\n", token="app")
    refused("services register -name db", "app")
    expect("services register -name db", "Registered service: db\n", token="first")
    eventually(lambda: expect("catalog services", "consul\ndb\nweb\n", token="app"))
    said(serai("catalog services"), "", None if CONSUL else containing("No token was sent"))
    refused("services deregister -id db", "app")
    expect("services deregister -id web", "Deregistered service: web\n", token="app")


def try_roles(accessor):
    """A right comes with a role, and goes with it."""
    expect("acl policy create -name secret -rules -", token="first", stdin='key "secret" { policy = "write" }')
    expect("acl role create -name ops -policy-name secret", token="first")
    shown = containing(" - app\n", " - ops\n", "   web (")
    expect(f"acl token update -id {accessor} -append-role-name ops", shown, token="first")
    expect("kv put secret 2", "Success! Data written to: secret\n", token="app")
    expect("acl role delete -name ops", token="first")
    refused("kv get secret", "app")
    expect("kv get app/a", "1\n", token="app")


def try_explanations(accessor):
    assert 'service "db"' in expect("acl explain service:write db", beginning("Denied: "), token="app")
    allowed = expect(f"acl explain -accessor {accessor} key:read app/a", beginning("Allowed: "), token="first")
    assert "policy app" in allowed


def test_from_the_first_token_on(start, folder):
    start()
    refused("acl token list")
    keep("first", expect("acl bootstrap", containing("global-management")))
    refused("acl bootstrap", "first", why="write ")
    (folder / "app.hcl").write_text(RULES)
    assert expect("acl policy create -name app -rules @app.hcl", token="first").endswith(f"Rules:\n{RULES}\n")
    shown = containing("   web (Datacenters: all)\n")
    accessor = keep("app", expect("acl token create -policy-name app -service-identity web", shown, token="first"))
    try_keys()
    try_services()
    try_roles(accessor)
    if not CONSUL:
        try_explanations(accessor)
    expect(f"acl token delete -id {accessor[:8]}", f'Token "{accessor}" deleted successfully\n', token="first")
    refused("kv get app/a", "app", why="ACL not found")
    if not CONSUL:
        refused("kv get app/a", "app", why="was deleted, or has expired")


def test_with_a_token_from_the_configuration(start, folder):
    start(f'tokens {{ {"master" if CONSUL else "initial_management"} = "{FIRST}" }}')
    (folder / "given").write_text(FIRST + "\n")
    assert value(expect("acl token read -self", token="given"), "SecretID") == FIRST
    expect("kv put a 1", "Success! Data written to: a\n", token="given")
    refused("acl bootstrap", why="no longer allowed")
