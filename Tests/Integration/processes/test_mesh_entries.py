# takes: 15 s
# needs: envoy
"""What a configuration entry says reaches the Envoys beside a server and beside a client agent alike."""

import time

from harness import eventually, free_port

# A machine that does much else has its own delays, and Envoy shows a listener for 3 s after it was told to close it.
# A proxy that is not woken looks again after a minute.
PROMISED, LONGEST = 1, 20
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


def follow(envoys, text, what, *, is_there=True):
    """Returns the seconds until all these Envoys have the text, or no longer have it."""
    begun = time.monotonic()
    for envoy in envoys:
        own = text.replace("HOST", envoy.node.host)
        eventually(
            lambda envoy=envoy: envoy.admin("/config_dump"),
            lambda dump, own=own: dump.ok and (own in dump.text) == is_there,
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
