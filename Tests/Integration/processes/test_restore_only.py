# takes: 40 s
"""`serai snapshot restore -only` brings back chosen records as ordinary writes."""

import base64
import json
import random
import urllib.parse

from harness import eventually, run
from harness.waiting import SEED


def save(node, folder):
    node.serai("snapshot", "save", folder / "backup.snap")
    return folder / "backup.snap"


def restore(node, backup, *selectors, flags=(), status=0, token=None):
    words = [word for selector in selectors for word in ("-only", selector)]
    done = node.serai("snapshot", "restore", "-format=json", *flags, *words, backup, token=token, check=False)
    assert done.returncode == status, done.stderr
    return json.loads(done.stdout) if done.stdout else done.stderr


def names(rows):
    return sorted(row["Name"] for row in rows)


def put(node, key, value, flags=0):
    node.put(f"/v1/kv/{urllib.parse.quote(key, safe='')}?exact&flags={flags}", value)


def tree(node, prefix):
    answer = node.ask(f"/v1/kv/{prefix}?recurse")
    rows = json.loads(answer.body) if answer.ok else []
    return {row["Key"]: (base64.b64decode(row["Value"] or ""), row["Flags"]) for row in rows}


def without_indexes(record):
    return {name: value for name, value in record.items() if name not in ("CreateIndex", "ModifyIndex")}


def test_keys_return_as_a_model_says(cluster, folder):
    agent, dice = cluster.agent(), random.Random(SEED)
    keys = [f"m/{part}/{number}" for part in ("a", "ab", "b") for number in range(100)] + ["m/a//x", "m/a/ä ?#", "m/a"]

    def content():
        return dice.randbytes(dice.choice([0, 1, 128, 5000])), dice.choice([0, 7, 2**64 - 1])

    old = {key: content() for key in keys} | {"m/a/large": (dice.randbytes(512 * 1024), 1)}
    for key, (value, flags) in old.items():
        put(agent, key, value, flags)
    backup = save(agent, folder)
    agent.delete("/v1/kv/m/?recurse")
    model = {key: dice.choice([old.get(key, content()), content()]) for key in [*dice.sample(keys, 40), "m/a/new"]}
    for key, (value, flags) in model.items():
        put(agent, key, value, flags)

    chosen = {key: row for key, row in old.items() if key.startswith("m/a/") or key == "m/b/1"}
    conflicts = sorted(key for key, row in chosen.items() if model.get(key, row) != row)
    selectors = ("key:m/a/", "key:m/a/1", "key:m/b/1")
    assert names(restore(agent, backup, *selectors, flags=["-dry-run"])["Conflicts"]) == conflicts
    assert tree(agent, "m/") == model
    report = restore(agent, backup, *selectors, status=2 if conflicts else 0)
    assert report["Written"] == len(chosen.keys() - model.keys()) and names(report["Conflicts"]) == conflicts
    assert tree(agent, "m/") == chosen | model
    restore(agent, backup, "key:m/*", flags=["-overwrite"])
    assert tree(agent, "m/") == model | old
    assert restore(agent, backup, "key:m/")["Unchanged"] == len(old)
    assert not agent.logged("another history")


