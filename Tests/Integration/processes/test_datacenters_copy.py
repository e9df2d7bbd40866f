# takes: 60 s
"""Global tokens, policies, roles and config entries exist once. A secondary has a copy of the primary's."""

import concurrent.futures
import uuid

import pytest
from datacenters import KEYS, LINK_WARNINGS, Datacenter, gauge, intention, running
from harness import Token, eventually, run
from keys import has_only_the_newest_key, rotate_in_background
from logins import login
from undoing import last_index, undo
from workloads import Signer

SERVICES = 'service_prefix "" {\n policy = "write"\n intentions = "write"\n}'


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pair")
    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2, servers=3, agents=1)) as (primary, secondary):
        secondary.wait_until_healthy()
        secondary.join(primary)
        secondary.copy_is("current")
        yield primary, secondary


@pytest.fixture(scope="module")
def primary(pair):
    return pair[0]


@pytest.fixture(scope="module")
def secondary(pair):
    return pair[1]


def defaults(name, **meta):
    return {"Kind": "service-defaults", "Name": name, "Meta": meta}


def token_of(made):
    return Token(made["SecretID"], made["AccessorID"])


def everywhere(pair, path):
    """The descriptions of a record. None stands for a missing one."""
    answers = [one.agent().ask(path) for one in pair]
    assert all(answer.status in (200, 403, 404) for answer in answers), answers
    return {answer.json()["Description"] if answer.ok else None for answer in answers}


