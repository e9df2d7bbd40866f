# takes: 160 s
"""Repairs in linked datacenters: a forced key rotation, an undone join, lost disks, a recovery and a former primary."""

import urllib.parse

import pytest
from datacenters import LINK_WARNINGS, OPERATOR, Datacenter, Line, intention, running
from harness import SERAI, eventually, run, stays

ALLOW = {"Action": "allow"}


@pytest.fixture
def strangers(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2)) as both:
        for one in both:
            one.expect(LINK_WARNINGS, r"\[WARN\].*(has no link|has suspended the link)")
        yield both


@pytest.fixture
def pair(strangers):
    strangers[1].join(strangers[0])
    return strangers


def roots(cluster):
    found = eventually(lambda: cluster.any_server().get("/v1/connect/ca/roots"), lambda found: found["Roots"])
    return found["TrustDomain"], found["ActiveRootID"], sorted(root["ID"] for root in found["Roots"])


def accept(secondary, primary):
    secondary.copy_is("held")
    secondary.reaches(primary)
    secondary.agent().serai("datacenter", "accept")
    secondary.agrees_with(primary)
    assert primary.knows(secondary.token())


@pytest.mark.parametrize("side", ["primary", "secondary"])
def test_a_new_token_repairs_a_link_that_a_forced_rotation_has_left_behind(pair, side):
    primary, secondary = pair
    rotating, absent = pair if side == "primary" else pair[::-1]
    complaint = f"the key of {rotating.name} is not the known one"
    for one in pair:
        one.expect(complaint)
    kept, revoked = secondary.token(), secondary.token()
    absent.any_server().kill()
    done = rotating.agent().serai("cluster", "rotate-key", "-force")
    assert f"Left behind: the datacenter {absent.name}" in done.stdout + done.stderr

    absent.any_server().start()
    eventually(absent.links, lambda links: complaint in str(links))
    primary.agent().delete(f"/v1/acl/token/{revoked.accessor}")
    stays(lambda: secondary.knows(revoked), seconds=0.5)

    # It needs neither -replace nor accept.
    secondary.join(primary, Replace=False)
    secondary.copy_is("current")
    secondary.agrees_with(primary)
    assert secondary.knows(kept) and not secondary.knows(revoked)
    assert primary.knows(secondary.token())
    primary.reaches(secondary)


def test_a_replacing_join_is_undone_with_its_backup(strangers):
    primary, secondary = strangers
    server, operator = secondary.any_server(), secondary.operator
    server.put(intention("web", "db"), ALLOW)
    server.put("/v1/kv/version", "1")
    own_records, own_roots = secondary.records(), roots(secondary)
    secondary.join(primary)
    eventually(lambda: roots(secondary) == roots(primary))
    assert not secondary.knows(operator)
    server.put("/v1/kv/version", "2")

    (backup,) = server.data.glob("before-replacement/*.snap")
    server.serai("datacenter", "leave")
    server.serai("snapshot", "restore", backup)
    secondary.operate_with(operator)
    secondary.sees(primary, "suspended")
    refused = server.ask(intention("web", "cache"), "PUT", ALLOW)
    assert refused.status == 500 and "serai datacenter leave -force" in refused.text, refused
    server.serai("datacenter", "leave", "-force")

    secondary.copy_is(None)
    stays(lambda: not secondary.links() and not primary.links(), seconds=1.5)
    assert secondary.records() == own_records and roots(secondary) == own_roots
    assert server.get("/v1/kv/version?raw") == 1 and not secondary.knows(primary.operator)
    server.put(intention("web", "cache"), ALLOW)
    assert "web>cache" in secondary.records() - primary.records()


