# takes: 120 s
# needs: envoy
"""default-deny.md closes an open mesh while calls run, and none fails. The commands of calls.md then read that mesh."""

import contextlib
import http.client
import re
import types

import pages
import pytest
from harness import Cluster, Load, Mesh, eventually
from terminal import Terminal

GUIDE = pages.read("docs/guides/mesh/default-deny.md")
CALLS = pages.read("docs/guides/mesh/calls.md")
POLICY = "default_intention_policy"


class Pool:
    """One connection for all requests. It never connects again."""

    def __init__(self, port):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
        self.connection.connect()
        self.connection.auto_open = 0

    def ask(self):
        self.connection.request("GET", "/")
        return types.SimpleNamespace(ok=self.connection.getresponse().read() == b"db")


def masked(text):
    return re.sub(r"\d+", "N", text).split()


def shows(terminal, block, status=0):
    """Each command prints what the page shows, but for the numbers."""
    for step in block.steps:
        eventually(
            lambda step=step: masked(terminal.run(f"code=0; {step.command} || code=$?; test $code = {status}")),
            masked(step.output).__eq__,
            what=step.command,
            pause=1,
        )


def follows(terminal, block):
    """As `shows`, but each command runs only once."""
    for step in block.steps:
        assert masked(terminal.run(step.command)) == masked(step.output)


@contextlib.contextmanager
def shop(cluster, envoy, is_open_by_intention):
    """The services of the guide. Nobody has called billing's archive, and cron has not called yet."""
    with Mesh(cluster, envoy) as mesh:
        mesh.write({"Kind": "service-defaults", "Name": "api", "Protocol": "http"})
        mesh.allow("billing", "archive")
        if is_open_by_intention:
            mesh.allow("*", "*")
        here, there = cluster.agents
        db, cache = (mesh.service(name, here) for name in ("db", "cache"))
        api = mesh.service(
            "api", there, upstreams=["db"], respond=lambda call: (500 if call.path == "/bad" else 200, "api")
        )
        web, cron = (mesh.service(name, here, upstreams=["api", "cache"]) for name in ("web", "cron"))
        # No call tries whether the mesh is ready, because its failure would be counted.
        for caller, called in ((api, db), (web, api), (web, cache), (cron, api), (cron, cache)):
            caller.envoy.wait()
            endpoint = f"{called.node.host}:{called.sidecar_port}::health_flags::healthy"
            eventually(lambda caller=caller, endpoint=endpoint: endpoint in caller.envoy.admin("/clusters").text)
        yield mesh, web, api, cron


@contextlib.contextmanager
def calls_of(web, api):
    pool = Pool(api.upstreams["db"])
    with (
        contextlib.closing(pool.connection),
        Load(pool.ask, "api => db", pause=0.05),
        Load(lambda: web.call("api"), "web => api", pause=0.05),
        Load(lambda: web.call("cache"), "web => cache", pause=0.05),
    ):
        yield


def close_the_mesh(cluster, terminal):
    """Steps 1 to 4."""
    shows(terminal, GUIDE.block("$ serai connect calls"))
    early = cluster.agent().serai("intention", "plan", "-deny", "*", "*", check=False)
    assert (early.returncode, early.stdout.count("denied")) == (3, 3)
    follows(terminal, GUIDE.block("intention suggest"))
    follows(terminal, GUIDE.block("plan intentions/"))
    terminal.follow(GUIDE.block("for file in"))
    follows(terminal, GUIDE.block("plan -deny"))
    terminal.follow(GUIDE.block("create -replace -deny"))


def check_shut_out(cron):
    assert (cron.call("api").status, cron.call("cache", timeout=5).ok) == (403, False)


def test_a_mesh_that_its_default_policy_opens_is_closed_without_a_lost_call(envoy, folder):
    cluster = Cluster(folder, config={POLICY: "allow", "leave_on_terminate": False})
    with cluster, shop(cluster, envoy, False) as (_, web, api, cron), Terminal.at(cluster.agent(), folder) as terminal:
        with calls_of(web, api):
            close_the_mesh(cluster, terminal)
            check_shut_out(cron)
            for node in cluster.nodes:
                del node.config[POLICY]
                node.stop()
                cluster.start()
            eventually(lambda: cluster.agent().get("/v1/connect/calls")["Default"], "deny".__eq__)
            check_shut_out(cron)
            shows(terminal, GUIDE.block("intention unused"))
        terminal.run(GUIDE.span("serai intention create -replace -allow"))
        cron.reaches("api")


@pytest.fixture(scope="module")
def closed(cluster, envoy, tmp_path_factory):
    """The mesh was open by an intention."""
    folder = tmp_path_factory.mktemp("terminal")
    with shop(cluster, envoy, True) as (mesh, web, api, cron), Terminal.at(cluster.agent(), folder) as terminal:
        with calls_of(web, api):
            close_the_mesh(cluster, terminal)
            check_shut_out(cron)
            assert web.call("api", "/bad").status == 500
            eventually(
                lambda: [cron.call("api"), terminal.run(GUIDE.span("serai connect calls -since"))][1],
                lambda text: re.search(r"cron +cache +0 +1 +1 ", text),
                what="the stranger is named",
                pause=1,
            )
        yield types.SimpleNamespace(mesh=mesh, web=web, cron=cron, terminal=terminal)


def test_a_mesh_that_an_intention_opens_is_closed_without_a_lost_call(closed):
    follows(closed.terminal, GUIDE.block("intention unused"))


def test_the_calls_to_a_service_look_as_shown(closed):
    shows(closed.terminal, CALLS.block("$ serai connect calls"))


def test_each_form_of_a_plan_has_its_exit_code(closed):
    assert closed.web.call("api").ok
    shows(closed.terminal, CALLS.block("$ serai intention plan"), status=3)
    forms = [span for span in CALLS.spans if span.startswith("serai intention plan ")]
    codes = [closed.terminal.run(f"(cd intentions; {form} >&2 && echo 0 || echo $?)").strip() for form in forms]
    assert codes == ["0", "3", "3", "0", "3", "3"]


def test_doctor_names_a_denied_caller_and_its_command_lets_it_in_again(cluster, closed):
    def finding():
        closed.web.call("api")
        closed.cron.call("api")
        found = re.search(r"WARNING calls-denied.*\n.*\n.*", cluster.agent().serai("doctor", check=False).stdout)
        return found[0] if found else ""

    with Load(lambda: types.SimpleNamespace(ok=closed.web.call("api").status in (200, 403)), pause=0.1):
        closed.mesh.deny("web", "api")
        found = eventually(finding, what="doctor's finding", seconds=60, pause=2)
    assert masked(found) == masked(CALLS.block("calls-denied").code)
    closed.terminal.run(f"{found.splitlines()[-1]} -force")
    closed.web.reaches("api")