@pytest.mark.parametrize("side", [0, 1], ids=["primary", "secondary"])
def test_twelve_tokens_and_entries_can_be_used_at_once(pair, side):
    agent, writer = pair[side].agent(), pair[0].token(f'acl = "write"\n{SERVICES}')
    for number in range(12):
        name = f"new-{side}-{number}"
        agent.put("/v1/config", defaults(name), token=writer)
        agent.get(f"/v1/config/service-defaults/{name}", token=writer)
        token = token_of(agent.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": name}]}, token=writer))
        for one in reversed(pair):
            one.nodes[number % len(one.nodes)].get(f"/v1/config/service-defaults/{name}", token=token)


@pytest.mark.parametrize(
    ("method", "route", "body"),
    [
        ("PUT", "/v1/acl/policy", {"Name": "written"}),
        ("PUT", "/v1/acl/role", {"Name": "written"}),
        ("PUT", "/v1/acl/token", {}),
        ("POST", "/v1/connect/intentions", {"SourceName": "a", "DestinationName": "by-id", "Action": "allow"}),
    ],
)
def test_a_record_is_created_changed_and_deleted_at_the_secondary(pair, secondary, method, route, body):
    agent, token = secondary.agent(), secondary.token('acl = "write"' if "/acl/" in route else SERVICES)
    assert agent.ask(route, method, body, token=secondary.token(KEYS)).status == 403
    made = agent.demand(route, method, {**body, "Description": "first"}, token)
    path = f"{route}/{made.get('AccessorID') or made['ID']}"
    assert everywhere(pair, path) == {"first"}
    agent.put(path, {**body, "Description": "second"}, token=token)
    assert everywhere(pair, path) == {"second"}
    agent.delete(path, token=token)
    assert everywhere(pair, path) == {None}


def test_clones_the_anonymous_token_and_intentions_by_name_are_shared(pair, secondary):
    agent, anonymous = secondary.agent(), "/v1/acl/token/00000000-0000-0000-0000-000000000002"
    clone = agent.put(f"/v1/acl/token/{secondary.token().accessor}/clone", {"Description": "shared"})
    agent.put(anonymous, {"Description": "shared"})
    agent.put(intention("a", "by-name"), {"Action": "deny", "Description": "shared"})
    for path in (f"/v1/acl/token/{clone['AccessorID']}", anonymous, intention("a", "by-name")):
        assert everywhere(pair, path) == {"shared"}
    agent.delete(intention("a", "by-name"))
    assert everywhere(pair, intention("a", "by-name")) == {None}
    assert agent.ask("/v1/acl/bootstrap", "PUT", token=Token()).status >= 400


def test_cas_takes_the_index_that_the_secondary_has_shown(pair, primary, secondary):
    agent, path = secondary.agent(), "/v1/config/service-defaults/counted"
    assert [agent.put("/v1/config?cas=0", defaults("counted", turn=turn)) for turn in "12"] == [True, False]
    index = agent.get(path)["ModifyIndex"]
    assert [agent.put(f"/v1/config?cas={index}", defaults("counted", turn=turn)) for turn in "34"] == [True, False]
    index = agent.get(path)["ModifyIndex"]
    primary.agent().put("/v1/config", defaults("counted", turn="5"))
    assert agent.put(f"/v1/config?cas={index}", defaults("counted", turn="6")) is False
    assert agent.delete(f"{path}?cas={index}") is False
    entry = eventually(lambda: agent.get(path), lambda found: found["Meta"] == {"turn": "5"})
    assert agent.delete(f"{path}?cas={entry['ModifyIndex']}") is True
    assert [one.agent().ask(path).status for one in pair] == [404, 404]


def test_local_tokens_stay_where_they_were_made(pair, secondary):
    for here, there in (pair, pair[::-1]):
        token = here.token(SERVICES, Local=True)
        here.agent().put(f"/v1/acl/token/{token.accessor}", {"Local": True, "Description": "changed"})
        assert here.knows(token) and not there.knows(token)
        here.agent().delete(f"/v1/acl/token/{token.accessor}")
        assert everywhere(pair, f"/v1/acl/token/{token.accessor}") == {None}
    token = secondary.token(SERVICES, Local=True)
    refused = secondary.agent().ask("/v1/config", "PUT", defaults("by-local"), token=token)
    assert refused.status == 403 and "local token" in refused.text, refused
    assert "already in use" in secondary.agent().ask("/v1/acl/token", "PUT", {"SecretID": token.secret}).text


def test_a_global_login_ends_with_a_logout_anywhere_or_with_its_method(primary, secondary, folder):
    def log_in(cluster):
        answer = login(cluster.agent(), "jobs", signer.workload())
        assert answer.ok, answer
        return token_of(answer.json())

    signer = Signer(folder)
    config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
    method = {"Name": "jobs", "Type": "jwt", "Config": config, "TokenLocality": "global"}
    assert "primary datacenter" in secondary.agent().ask("/v1/acl/auth-method", "PUT", method).text
    for one, locality in ((primary, "global"), (secondary, "local")):
        one.agent().put("/v1/acl/auth-method", {**method, "TokenLocality": locality})
        one.agent().put("/v1/acl/binding-rule", {"AuthMethod": "jobs", "BindType": "service", "BindName": "web"})
    first, second, local = log_in(primary), log_in(primary), log_in(secondary)
    assert all(map(secondary.knows, (first, second, local))) and not primary.knows(local)
    secondary.agent().post("/v1/acl/logout", token=first)
    assert not primary.knows(first) and not secondary.knows(first)
    primary.agent().delete("/v1/acl/auth-method/jobs")
    eventually(lambda: not secondary.knows(second))
    secondary.agent().post("/v1/acl/logout", token=local)
    assert not secondary.knows(local)


def test_a_revocation_reaches_each_node_of_the_secondary(primary, secondary):
    def statuses():
        return {node.ask("/v1/catalog/services?stale", token=token).status for node in secondary.nodes}

    token = primary.token(services=["web"])
    assert statuses() == {200}
    primary.agent().delete(f"/v1/acl/token/{token.accessor}")
    eventually(statuses, lambda found: found <= {403, 429}, seconds=10)


def test_the_status_of_the_copy_has_the_form_of_consul(primary, secondary):
    def status(cluster):
        return cluster.agent().get("/v1/acl/replication", token=Token())

    secondary.copy_is("current")
    before = status(secondary)
    wanted = {"Enabled": True, "Running": True, "SourceDatacenter": "dc1", "ReplicationType": "tokens"}
    assert wanted.items() <= before.items() and before["LastSuccess"] > before["LastError"]
    primary.token()
    eventually(lambda: status(secondary)["ReplicatedTokenIndex"] > before["ReplicatedTokenIndex"])
    assert not status(primary)["Enabled"]
    assert [gauge(one.any_server(), "serai.datacenter.copy.current") for one in (primary, secondary)] == [None, 1]
    eventually(lambda: secondary.agent().get("/v1/agent/self")["Config"]["PrimaryDatacenter"] == "dc1")


def test_secrets_are_sealed_in_the_copy_and_outlast_new_keys_on_both_sides(pair, primary, secondary, folder):
    words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=site"]
    certificate = run("openssl", *words, "-keyout", folder / "key").stdout
    key = (folder / "key").read_text()
    entry = {"Kind": "inline-certificate", "Name": "site", "Certificate": certificate, "PrivateKey": key}
    secondary.agent().put("/v1/config", entry)
    token = secondary.token(KEYS)
    files = [path for node in secondary.nodes for path in (node.data, node.log)]
    for text, is_stored in ((token.accessor, True), (token.secret, False), (key.splitlines()[2], False)):
        assert bool(run("grep", "-rlF", "-e", text, *files, check=False).stdout) == is_stored

    for one in pair:
        one.expect(LINK_WARNINGS)
    for rotation in [rotate_in_background(one, one.agent()) for one in pair]:
        assert rotation.child.wait(120) == 0, rotation.output
    for one in pair:
        eventually(lambda one=one: has_only_the_newest_key(one, 2))
        assert one.agent().get("/v1/config/inline-certificate/site")["PrivateKey"] == key
        assert one.agent().get("/v1/acl/token/self", token=token)["SecretID"] == token.secret
    secondary.reaches(primary)
    later = primary.token()
    eventually(lambda: secondary.knows(later))


def test_a_restore_at_the_secondary_keeps_the_copy(primary, secondary, folder):
    server, revoked = secondary.leader(), secondary.token()
    server.serai("snapshot", "save", folder / "backup")
    server.delete(f"/v1/acl/token/{revoked.accessor}")
    later, local = secondary.token(), secondary.token(Local=True)
    server.serai("snapshot", "restore", folder / "backup")
    known = eventually(lambda: [secondary.knows(token) for token in (revoked, later, local)])
    assert known == [False, True, False]
    primary.token()
    secondary.agrees_with(primary)


def test_a_new_leader_copies_a_difference_of_several_mebibytes_at_one_index(pair, primary, secondary):
    def copied():
        return [row for row in secondary.any_server().get("/v1/acl/policies") if row["Name"].startswith("large-")]

    for one in pair:
        one.expect(LINK_WARNINGS)
    leader = secondary.leader()
    for server in secondary.servers:
        server.kill()
    rules = "".join(f"# {uuid.uuid4().hex * 30}\n" for _ in range(200)) + KEYS
    for number in range(20):
        primary.any_server().put("/v1/acl/policy", {"Name": f"large-{number}", "Rules": rules})
    for server in secondary.servers:
        if server is not leader:
            server.start(wait=False)
    rows = eventually(copied, seconds=60)
    assert len(rows) == 20 and len({row["ModifyIndex"] for row in rows}) == 1
    leader.start()
    eventually(lambda: leader.get("/v1/acl/policy/name/large-7?stale")["Rules"] == rules)
    secondary.copy_is("current")


def test_an_undo_at_the_primary_reaches_the_secondary_and_its_watches(primary, secondary):
    far, path = secondary.agent(), "/v1/config/service-defaults/undone"
    for word in ("right", "wrong"):
        far.put("/v1/config", defaults("undone", word=word))
    selector = "config:service-defaults/undone"
    assert "-datacenter=dc1" in undo(far, last_index(far, selector), status=2)["Skipped"][0]["Reason"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        watch = pool.submit(far.get, f"{path}?index={far.ask(path).index}&wait=15s")
        undo(far, "-datacenter=dc1", last_index(primary.agent(), selector))
    assert watch.result()["Meta"] == {"word": "right"}