def test_a_secondary_that_is_rebuilt_from_its_backup_keeps_the_root(strangers, folder):
    primary, secondary = strangers
    server, first_operator = secondary.any_server(), secondary.operator
    secondary.join(primary)
    shared = eventually(lambda: roots(secondary), roots(primary).__eq__)
    token, revoked = secondary.token(services=["web", "db"]), secondary.token()
    server.serai("snapshot", "save", folder / "backup")
    server.wipe()
    primary.agent().delete(f"/v1/acl/token/{revoked.accessor}")

    # The empty server creates the management token of its configuration.
    secondary.operate_with(first_operator)
    secondary.start()
    server.serai("snapshot", "restore", folder / "backup")
    secondary.operate_with(primary.operator)
    secondary.sees(primary, "suspended")
    assert "serai datacenter resume dc1" in secondary.copy_is("held")["Reason"]
    # A datacenter that takes itself for promoted creates a root within 2 s.
    stays(lambda: roots(secondary), shared.__eq__, seconds=3)
    leaf = eventually(lambda: server.get("/v1/agent/connect/ca/leaf/web", token=token))
    assert leaf["ServiceURI"] == f"spiffe://{shared[0]}/ns/default/dc/dc2/svc/web"

    server.serai("datacenter", "resume", "dc1")
    primary.reaches(secondary)
    assert secondary.knows(revoked)
    accept(secondary, primary)
    assert not secondary.knows(revoked)
    assert roots(secondary) == roots(primary) == shared
    server.get("/v1/agent/connect/ca/leaf/db", token=token)


def test_a_link_can_be_resumed_right_after_the_restore(pair, folder):
    primary, secondary = pair
    server = primary.any_server()
    server.serai("snapshot", "save", folder / "backup")
    server.wipe()
    primary.start()
    assert server.ask("/v1/snapshot", "PUT", (folder / "backup").read_bytes(), timeout=30).ok
    server.put(f"{OPERATOR}/link/dc2")
    primary.reaches(secondary)


def recover(cluster):
    survivor = cluster.any_server()
    survivor.kill()
    run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
    survivor.start()
    return survivor


def test_an_equal_copy_goes_on_after_a_recovery_of_the_primary(pair):
    primary, secondary = pair
    revoked = secondary.token()
    survivor = recover(primary)
    eventually(lambda: secondary.any_server().logged("the same shared records"))
    secondary.copy_is("current")
    primary.sees(secondary, "active")
    assert "Warning" not in survivor.serai("acl", "token", "delete", "-id", revoked.accessor).stderr
    eventually(lambda: not secondary.knows(revoked))


def test_a_copy_that_differs_is_held_and_shared_writes_say_so(pair):
    primary, secondary = pair
    revoked, local = secondary.token(), primary.token(Local=True)
    before, server = secondary.records(), secondary.any_server()
    server.kill()
    survivor = recover(primary)
    eventually(lambda: survivor.put(intention("web", "db"), ALLOW))
    server.start()
    assert "recovered" in secondary.copy_is("held")["Reason"]
    eventually(lambda: primary.links()["dc2"]["Warnings"])

    entry = ["-kind", "service-defaults", "-name", "web"]
    for words, stdin in [
        (["acl", "token", "delete", "-id", revoked.accessor], ""),
        (["acl", "policy", "create", "-name", "new"], ""),
        (["config", "write", "-"], '{"Kind": "service-defaults", "Name": "web"}'),
        (["config", "delete", *entry], ""),
        (["intention", "create", "guest", "db"], ""),
        (["intention", "create", "-replace", "-deny", "guest", "db"], ""),
        (["intention", "delete", "guest", "db"], ""),
    ]:
        assert "does not reach dc2" in survivor.serai(*words, stdin=stdin).stderr, words
    untold = survivor.serai("connect", "ca", "distrust", "-rotate", "-wait=0s", check=False)
    assert untold.returncode == 2 and "still trust an old root: dc2" in untold.stderr, untold
    again = survivor.serai("connect", "ca", "distrust", "-wait=0s", check=False)
    assert again.returncode == 2 and "still trust an old root: dc2" in again.stderr, again
    assert "dc2" not in survivor.serai("acl", "token", "delete", "-id", local.accessor).stderr
    stays(secondary.records, before.__eq__, seconds=1)
    # The primary's new generation must not stop the servers here.
    assert secondary.agent().put("/v1/kv/local", "1") is True
    accept(secondary, primary)
    assert "web>db" in secondary.records() and not secondary.knows(revoked)
    survivor.serai("connect", "ca", "distrust")


def test_a_distrust_right_after_a_cut_names_the_datacenter(pair):
    primary, secondary = pair
    eventually(lambda: roots(secondary) == roots(primary))
    secondary.any_server().kill()
    done = primary.agent().serai("connect", "ca", "distrust", "-rotate", "-wait=0s", check=False)
    assert done.returncode == 2 and "still trust an old root: dc2" in done.stderr, done


