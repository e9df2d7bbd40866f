"""Our client's assumptions about the API server. No Serai runs here."""

import threading
import time

import kube
import pytest
from harness import eventually, run

SERVICES = kube.path("services", "beliefs")


def add(name, **labels):
    return kube.create("services", kube.namespace("beliefs"), name, {"labels": labels}, spec={"clusterIP": "None"})


def version(found):
    return found["metadata"]["resourceVersion"]


def names(page):
    return [item["metadata"]["name"] for item in page["items"]]


def changes(since, more=""):
    events = kube.watch(SERVICES, f"resourceVersion={since}&timeoutSeconds=1{more}")
    return [(event["type"], event["object"]["metadata"]["name"]) for event in events]


@pytest.fixture
def first():
    """The first of two pages."""
    for name in "abc":
        add(name)
    return kube.call(f"{SERVICES}?limit=2")


def after(page):
    return kube.ask(f"{SERVICES}?limit=2&continue={page['metadata']['continue']}")


def test_pages_show_one_moment_and_a_watch_continues_from_it(first):
    kube.call(f"{SERVICES}/c", "DELETE")
    add("d")
    last = after(first).json()
    assert (names(first), names(last)) == (["a", "b"], ["c"])
    assert version(last) == version(first) and not last["metadata"].get("continue")
    assert "kind" not in last["items"][0]
    assert changes(version(last)) == [("DELETED", "c"), ("ADDED", "d")]


def test_a_list_at_version_zero_ignores_the_limit(first):
    eventually(lambda: names(kube.call(f"{SERVICES}?limit=1&resourceVersion=0")) == ["a", "b", "c"])


def test_a_further_page_takes_no_version(first):
    query = f"limit=2&continue={first['metadata']['continue']}&resourceVersion={version(first)}"
    assert kube.ask(f"{SERVICES}?{query}").status == 400


def test_an_object_that_leaves_the_selector_counts_as_deleted():
    made = add("a", chosen="yes")
    kube.call(f"{SERVICES}/a", "PATCH", {"metadata": {"labels": {"chosen": "no"}}})
    assert changes(version(made), "&labelSelector=chosen=yes") == [("DELETED", "a")]


def test_a_watch_ends_at_its_timeout_and_a_bookmark_moves_its_version():
    since, begun = version(add("a")), time.monotonic()
    # A bookmark comes only if some Service has changed since the watch began.
    threading.Timer(1, lambda: kube.create("services", "default", "elsewhere", spec={"clusterIP": "None"})).start()
    events = list(kube.watch(SERVICES, f"resourceVersion={since}&timeoutSeconds=5&allowWatchBookmarks=true"))
    assert 5 <= time.monotonic() - begun < 8
    assert {event["type"] for event in events} == {"BOOKMARK"}
    mark = events[-1]["object"]
    assert "name" not in mark["metadata"] and version(mark) != since
    add("b")
    assert changes(version(mark)) == [("ADDED", "b")]


def test_an_update_of_an_old_version_is_a_conflict():
    lease = kube.create("leases", "default", "lock", spec={})
    place = kube.path("leases", "default", "lock")
    assert [kube.ask(place, "PUT", {**lease, "spec": {"holderIdentity": who}}).status for who in "ab"] == [200, 409]


def test_status_429_says_how_many_seconds_to_wait():
    with kube.throttled("default", kube.administrator("default")) as answer:
        assert int(answer.headers["Retry-After"]) >= 1


def test_410_is_the_status_of_a_page_but_an_event_in_a_watch(first):
    newest = version(add("d"))
    with kube.api_server_away():
        run("etcdctl", "compact", newest)
    kube.call(SERVICES)
    assert after(first).status == 410
    events = eventually(lambda: list(kube.watch(SERVICES, f"resourceVersion={version(first)}")))
    assert [(event["type"], event["object"]["code"]) for event in events] == [("ERROR", 410)]
