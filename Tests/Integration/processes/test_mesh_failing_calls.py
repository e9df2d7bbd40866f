# takes: 120 s
# needs: envoy
# root: it sets rules of nftables
"""Doctor finds each outage within a minute, with its cause, and is content while all allowed calls arrive.

All outages happen at once, each to a service of its own.
"""

import concurrent.futures
import dataclasses
import threading
import time
from collections.abc import Callable

import advice
import doctor
import pytest
from harness import Mesh, eventually, free_port, request, run

UNCHECKED = {"Check": None}
UNCHECKED["Connect"] = {"SidecarService": {"Checks": [{"Name": "Up", "TTL": "1h", "Status": "passing"}]}}
HEALED = threading.Event()


def answer(status):
    return lambda _, one: setattr(one.workload, "respond", lambda _: (status, "no"))


def status_in_path(call):
    return int(call.path[1:] or 200), ""


def hang(_, one):
    one.workload.respond = lambda _: str(HEALED.wait(120))


def kill_program(_, one):
    def close(_):
        raise OSError("its open connections end, too")

    one.workload.stop()
    one.workload.respond = close


def deny(mesh, one):
    mesh.deny("web", one.name)


def permit(mesh, one, prefix):
    source = {"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": prefix}}]}
    mesh.write({"Kind": "service-intentions", "Name": one.name, "Sources": [source]})


def forbid_what_is_permitted(mesh, one):
    permit(mesh, one, "/")
    answer(403)(mesh, one)


def withdraw(_, one):
    one.node.put(f"/v1/agent/service/maintenance/{one.id}?enable=true")


def firewall(_, one):
    run("nft", "add", "rule", "inet", "outage", "in", "tcp", "dport", one.sidecar_port, "drop")


def split(subset):
    def write(mesh, one):
        splits = [{"Weight": 80, "ServiceSubset": "old"}, {"Weight": 20, "ServiceSubset": subset}]
        mesh.write({"Kind": "service-splitter", "Name": one.name, "Splits": splits})

    return write


def mistake_address(mesh, one):
    """The sidecar's address is that of another service's sidecar."""
    one.proxy.process.kill()
    other = mesh.register("other", one.node, Connect={"SidecarService": {"Port": one.sidecar_port}})
    mesh.sidecar(other)


@dataclasses.dataclass
class Outage:
    protocol: str
    begin: Callable
    cause: str
    #: A part of the change that the finding must name.
    change: str = ""
    source: str = "web"
    #: The caller's own timeout.
    patience: float = 5


OUTAGES = {
    "denied": Outage("http", deny, "denied", "the intention web => denied was changed"),
    "denied-tcp": Outage("tcp", deny, "denied", "the intention web => denied-tcp was changed"),
    "denied-path": Outage("http", lambda mesh, one: permit(mesh, one, "/other"), "denied"),
    "withdrawn": Outage("http", withdraw, "no-instance"),
    "withdrawn-tcp": Outage("tcp", withdraw, "no-instance"),
    "walled": Outage("http", firewall, "unreachable", patience=2),
    "walled-tcp": Outage("tcp", firewall, "unreachable", patience=2),
    "canary": Outage("http", split("new"), "error", "service-splitter/canary was created"),
    "empty-subset": Outage("http", split("none"), "no-instance", "service-splitter/empty-subset was created"),
    "dead": Outage("http", kill_program, "down"),
    "dead-hasty": Outage("http", kill_program, "down", patience=0.5),
    "dead-tcp": Outage("tcp", kill_program, "unreachable"),
    "hung": Outage("http", hang, "timeout", patience=1),
    "forbidding": Outage("http", answer(403), "refused"),
    "forbidding-path": Outage("http", forbid_what_is_permitted, "refused"),
    "mistaken": Outage("tcp", mistake_address, "certificate"),
    "crowded": Outage("http", hang, "limit", source="edge", patience=3),
}


@dataclasses.dataclass
class Scene:
    mesh: Mesh
    web: object
    instances: dict