def test_a_local_token_keeps_the_policies_and_roles_that_the_primary_has_too(strangers):
    primary, secondary = strangers
    for one in strangers:
        put = one.agent().put
        for name in ("direct", "of-role"):
            put("/v1/acl/policy", {"Name": name, "Rules": f'key "{name}" {{ policy = "write" }}'})
        put("/v1/acl/policy", {"Name": "differs", "Rules": f'key "{one.name}" {{ policy = "write" }}'})
        put("/v1/acl/role", {"Name": "equal", "Policies": [{"Name": "of-role"}]})
        put("/v1/acl/role", {"Name": "differs", "Policies": [{"Name": "differs"}]})
    links = {"Policies": [{"Name": "direct"}, {"Name": "differs"}], "Roles": [{"Name": "equal"}, {"Name": "differs"}]}
    made = secondary.agent().put("/v1/acl/token", {"Local": True, **links})
    token = secondary.keep(made["SecretID"])
    secondary.join(primary)
    secondary.expect("Permission denied")

    def allowed():
        keys = ("direct", "of-role", "dc1", "dc2")
        return {key for key in keys if secondary.agent().ask(f"/v1/kv/{key}", "PUT", "x", token=token).ok}

    eventually(allowed, {"direct", "of-role"}.__eq__)


def test_a_refusal_of_the_primary_names_it(pair):
    primary, secondary = pair
    primary.expect("Permission denied")
    policy = {"Name": "dc2-only", "Rules": 'operator = "write"', "Datacenters": ["dc2"]}
    secondary.agent().put("/v1/acl/policy", policy)
    token = secondary.keep(secondary.agent().put("/v1/acl/token", {"Policies": [{"Name": "dc2-only"}]})["SecretID"])
    refused = secondary.agent().ask("/v1/config", "PUT", {"Kind": "mesh"}, token=token)
    assert refused.status == 403 and "Permission denied" in refused.text and "primary datacenter dc1" in refused.text


@pytest.mark.parametrize("way", ["command", "route", "revived"])
def test_a_token_that_a_restore_brings_back_stays_revoked(pair, folder, way):
    primary, secondary = pair
    server, revoked, kept = primary.any_server(), secondary.token(), secondary.token()
    server.serai("snapshot", "save", folder / "backup")
    eventually(lambda: secondary.knows(revoked))
    server.delete(f"/v1/acl/token/{revoked.accessor}")
    eventually(lambda: not secondary.knows(revoked))
    server.serai("snapshot", "restore", folder / "backup")
    secondary.copy_is("held")
    assert primary.knows(revoked)
    node, local = secondary.agent(), secondary.token(Local=True, Policies=[{"Name": "global-management"}])
    if way == "route":
        point = node.put(f"{OPERATOR}/accept", token=local)["Point"]
        node.put(f"{OPERATOR}/accept?point={urllib.parse.quote(point)}", token=local)
    else:
        flags = ["-revive-tokens"] * (way == "revived")
        assert f"revoked: token {revoked.accessor}" in node.serai("datacenter", "accept", *flags, token=local).stdout
    assert [one.knows(revoked) for one in pair] == [way == "revived"] * 2
    assert all(one.knows(kept) for one in pair)


def test_the_last_management_token_outlasts_its_revocation(pair, folder):
    primary, secondary = pair
    server, first = primary.any_server(), primary.operator
    server.serai("snapshot", "save", folder / "backup")
    second = secondary.token(Policies=[{"Name": "global-management"}])
    local = secondary.token(Local=True, Policies=[{"Name": "global-management"}])
    eventually(lambda: secondary.knows(first))
    server.delete(f"/v1/acl/token/{server.get('/v1/acl/token/self')['AccessorID']}", token=second)
    secondary.operate_with(local)
    eventually(lambda: not secondary.knows(first))
    server.serai("snapshot", "restore", folder / "backup", token=second)
    secondary.copy_is("held")
    assert "1 of the revoked tokens work again" in secondary.agent().serai("datacenter", "accept").stderr
    assert all(one.knows(first) for one in pair)


