# takes: 70 s
"""A cluster gets a primary. That one goes back in time, is lost, or retires."""

import json

import doctor
import pytest
from datacenters import KEYS, LINK_WARNINGS, OPERATOR, Datacenter, gauge, intention, running
from harness import Cluster, Setting, eventually, run, stays
from logins import login
from workloads import Signer

LINKING = 'operator = "write"\nacl = "write"'
ALLOW = {"Action": "allow"}


def linked(*clusters):
    with running(*clusters):
        for one in clusters:
            one.expect(LINK_WARNINGS)
        for one in clusters[1:]:
            one.join(clusters[0])
        yield clusters


@pytest.fixture
def pair(folder):
    yield from linked(Datacenter(folder, 1), Datacenter(folder, 2, agents=1))


@pytest.fixture
def three(folder):
    yield from linked(Datacenter(folder, 1), Datacenter(folder, 2, agents=1), Datacenter(folder, 3))


@pytest.fixture
def large_primary(folder):
    yield from linked(Datacenter(folder, 1, servers=3), Datacenter(folder, 2))


def accept(cluster, primary):
    cluster.copy_is("held")
    refused = cluster.agent().ask("/v1/acl/token", "PUT", {})
    assert refused.status == 500 and "serai datacenter accept" in refused.text, refused
    cluster.reaches(primary)
    said = cluster.agent().serai("datacenter", "accept").stdout
    assert f"follows {primary.name}" in said and cluster.records() == primary.records()
    assert primary.knows(cluster.token())
    return said