@pytest.fixture(scope="module")
def scene(cluster, envoy):
    run("nft", "add table inet outage; add chain inet outage in { type filter hook input priority 0; }")
    with Mesh(cluster, envoy) as mesh, concurrent.futures.ThreadPoolExecutor(30) as pool:
        port, instances, done = free_port(), {}, threading.Event()
        for name, outage in OUTAGES.items():
            mesh.write({"Kind": "service-defaults", "Name": name, "Protocol": outage.protocol})
            mesh.allow(outage.source, name)
        subsets = {name: {"Filter": f"Service.Meta.v == {name}"} for name in ("old", "new", "none")}
        for name in ("canary", "empty-subset"):
            mesh.write({"Kind": "service-resolver", "Name": name, "DefaultSubset": "old", "Subsets": subsets})
        crowded = {"Name": "crowded", "Hosts": ["*"], "MaxConnections": 4}
        listener = {"Port": port, "Protocol": "http", "Services": [crowded]}
        mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
        mesh.write({"Kind": "service-defaults", "Name": "rolled", "Protocol": "http"})
        mesh.allow("web", "rolled")
        for name in OUTAGES:
            checks = {} if name.startswith("withdrawn") else UNCHECKED
            instances[name] = mesh.service(name, cluster.agent(2), Meta={"v": "old"}, **checks)
        mesh.service("canary", cluster.agent(2), id="canary-new", Meta={"v": "new"}, respond=lambda _: (500, "new"))
        for id in ("rolled", "rolled-2"):
            instances[id] = mesh.service("rolled", cluster.agent(2), id=id, respond=status_in_path)
        web = mesh.service("web", upstreams=[*OUTAGES, "rolled"])
        edge = mesh.gateway("ingress", "edge")

        def call(name):
            outage = OUTAGES.get(name, OUTAGES["denied"])
            host = f"{edge.node.host}:{port}" if outage.source == "edge" else f"127.0.0.1:{web.upstreams[name]}"
            return request(f"http://{host}/", timeout=outage.patience)

        def keep_calling(name):
            while not done.wait(0.2 if name in ("canary", "empty-subset") else 1):
                call(name)

        for name in (*OUTAGES, "rolled"):
            eventually(lambda name=name: call(name).ok, what=f"{name} is reached", seconds=90, pause=0.5)
        for name in (*OUTAGES, "rolled", *["crowded"] * 7):
            pool.submit(keep_calling, name)
        try:
            yield Scene(mesh, web, instances)
        finally:
            done.set()
            HEALED.set()


def failing(node):
    return {one["Destination"]: one for one in node.get("/v1/connect/calls?failing")["Failing"]}


def test_a_rollout_one_failure_and_a_stranger_raise_no_alarm(cluster, scene):
    stranger = scene.mesh.service("stranger", upstreams=["denied", "denied-tcp"])
    stranger.proxy.wait()
    eventually(lambda: not failing(cluster.agent()), what="the failures of the start are over", seconds=60)
    assert scene.web.call("rolled", "/500").status == 500
    restarts, end = ["rolled", "rolled-2"], time.monotonic() + 35
    while time.monotonic() < end:
        if restarts:
            one = scene.instances[restarts.pop()]
            one.proxy.process.kill()
            scene.mesh.sidecar(one).wait()
        assert stranger.call("denied").status == 403
        assert not stranger.call("denied-tcp").ok
        assert not [one for one in doctor.ask(cluster.agent())["Findings"] if one["Code"].startswith("calls-")]


def test_each_outage_is_found_within_a_minute_with_its_cause(cluster, scene, folder):
    node = cluster.agent()
    for name, outage in OUTAGES.items():
        outage.begin(scene.mesh, scene.instances[name])
    wanted = {name: (outage.source, outage.cause) for name, outage in OUTAGES.items()}
    eventually(
        lambda: {name: (one["Source"], one["Cause"]) for name, one in failing(node).items()},
        lambda found: found == wanted,
        seconds=60,
        pause=1,
    )
    found = failing(node)
    assert all(outage.change in found[name]["Change"] for name, outage in OUTAGES.items() if outage.change), found
    assert found["canary"]["Subset"] == "new"
    doctor.finds(node, "calls-failing", *(name for name, outage in OUTAGES.items() if outage.cause != "denied"))
    assert "web => walled: all calls fail, because no connection" in node.serai("connect", "status").stdout
    explained = node.serai("connect", "explain", "web", "walled", check=False)
    assert explained.returncode == 1 and "but real calls fail" in explained.stdout
    metrics = cluster.leader().ask("/v1/agent/metrics?format=prometheus").text
    assert sum(line.startswith("serai_mesh_failing{") for line in metrics.splitlines()) == len(OUTAGES)
    operator = cluster.token('operator = "read"')
    assert not [one for one in doctor.ask(node, operator)["Findings"] if one["Code"].startswith("calls-")]


def test_the_command_of_the_finding_brings_denied_calls_back(cluster, scene):
    node = cluster.agent()
    for _ in range(3):
        finding = doctor.finds(node, "calls-denied")
        advice.follow(cluster, node, finding, token=cluster.operator, typed="yes\n")
        eventually(lambda f=finding: f["Command"] not in str(doctor.ask(node)), what="the finding ends", pause=1)
    eventually(lambda: all(scene.web.call(name).ok for name in ("denied", "denied-tcp", "denied-path")))


def test_the_command_of_the_finding_takes_a_canary_back(cluster, scene):
    node = cluster.agent()
    owner = cluster.token('operator = "read"\nservice "canary" { policy = "write" }')
    finding = doctor.finds(node, "calls-failing", token=owner)
    advice.follow(cluster, node, finding, token=cluster.operator, typed="yes\n")
    eventually(lambda: "canary" not in failing(node), what="the finding ends", seconds=60, pause=1)
