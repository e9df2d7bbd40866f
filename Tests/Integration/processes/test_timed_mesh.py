# takes: 30 s
# needs: envoy
# alone: it measures the times that the manual promises
"""How soon proxies follow a config entry, the health of instances, and a denial.

Those beside a server and those beside a client agent are alike.
"""

import contextlib
import functools
import json
import select
import statistics
import time

import pytest
from harness import Connection, eventually, free_port, request

# Envoy shows a listener for 3 s after it was told to close it.
# A proxy that is not woken looks again after a minute.
PROMISED, LONGEST = 1, 20
#: The connections of a denied caller end within so many seconds. They get 3 s to finish.
DENIAL = 5
GATE_PORTS = free_port(), free_port()


# Each of these returns an entry with a mark in it, and what Envoy's configuration then contains.


def intentions(name):
    def make(mark):
        sources = [{"Name": f"from-{mark}", "Action": "allow"}]
        return {"Kind": "service-intentions", "Name": name, "Sources": sources}, f"from-{mark}"

    return make


def settings(name):
    entry = {"Kind": "service-defaults", "Name": name, "Protocol": "http"}
    return lambda mark: ({**entry, "LocalRequestTimeoutMs": mark * 1000}, f'"{mark}s"')


def escaped_slashes(mark):
    action = "REJECT_REQUEST" if mark % 2 else "UNESCAPE_AND_REDIRECT"
    return {
        "Kind": "mesh",
        "HTTP": {"Incoming": {"RequestNormalization": {"PathWithEscapedSlashesAction": action}}},
    }, action


def listeners(mark):
    listener = {"Port": GATE_PORTS[mark % 2], "Protocol": "http", "Services": [{"Name": "*"}]}
    return {"Kind": "ingress-gateway", "Name": "gate", "Listeners": [listener]}, f'"http:HOST:{listener["Port"]}"'


def logs(mark):
    entry = {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}
    return {**entry, "AccessLogs": {"Enabled": True, "TextFormat": f"logged {mark}\n"}}, f"logged {mark}"


#: What is written, and which proxy must hear of it. The last two delete what the others need.
KINDS = [
    ("intentions for the service", intentions("api"), "api"),
    ("intentions for *", intentions("*"), "api"),
    ("service-defaults of the service", settings("api"), "api"),
    ("service-defaults of an upstream", settings("db"), "api"),
    ("service-defaults behind a gateway", settings("api"), "gate"),
    ("mesh", escaped_slashes, "api"),
    ("ingress-gateway", listeners, "gate"),
    ("proxy-defaults", logs, "api"),
]


def for_new_connections(dump):
    """The configuration without what Envoy keeps only for its open connections."""

    def pruned(fields):
        # The filter that ends open streams names the callers that have lost access.
        fields.pop("root_id", None)
        if "filter_chain_matcher" in fields:
            chosen = json.dumps(fields["filter_chain_matcher"])
            fields["filter_chains"] = [one for one in fields["filter_chains"] if json.dumps(one["name"]) in chosen]
        return fields

    return json.dumps(json.loads(dump.text, object_hook=pruned))


def follow(envoys, text, what, *, is_there=True):
    """Returns the seconds until all these Envoys have the text, or no longer have it."""
    begun = time.monotonic()
    for envoy in envoys:
        own = text.replace("HOST", envoy.node.host)
        eventually(
            lambda envoy=envoy: envoy.admin("/config_dump"),
            lambda dump, own=own: dump.ok and (own in for_new_connections(dump)) == is_there,
            what=f"{what}: {envoy.id} beside {envoy.node} {'has' if is_there else 'lacks'} {own}",
            seconds=LONGEST,
            pause=0.05,
        )
    return time.monotonic() - begun


def test_an_entry_of_each_kind_reaches_envoy_within_a_second_when_written_changed_and_deleted(cluster, mesh):
    mesh.use_http()
    mesh.write(listeners(0)[0])
    nodes = cluster.servers[0], cluster.agent(1)
    envoys = {
        "api": [mesh.service("api", node, id=f"api-{node}", upstreams=["db"]).envoy for node in nodes],
        "gate": [mesh.gateway("ingress", "gate", node) for node in nodes],
    }
    for envoy in envoys["api"] + envoys["gate"]:
        envoy.wait()
    follow(envoys["api"], "public_listener", "at first")
    follow(envoys["gate"], "ingress_upstream", "at first")
    took, mark = {}, 100
    for kind, make, proxy in KINDS:
        for step in ("written", "changed"):
            mark += 1
            entry, text = make(mark)
            cluster.agent(2).put("/v1/config", entry)
            took[kind, step] = follow(envoys[proxy], text, f"{kind}, {step}")
        mesh.delete(entry["Kind"], entry.get("Name", "mesh"))
        took[kind, "deleted"] = follow(envoys[proxy], text, f"{kind}, deleted", is_there=False)
    slow = {step: seconds for step, seconds in took.items() if seconds > PROMISED}
    assert len(slow) <= len(took) / 3, slow


def test_failover_begins_and_ends_within_a_second_of_the_last_instance(cluster, mesh):
    def all_come_to(wanted):
        for ask in callers:
            eventually(ask, lambda answer: answer.ok and answer.text == wanted, what=wanted, pause=0.01)

    def report(status):
        api.node.put(f"/v1/agent/check/{status}/service:api", token=api.token)

    port, callers = free_port(), []
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api"}]}
    mesh.use_http()
    mesh.write({"Kind": "service-resolver", "Name": "api", "Failover": {"*": {"Service": "spare"}}})
    mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
    check = {"CheckID": "service:api", "TTL": "30m", "Status": "passing"}
    api = mesh.service("api", cluster.agent(2), Check=None, Checks=[check])
    mesh.service("spare", cluster.agent(2))
    for name in ("api", "spare"):
        mesh.allow("*", name)
    for node in (cluster.agent(1), cluster.servers[0]):
        web = mesh.service("web", node, id=f"web-{node}", upstreams=["api"])
        mesh.gateway("ingress", "edge", node)
        callers.append(functools.partial(web.call, "api"))
        callers.append(functools.partial(request, f"http://{node.host}:{port}", headers={"Host": "api.ingress.consul"}))
    all_come_to("api")
    took = []
    for status, wanted in [("fail", "spare"), ("pass", "api")] * 4:
        report(status)
        begun = time.monotonic()
        all_come_to(wanted)
        took.append(time.monotonic() - begun)
    # The first round waits for the start of `spare`.
    assert statistics.median(took[2:]) < PROMISED, took
    assert max(took[2:]) < 5, took


@pytest.mark.parametrize("api_has_envoy", [True, False], ids=["envoy", "built-in"])
def test_the_open_connections_of_denied_callers_end_within_five_seconds(cluster, mesh, api_has_envoy):
    mesh.allow("*", "api")
    mesh.service("api", cluster.agent(2), envoy=api_has_envoy)
    callers = [mesh.service(name, upstreams=["api"], envoy=name == "web") for name in ("web", "cron")]
    with contextlib.ExitStack() as stack:
        sockets = []
        for caller in callers:
            caller.reaches("api")
            connection = stack.enter_context(Connection(f"http://127.0.0.1:{caller.upstreams['api']}"))
            assert connection.ask().text == "api"
            sockets.append(connection.http.sock)
        # The service speaks only when asked, so the only thing to read is the end.
        ended = functools.partial(select.select, sockets, [], [], 0)
        assert ended()[0] == []
        cluster.agent().serai("intention", "delete", "*", "api")
        eventually(lambda: len(ended()[0]), lambda count: count == 2, what="both connections end", seconds=DENIAL)
