# takes: 70 s
"""Links are made, refused and removed. They survive new keys and restores."""

import time

import pytest
from datacenters import LINK_WARNINGS, NO_PATH, OPERATOR, Datacenter, gauge, running
from harness import eventually, free_port, stays
from keys import has_only_the_newest_key, key_status, rotate_in_background


@pytest.fixture
def strangers(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2)) as both:
        for one in both:
            one.expect(LINK_WARNINGS)
        yield both


@pytest.fixture
def pair(strangers):
    strangers[1].join(strangers[0])
    return strangers


def test_a_failed_join_names_its_cause_and_changes_nothing(folder):
    def refused(case, token, text, **fields):
        answer = second.try_to_join(token, **fields)
        if answer.status < 400 or text not in answer.text or token in answer.text:
            faults.append(f"{case}: {answer}")
        assert not first.links() and not second.links(), case

    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2, agents=1)) as (first, second):
        for one in (first, second):
            one.expect(LINK_WARNINGS)
        faults, closed = [], f"127.0.0.1:{free_port()}"
        refused("a node's token", (first.folder / "keys/agent.token").read_text().strip(), "no datacenter token")
        refused("cut off", first.invite("dc2")[:-20], "damaged")
        refused("another name", first.invite("dc3"), "dc3")
        token = first.invite("dc2", TTL="1s")
        time.sleep(2)
        refused("expired", token, "expired")
        replaced, token = first.invite("dc2"), first.invite("dc2")
        refused("replaced", replaced, "replaced")
        first.agent().delete(f"{OPERATOR}/link/dc2")
        refused("voided", token, "removed")
        refused("no way there", first.invite("dc2", Addresses=[closed]), closed)
        token = first.invite("dc2")
        refused("no way back", token, closed, Addresses=[closed])
        assert not faults, "\n".join(faults)
        assert gauge(first.any_server(), "serai.datacenter.up") is None

        # A failure does not use the token up, and the same cluster may repeat its join.
        for _ in range(2):
            answer = second.try_to_join(token)
            assert answer.ok, answer
        first.reaches(second)
        second.reaches(first)


def test_another_cluster_gets_neither_a_used_token_nor_a_taken_name(folder, strangers):
    first, second = strangers
    token = first.invite("dc2")
    assert second.try_to_join(token).ok
    with Datacenter(folder, 3, name="dc2") as twin:
        twin.expect(LINK_WARNINGS)
        used, taken = twin.try_to_join(token), twin.try_to_join(first.invite("dc2"))
        assert used.status == 403 and "used by another cluster" in used.text, used
        assert taken.status == 409 and "is taken" in taken.text, taken
        assert not twin.links()
        first.reaches(second)
    assert first.agent().ask(f"{OPERATOR}/token", "PUT", {"Name": "dc1"}).status == 409


def test_three_datacenters_find_each_other_and_part(folder, pair):
    first, second = pair
    with Datacenter(folder, 3) as third:
        third.expect(LINK_WARNINGS)
        assert second.agent().ask(f"{OPERATOR}/token", "PUT", {"Name": "dc3"}).status == 409
        third.join(first)
        second.sees(third, "active")
        third.sees(second, "active")
        assert second.agent().ask(f"{OPERATOR}/link/dc3", "DELETE").status == 409

        first.any_server().kill()
        second.reaches(third)
        third.reaches(second)
        assert second.agent().ask(f"{OPERATOR}/leave", "PUT", timeout=60).status == 503
        first.any_server().start()
        second.reaches(first)

        first.agent().serai("datacenter", "remove", "dc3")
        for other in (first, second):
            other.sees(third, None)
            assert other.asks(third).text == NO_PATH
            third.sees(other, "failing")
            assert not third.asks(other).ok
        eventually(third.links, lambda links: "has no link" in links["dc1"]["LastError"])
        assert first.agent().ask(f"{OPERATOR}/link/dc3", "DELETE").status == 404
        third.agent().serai("datacenter", "leave", "-force")
        second.agent().serai("datacenter", "leave")
        eventually(lambda: [one.links() for one in (first, second, third)], lambda links: not any(links))
        third.join(first)


def test_both_sides_replace_their_keys_and_one_waits_for_the_other(pair):
    first, second = pair
    second.any_server().kill()
    rotations = [rotate_in_background(first, first.agent())]
    eventually(
        lambda: key_status(first.agent())["Waiting"],
        lambda waits: [(wait["Node"], wait["Missing"]) for wait in waits] == [("datacenter:dc2", True)],
        pause=0.5,
    )
    eventually(lambda: rotations[0].output, lambda text: "Waiting for the datacenter dc2" in text)
    assert key_status(first.agent())["Step"] == "sharing"
    second.any_server().start()
    second.reaches(first)
    rotations.append(rotate_in_background(second, second.agent()))
    for rotation in rotations:
        assert rotation.child.wait(90) == 0, rotation.output

    # After a restart, no connection with the old certificates is left.
    for one in pair:
        eventually(lambda one=one: has_only_the_newest_key(one, 2))
        one.any_server().kill()
        one.any_server().start()
    first.reaches(second)
    second.reaches(first)


def test_a_restore_keeps_the_links(folder, strangers):
    first, second = strangers
    for one in strangers:
        one.agent().serai("snapshot", "save", folder / f"{one.name}.snap")
        one.agent().put("/v1/kv/later", "1")
    second.join(first)
    for one in strangers:
        # The backup of dc2 travels through the link.
        first.agent().serai(
            "snapshot", "restore", f"-datacenter={one.name}", folder / f"{one.name}.snap", token=one.operator
        )
        assert one.agent().ask("/v1/kv/later").status == 404
        stays(one.links, lambda links: [row["State"] != "suspended" for row in links.values()] == [True], seconds=2.5)
        first.reaches(second)
        second.reaches(first)


def test_a_link_that_only_a_backup_has_is_suspended(folder, pair):
    first, second = pair
    first.agent().serai("snapshot", "save", folder / "backup")
    first.agent().serai("datacenter", "remove", "dc2")
    first.agent().serai("snapshot", "restore", folder / "backup")
    first.sees(second, "suspended")
    assert not first.asks(second).ok and not second.asks(first).ok
    assert first.agent().get("/v1/catalog/datacenters") == ["dc1"]
    assert first.agent().ask(f"{OPERATOR}/link/dc2", "PUT", token=first.token('operator = "write"')).status == 403
    first.agent().serai("datacenter", "resume", "dc2", token=first.token('operator = "write"\nacl = "write"'))
    first.reaches(second)
    second.reaches(first)