def test_a_mode_that_lacks_its_gateways_says_so_beforehand(pair):
    primary, _ = pair
    node = primary.agent()
    gateway = {"Service": "mesh-gateway", "Kind": "mesh-gateway", "Port": 8443}
    node.put("/v1/catalog/register", {"Node": "edge", "Address": "10.0.0.1", "Service": gateway})
    entry = '{"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "local"}}'
    eventually(
        lambda: node.serai("config", "write", "-dry-run", "-", stdin=entry).stderr,
        lambda said: said.count("Warning") == 1 and "no mesh gateway is healthy: dc2" in said,
    )
    assert node.ask("/v1/config/proxy-defaults/global").status == 404
    assert node.serai("config", "write", "-", stdin=entry).stderr.count("no mesh gateway is healthy") == 1
    assert "Warning" not in node.serai("config", "write", "-", stdin=entry).stderr


def test_a_revocation_at_the_old_primary_outlasts_a_promotion(pair):
    first, second = pair
    old, revoked = first.any_server(), second.token()
    second.any_server().kill()
    first.sees(second, "failing")
    assert "does not reach dc2" in old.serai("acl", "token", "delete", "-id", revoked.accessor).stderr
    old.kill()
    second.any_server().start()
    eventually(lambda: second.agent().serai("datacenter", "promote", "-force", check=False).returncode == 0)
    assert second.knows(revoked)
    old.start()
    accept(first, second)
    assert not any(one.knows(revoked) for one in pair)


@pytest.mark.parametrize("cause", ["promotion", "restore"])
def test_a_removed_datacenter_and_a_distrusted_root_stay_so(pair, folder, cause):
    first, second = pair
    eventually(lambda: roots(second) == roots(first))
    leaked = roots(first)[1]
    with Datacenter(folder, 3) as third:
        third.expect(LINK_WARNINGS, "has no link")
        third.join(first)
        second.sees(third, "active")
        first.agent().serai("snapshot", "save", folder / "backup")
        if cause == "promotion":
            second.any_server().kill()
        first.agent().serai("datacenter", "remove", "dc3")
        first.agent().serai("connect", "ca", "distrust", "-rotate", "-wait=3s", check=False)
        if cause == "promotion":
            first.any_server().kill()
            second.any_server().start()
            eventually(lambda: second.agent().serai("datacenter", "promote", "-force", check=False).returncode == 0)
            first.any_server().start()
            primary, secondary = second, first
        else:
            eventually(lambda: leaked not in roots(second)[2] and "dc3" not in second.links())
            first.agent().serai("snapshot", "restore", folder / "backup")
            primary, secondary = first, second
        secondary.copy_is("held")
        secondary.reaches(primary)
        refused = secondary.agent().serai("datacenter", "accept", check=False)
        assert refused.returncode == 1 and f"{leaked}, which was distrusted" in refused.stderr, refused
        assert leaked not in roots(secondary)[2]
        assert cause == "restore" or "dc3" not in primary.links()
        primary.agent().serai("connect", "ca", "distrust", "-rotate", "-wait=0s", check=False)
        accept(secondary, primary)
        eventually(lambda: roots(secondary) == roots(primary))
        assert leaked not in roots(primary)[2]


def test_a_link_works_through_one_tcp_load_balancer_for_each_site(strangers):
    primary, secondary = strangers
    with Line(primary.any_server()) as near, Line(secondary.any_server()) as far:
        token = primary.invite("dc2", Addresses=[near.address])
        assert secondary.try_to_join(token, Addresses=[far.address]).ok
        primary.reaches(secondary)
        assert primary.knows(secondary.token())
        far.end(far.listener, *far.sockets)
        primary.sees(secondary, "failing")


def test_a_superseded_primary_removes_no_other_member(pair, folder):
    first, second = pair
    with Datacenter(folder, 3) as third:
        third.expect(LINK_WARNINGS)
        third.join(first)
        second.sees(third, "active")
        second.agent().serai("datacenter", "promote")
        first.copy_is("held")
        for words in (["remove", "dc3"], ["token", "-name", "dc4"]):
            refused = first.agent().serai("datacenter", *words, check=False)
            assert refused.returncode == 1 and "dc2 was promoted" in refused.stderr, refused
        assert "dc3" in first.links() and "dc3" in second.links()