def test_a_join_replaces_own_records_only_when_told_to(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (primary, secondary):
        primary.expect(LINK_WARNINGS)
        with Cluster(
            folder / "open", Setting("open", 1, 0, acl=False, tls=False, subnet="127.0.2"), {"datacenter": "dc3"}
        ) as other:
            refused = other.agent().ask(f"{OPERATOR}/join", "PUT", {"Token": primary.invite("dc3"), "Replace": True})
            assert refused.status == 409 and "acl.enabled in dc3" in refused.text, refused

        agent, own, local = secondary.agent(), secondary.token(KEYS), secondary.token(services=["web"], Local=True)
        agent.put(intention("web", "db"), ALLOW)
        agent.put("/v1/kv/kept", "1")
        # The same name with another id.
        ids = [one.agent().put("/v1/acl/policy", {"Name": "twin"})["ID"] for one in (primary, secondary)]
        before, invitation = secondary.records(), primary.invite("dc2")
        refused = secondary.try_to_join(invitation, Replace=False)
        assert refused.status == 409, refused
        assert all(text in refused.text for text in (own.accessor, "policy twin", "service-intentions/db", "-replace"))
        assert local.accessor not in refused.text and own.secret not in refused.text
        assert secondary.records() == before and not primary.links() and not secondary.links()

        assert secondary.try_to_join(invitation).ok
        assert secondary.records() == primary.records() and agent.get("/v1/acl/policy/name/twin")["ID"] == ids[0]
        assert secondary.knows(local) and not secondary.knows(own) and agent.ask("/v1/kv/kept").ok
        eventually(lambda: agent.dig("agent-1.node.consul") == [agent.host])

        (former,) = secondary.any_server().data.glob("before-replacement/*.snap")
        secondary.expect(LINK_WARNINGS)
        agent.serai("datacenter", "leave")
        assert agent.ask("/v1/snapshot", "PUT", former.read_bytes()).ok
        eventually(lambda: secondary.knows(own))


@pytest.mark.parametrize("fate", ["emptied", "restored", "rolled back"])
def test_the_copy_is_held_when_the_primary_has_lost_its_past(pair, folder, fate):
    primary, secondary = pair
    source, server, agent = primary.any_server(), secondary.any_server(), secondary.agent()
    revoked = secondary.token()
    if fate == "restored":
        source.serai("snapshot", "save", folder / "backup")
    elif fate == "rolled back":
        source.kill()
        run("cp", "-a", source.data, folder / "disk")
        source.start()
    source.delete(f"/v1/acl/token/{revoked.accessor}")
    source.put(intention("web", "db"), ALLOW)
    kept = primary.token(KEYS)
    secondary.agrees_with(primary)
    before, index = secondary.records(), secondary.copy_is("current")["Index"]

    # The secondary looks again only when the primary's index is larger than the copied one.
    server.kill()
    if fate == "restored":
        source.serai("snapshot", "restore", folder / "backup")
    else:
        source.wipe()
        if fate == "rolled back":
            (folder / "disk").rename(source.data)
        primary.start()
    eventually(lambda: source.put("/v1/acl/token", {})["ModifyIndex"] > index, pause=0)
    server.start()
    assert eventually(secondary.records) == before
    if fate == "emptied":
        # It has lost the link, too.
        assert "was emptied" in secondary.copy_is("held")["Reason"]
        doctor.finds(agent, "datacenter-copy", "dc2")
        secondary.join(primary)

    assert secondary.copy_is("held")["Index"] == index
    assert "the copy is held" in agent.serai("datacenter", "list").stdout
    eventually(lambda: server.logged("config entries is held"))
    assert [gauge(server, f"serai.datacenter.copy.{name}") for name in ("current", "held")] == [0, 1]
    doctor.finds(agent, "datacenter-copy", "dc2", Command="accept")
    eventually(lambda: "accept in dc2" in str(primary.links()["dc2"]["Warnings"]))
    assert not agent.get("/v1/acl/replication")["Running"]
    preview = json.loads(agent.serai("datacenter", "accept", "-dry-run", "-format=json").stdout)
    assert "service-intentions/db" in preview["Removed"]["First"]
    assert (revoked.accessor in str(preview["Added"])) == (fate != "emptied")
    assert agent.ask(f"{OPERATOR}/accept?point=1-1", "PUT").status == 409
    stays(secondary.records, before.__eq__, seconds=1)
    assert secondary.knows(kept) and not secondary.knows(revoked)

    assert f"removed: token {kept.accessor}" in accept(secondary, primary)
    assert not secondary.knows(kept)
    assert "0 removed, 0 changed, 0 added" in agent.serai("datacenter", "accept", "-dry-run").stdout


def test_a_new_leader_of_the_primary_needs_no_consent(large_primary):
    primary, secondary = large_primary
    revoked = secondary.token()
    primary.leader().kill()
    primary.leader().delete(f"/v1/acl/token/{revoked.accessor}")
    eventually(lambda: not secondary.knows(revoked))
    assert secondary.knows(eventually(secondary.token))


def test_an_auth_method_is_not_deleted_while_its_tokens_would_stay(pair, folder):
    first, second = pair
    agent, signer, path = first.agent(), Signer(folder), "/v1/acl/auth-method/jobs"
    config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
    method = {"Name": "jobs", "Type": "jwt", "Config": config}
    agent.put("/v1/acl/auth-method", {**method, "TokenLocality": "global"})
    agent.put("/v1/acl/binding-rule", {"AuthMethod": "jobs", "BindType": "service", "BindName": "web"})
    accessor = login(agent, "jobs", signer.workload()).json()["AccessorID"]
    second.agrees_with(first)
    second.agent().put("/v1/acl/auth-method", method)
    second.agent().serai("acl", "auth-method", "delete", "-name", "jobs", "-keep-tokens")

    second.agent().serai("datacenter", "promote")
    first.copy_is("held")
    assert agent.ask(path, "DELETE").status == 409
    accept(first, second)
    refused = agent.ask(path, "DELETE")
    assert refused.status == 409 and accessor in refused.text, refused
    assert agent.ask(path).ok and all(accessor in one.records() for one in pair)
    agent.delete(f"/v1/acl/token/{accessor}")
    first.agrees_with(second)
    agent.delete(path)
    assert agent.get("/v1/acl/auth-methods") == []


def test_the_preview_of_a_restore_names_another_datacenter(pair, folder):
    first, second = pair
    eventually(lambda: first.agent().get("/v1/catalog/service/consul"))
    first.agent().serai("snapshot", "save", folder / "backup")
    command = ("snapshot", "restore", "-dry-run", folder / "backup")
    assert "another datacenter" not in first.agent().serai(*command).stdout
    assert "from another datacenter, dc1" in second.agent().serai(*command).stdout


def test_a_primary_retires(three):
    first, second, third = three
    second.sees(third, "active")
    assert first.agent().ask(f"{OPERATOR}/promote", "PUT").status == 409
    token = first.token(LINKING)
    first.agent().put(intention("web", "last"), ALLOW)
    second.agent().serai("datacenter", "promote", token=token)
    assert "dc2 was promoted" in first.agent().ask(intention("web", "late"), "PUT", ALLOW).text
    second.copy_is(None)
    assert "web>last" in second.records()
    for other in (first, third):
        assert ": 0 removed" in accept(other, second)

    second.agent().serai("datacenter", "remove", "dc1")
    for one in (second, third):
        one.sees(first, None)
    assert third.knows(token) and third.knows(second.token())


def test_a_secondary_restarts_without_its_primary_takes_its_place_and_gets_it_back(three):
    first, second, third = three
    second.sees(third, "active")
    third.sees(second, "active")
    agent, token = second.agent(), second.token(KEYS, services=["web"])
    agent.put(intention("web", "db"), ALLOW)
    eventually(lambda: len({one.any_server().get("/v1/connect/ca/roots")["ActiveRootID"] for one in three}) == 1)
    for node in second.nodes:
        node.kill()
    lost = third.token()
    first.any_server().kill()
    second.start()

    agent.put("/v1/kv/app/local", "1", token=token)
    eventually(lambda: agent.get("/v1/agent/connect/ca/leaf/web", token=token))
    assert "web>db" in second.records() and second.knows(second.token(services=["db"], Local=True))
    assert agent.ask("/v1/acl/token", "PUT", {}).status == 500
    second.copy_is("behind")
    refused = agent.serai("datacenter", "promote", check=False)
    assert refused.returncode == 1 and "-force" in refused.stderr

    agent.serai("datacenter", "promote", "-force")
    # The promotion brings a new root. The agent then renews the leaf with the token that has asked for it.
    second.expect('can.t be renewed.*reason="ACL not found" service=web')
    agent.delete(f"/v1/acl/token/{token.accessor}")
    assert f"removed: token {lost.accessor}" in accept(third, second)
    first.any_server().start()
    assert f"removed: token {lost.accessor}" in accept(first, second)
    assert not any(one.knows(token) for one in three)
    third.reaches(first)
    first.agent().serai("datacenter", "leave")
    for one in (second, third):
        one.sees(first, None)