def test_each_kind_returns_with_its_id_and_works(cluster, folder):
    agent = cluster.agent()
    policy = agent.put("/v1/acl/policy", {"Name": "shop", "Rules": 'key_prefix "shop/" { policy = "write" }'})["ID"]
    role = agent.put("/v1/acl/role", {"Name": "shop", "Policies": [{"ID": policy}]})["ID"]
    user = cluster.keep(*map(agent.put("/v1/acl/token", {"Roles": [{"ID": role}]}).get, ("SecretID", "AccessorID")))
    key = run("openssl", "pkey", "-pubout", stdin=run("openssl", "genpkey", "-algorithm", "RSA").stdout).stdout
    agent.put("/v1/acl/auth-method", {"Name": "jobs", "Type": "jwt", "Config": {"JWTValidationPubKeys": [key]}})
    rule = agent.put("/v1/acl/binding-rule", {"AuthMethod": "jobs", "BindType": "role", "BindName": "shop"})["ID"]
    query = agent.post("/v1/query", {"Name": "shops", "Token": user.secret, "Service": {"Service": "shop"}})["ID"]
    agent.put("/v1/connect/intentions/exact?source=web&destination=till", {"Action": "deny"})
    legacy = {"SourceName": "app", "DestinationName": "cart", "Action": "allow"}
    intention = agent.post("/v1/connect/intentions", legacy)["ID"]
    entries = [
        {"Kind": "service-defaults", "Name": "shop", "Protocol": "http"},
        {"Kind": "service-defaults", "Name": "a-shop", "Protocol": "http"},
        {"Kind": "service-resolver", "Name": "shop", "ConnectTimeout": "90s", "Subsets": {"v1": {"OnlyPassing": True}}},
        {"Kind": "service-resolver", "Name": "a-shop", "Redirect": {"Service": "shop", "ServiceSubset": "v1"}},
        {"Kind": "service-splitter", "Name": "shop", "Splits": [{"Weight": 100, "ServiceSubset": "v1"}]},
    ]
    for entry in entries:
        agent.put("/v1/config", entry)
    paths = [f"/v1/config/{entry['Kind']}/{entry['Name']}" for entry in reversed(entries)]
    paths += ["/v1/config/service-intentions/till", "/v1/config/service-intentions/cart", f"/v1/query/{query}"]
    paths += [f"/v1/acl/binding-rule/{rule}", f"/v1/acl/role/{role}", f"/v1/acl/policy/{policy}"]

    def records():
        return [without_indexes(row[0] if isinstance(row, list) else row) for row in map(agent.get, paths)]

    before, backup = records(), save(agent, folder)
    for path in paths:
        agent.delete(path)
    selectors = ("config:*", "policy:shop", f"role:{role}", "binding-rule:jobs/", "query:SHOPS")
    report = restore(agent, backup, *selectors)
    assert report["Written"] == len(paths) and records() == before
    assert user.secret not in json.dumps(report)
    assert agent.get(f"/v1/connect/intentions/{intention}")["Action"] == "allow"
    eventually(lambda: agent.ask("/v1/kv/shop/a", "PUT", b"1", token=user).ok)
    assert restore(agent, backup, *selectors)["Unchanged"] == len(paths)
    assert agent.ask("/v1/acl/policy?restore", "PUT", {"ID": policy, "Name": "other"}).status == 409

    for path, record in zip(paths, before, strict=True):
        if path.startswith("/v1/config/"):
            agent.put("/v1/config", record | {"Meta": {"changed": "yes"}})
        else:
            agent.put(path, record | ({"DNS": {"TTL": "1s"}} if "query" in path else {"Description": "changed"}))
    assert len(restore(agent, backup, *selectors, status=2)["Conflicts"]) == len(paths)
    assert restore(agent, backup, *selectors, flags=["-overwrite"])["Written"] == len(paths)
    assert records() == before

    # The servers delete the rules of a deleted auth method some seconds later.
    method = agent.get("/v1/acl/auth-method/jobs")
    agent.delete("/v1/acl/auth-method/jobs")
    agent.put("/v1/acl/auth-method", {name: method[name] for name in ("Name", "Type", "Config")})
    assert restore(agent, backup, "binding-rule:jobs/")["Written"] == 1 and records() == before


def test_locks_and_taken_names_stay_away(cluster, folder):
    agent = cluster.agent()
    session = agent.put("/v1/session/create", {"Behavior": "delete", "LockDelay": "0s"})["ID"]
    assert agent.put(f"/v1/kv/jobs/lock?acquire={session}", b"mine")
    policy = agent.put("/v1/acl/policy", {"Name": "jobs"})["ID"]
    backup = save(agent, folder)
    agent.put(f"/v1/session/destroy/{session}")
    agent.delete(f"/v1/acl/policy/{policy}")
    agent.put("/v1/acl/policy", {"Name": "jobs"})
    report = restore(agent, backup, "key:jobs/", "policy:jobs", flags=["-overwrite"], status=2)
    assert names(report["Skipped"]) == ["jobs", "jobs/lock"] and tree(agent, "jobs/") == {}


def test_a_doubtful_request_writes_nothing(cluster, folder):
    agent = cluster.agent()
    for key in ("ours/a", "theirs/a"):
        put(agent, key, b"1")
    backup = save(agent, folder)
    for key in ("ours/a", "theirs/a"):
        agent.delete(f"/v1/kv/{key}")
    small = cluster.token('acl = "write"\nkey_prefix "ours/" { policy = "write" }')
    assert "Permission denied" in restore(agent, backup, "key:ours/", "key:theirs/", status=1, token=small)
    assert "End the name with /" in restore(agent, backup, "key:ours/", "key:theirs", status=1)
    assert "is not KIND:NAME" in restore(agent, backup, "key:", status=1)
    assert "needs -only" in restore(agent, backup, flags=["-overwrite"], status=1)
    assert tree(agent, "ours/") == {}
    assert restore(agent, backup, "key:ours/", token=small)["Written"] == 1
