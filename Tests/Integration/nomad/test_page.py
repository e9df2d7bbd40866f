# takes: 180 s
# needs: envoy
"""A real Nomad runs the commands and jobs of docs/guides/nomad.md and nomad-gateways.md, under default deny.

Two machines have client agents. The jobs start once, and the tests run in their order. The last ones update and stop
the jobs.
"""

import dataclasses
import os
import pathlib
import re
import signal
import sys
import time
from collections.abc import Iterator

import nomads
import pages
import pytest
from harness import Cluster, Connection, Load, Mesh, Node, Setting, Workload, eventually, listens, request, stays
from harness.machines import Machines, ip
from harness.nomads import prepare_files, task_logs
from nomads import Host, nomad

PAGE = pages.read("docs/guides/nomad.md").sections | pages.read("docs/guides/nomad-gateways.md").sections
PREPARE, SET_UP, SERVICE = PAGE["Prepare the machines"], PAGE["Set it up"], PAGE["A service"]
MESH, INGRESS, API = PAGE["Two services in the mesh"], PAGE["An ingress gateway"], PAGE["An API gateway"]
TRANSPARENT, TERMINATING, DOCKER = PAGE["A transparent proxy"], PAGE["A terminating gateway"], PAGE["With Docker"]
# In each, the first command starts the jobs. The second one, if there is one, creates the intention.
WITH_JOBS = [SERVICE, MESH, INGRESS, API, TRANSPARENT, TERMINATING, PAGE["A mesh gateway"]]
JOBS = [name.removesuffix(".nomad.hcl") for section in WITH_JOBS for name in section.files]
# How many instances each service has.
INSTANCES = {"hello": 1, "shop": 1, "front": 1, "exit": 1, "border": 1, "report-sidecar-proxy": 1}
INSTANCES |= {"api-sidecar-proxy": 2, "web-sidecar-proxy": 2}
# The service outside of the mesh, at the page's address.
BILLING = "10.0.9.4"
# Seconds for steps of Nomad that start many programs.
SLOW = 180


@dataclasses.dataclass
class Site:
    cluster: Cluster
    machines: list[Host]

    def shell(self, script: str) -> str:
        return self.machines[0].shell(script).stdout

    def shows(self, section: pages.Text) -> bool:
        """Whether the section's example prints what the page says."""
        (example,) = section.examples
        return self.machines[0].shell(example.command, check=False).stdout.strip() == example.output

    def wait_for(self, section: pages.Text) -> None:
        (example,) = section.examples
        eventually(
            lambda: self.shell(example.command).strip(),
            lambda output: output == example.output,
            what=example.command,
            pause=0.5,
        )

    def passing(self, service: str) -> list[dict]:
        return self.cluster.any_server().get(f"/v1/health/service/{service}?passing")

    def wait_for_services(self) -> None:
        eventually(
            lambda: {name: len(self.passing(name)) for name in INSTANCES},
            lambda counts: counts == INSTANCES,
            what="all instances pass their checks",
            seconds=SLOW,
            pause=1,
        )

    def caller(self, gateway: str, port: int):
        (row,) = self.passing(gateway)
        return lambda: request(f"http://{row['Node']['Address']}:{port}/", headers={"Host": "shop.example.com"})

    def workload_tokens(self) -> list[dict]:
        return self.cluster.any_server().get("/v1/acl/tokens?authmethod=nomad-workloads")


def secret(output: str) -> str:
    return re.search(r"^SecretID: +(\S+)$", output, re.MULTILINE)[1]


def proxies(agent: Node) -> set[str]:
    """The ids of those that have a stream to the agent."""
    return {one["ProxyID"] for one in agent.get("/v1/agent/connect/proxies")}


def set_up(site: Site) -> None:
    """Follows the page, until all its jobs run. No intention exists yet."""
    for section, mark in ((PREPARE, "DNS-SECRET-ID"), (SET_UP, "NOMAD-SECRET-ID")):
        token = secret(site.shell("\n".join(section.commands)))
        for machine in site.machines:
            for path, text in section.files.items():
                machine.write(path, text.replace(mark, token))
    for machine in site.machines:
        machine.agent.stop()
    site.cluster.start()
    # The agent of the Debian package writes this file.
    pathlib.Path("/run/serai").mkdir(exist_ok=True)
    pathlib.Path("/run/serai/ca.pem").write_text(site.cluster.agent().ca_file.read_text())
    for machine in site.machines:
        machine.start_nomad()
        machine.wait_for_nomad()
        eventually(lambda: site.cluster.any_server().get("/v1/catalog/service/nomad?tag=rpc"), what="Nomad's server")
    for section in WITH_JOBS:
        for name, text in section.files.items():
            site.machines[0].write(name, text)
        site.shell(section.commands[0])
    site.wait_for_services()


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    folder = pathlib.Path(os.environ["TEST_DIR"])
    prepare_files(folder, {"nomad": os.environ["NOMAD"]}, nomads.HOSTS)
    cluster = Machines(folder / "cluster")
    made = Site(cluster, [Host(cluster, agent) for agent in cluster.agents])
    ip(f"address add {BILLING}/32 dev switch")
    try:
        with cluster, Workload(8080, lambda _: "billing", BILLING):
            set_up(made)
            yield made
    finally:
        print(task_logs(), file=sys.stderr)
        nomads.end_tasks()


@pytest.fixture
def visitors(site: Site) -> Iterator[None]:
    """Requests go through both gateways to web, and on to api, during the test. None may fail."""
    for section in (MESH, INGRESS, API):
        site.shell(section.commands[1].replace("intention create", "intention create -replace"))
    site.wait_for_services()
    shop, front = site.caller("shop", 8080), site.caller("front", 8081)
    for gateway in (shop, front):
        eventually(lambda ask=gateway: all(ask().ok for _ in range(10)), what="the gateway leads to web")
    with Load(shop, "through shop", pause=0.05) as first, Load(front, "through front", pause=0.05) as second:
        yield
        site.wait_for_services()
        done = first.count, second.count
        eventually(lambda: min(first.count - done[0], second.count - done[1]), lambda more: more >= 20)


def test_a_task_reads_a_key_with_its_own_token(site: Site) -> None:
    site.wait_for(SERVICE)
    rights = [token.get("ServiceIdentities") or token.get("Roles") for token in site.workload_tokens()]
    names = [{one.get("ServiceName") or one.get("Name") for one in some} for some in rights]
    assert {"hello"} in names
    assert {"nomad-default-tasks"} in names
    site.shell("serai kv put hello/greeting Changed")
    eventually(lambda: site.shell(SERVICE.examples[0].command), lambda text: text == "Changed", pause=0.5)


@pytest.mark.parametrize(
    "section",
    [MESH, INGRESS, API, TRANSPARENT, TERMINATING],
    ids=["upstream", "ingress_gateway", "api_gateway", "transparent_proxy", "terminating_gateway"],
)
def test_a_request_passes_only_while_an_intention_allows_it(site: Site, section: pages.Text) -> None:
    allow = section.commands[1]
    stays(lambda: not site.shows(section), what="refused without an intention", seconds=1)
    site.shell(allow)
    site.wait_for(section)
    site.shell(allow.replace("intention create", "intention delete"))
    # One refusal comes from one instance. The other one may hear of the change a moment later.
    eventually(
        lambda: stays(lambda: not site.shows(section), seconds=1),
        lambda _: True,
        what="refused for a second after the intention is deleted",
    )
    site.shell(allow)
    site.wait_for(section)


def test_an_intention_opens_nothing_for_others(site: Site) -> None:
    """report may call api, and shop may call web. But report may not call web, nor anybody without a certificate."""
    call = TRANSPARENT.examples[0].command.replace("api.virtual", "web.virtual")
    assert "got" not in site.machines[0].shell(call, check=False).stdout
    for row in site.passing("api-sidecar-proxy"):
        assert request(f"http://{row['Node']['Address']}:{row['Service']['Port']}/", timeout=5).status == 0
    site.shell("serai intention create report web")
    eventually(lambda: site.shell(call), lambda text: text == "web 1 got: api 1", pause=0.5)


@pytest.fixture
def linked(site: Site) -> Iterator[None]:
    """A second datacenter. Without one, a mesh gateway serves only exported services."""
    ip("address add 10.7.1.1/32 dev switch")
    setting = Setting(servers=1, agents=0, subnet="10.7.1")
    with Cluster(site.cluster.folder.parent / "dc2", setting, {"datacenter": "dc2"}) as far:
        for cluster in (site.cluster, far):
            cluster.expect(r"\[WARN\].*(datacenter|another cluster|the primary)")
        token = site.cluster.agent().put("/v1/operator/datacenter/token", {"Name": "dc2"})["Token"]
        answer = far.agent().ask("/v1/operator/datacenter/join", "PUT", {"Token": token, "Replace": True}, timeout=60)
        assert answer.ok, answer
        yield
    site.cluster.agent().delete("/v1/operator/datacenter/link/dc2")


def test_a_mesh_gateway_leads_to_the_service_of_a_server_name(site: Site, linked: None) -> None:
    (row,) = site.passing("border")
    agent = site.cluster.agent()
    domain = agent.get("/v1/agent/connect/ca/roots")["TrustDomain"]
    leaf = agent.get("/v1/agent/connect/ca/leaf/web")
    tls = Mesh(site.cluster).client(leaf["CertPEM"] + leaf["PrivateKeyPEM"])
    url = f"https://{row['Service']['Address']}:{row['Service']['Port']}"

    def call(name: str):
        with Connection(url, tls, name, timeout=5) as connection:
            return connection.ask("/")

    eventually(lambda: call(f"api.default.dc1.internal.{domain}"), lambda answer: answer.text == "api 1", what=url)
    assert call("local_agent").status == 0

    host, port = row["Service"]["Address"], row["Service"]["TaggedAddresses"]["peering"]["Port"]
    eventually(lambda: listens(host, port), what="the port for peers")
    with Connection(f"https://{host}:{port}", tls, f"api.default.dc1.internal.{domain}", timeout=5) as connection:
        assert connection.ask("/").status == 0


def test_an_open_tcp_connection_ends_within_5_s_of_its_denial(site: Site) -> None:
    allocation = next(one["ID"] for one in nomad("/v1/job/web/allocations") if one["ClientStatus"] == "running")
    # Each line has the status of an answer, and the number of connections that curl has opened for it.
    words = ["nsenter", f"--net=/run/netns/{allocation}", "env", "-i", "curl", "-s", "--fail-early", "--rate", "10/s"]
    words += ["-o", "/dev/null", "-w", "%{stderr}%{http_code} %{num_connects}\n", "http://127.0.0.1:9191/?[1-900]"]
    caller = site.cluster.spawn("one-connection", words)
    # A connection that has lasted for 4 s does not belong to rules from before an earlier test.
    eventually(lambda: caller.output.splitlines()[-40:], lambda lines: lines == ["200 0"] * 40, what="one connection")
    site.shell("serai intention delete web api")
    denied = time.monotonic()
    eventually(lambda: not caller.is_running, what="the connection has ended")
    assert time.monotonic() - denied < 5
    assert caller.output.splitlines()[-1].startswith("000 ")


def test_a_rolling_update_loses_no_request(site: Site, visitors: None) -> None:
    site.shell(MESH.commands[2])
    for job in ("api", "web"):
        eventually(
            lambda job=job: nomad(f"/v1/job/{job}/deployment"),
            lambda deployment: (deployment["JobVersion"], deployment["Status"]) == (1, "successful"),
            what=f"{job} is updated",
            seconds=SLOW,
            pause=1,
        )
    shop = site.caller("shop", 8080)
    assert {shop().text for _ in range(10)} == {"web 2 got: api 2"}


def test_a_killed_leader_loses_no_request(site: Site, visitors: None) -> None:
    old = site.cluster.leader()
    old.kill()
    assert site.cluster.leader() is not old
    # Nomad logs in and registers through the new leader.
    (before,) = site.passing("hello")
    site.shell("nomad job stop -detach -purge hello\n" + SERVICE.commands[0])
    eventually(
        lambda: [row["Service"]["ID"] for row in site.passing("hello")],
        lambda ids: ids and before["Service"]["ID"] not in ids,
        what="a new instance of hello",
        seconds=SLOW,
    )
    site.cluster.start()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_a_restarted_agent_loses_no_request(site: Site, visitors: None, number: signal.Signals) -> None:
    for machine in site.machines:
        agent, before = machine.agent, proxies(machine.agent)
        assert len(before) >= 2
        agent.process.stop(number)
        agent.start()
        eventually(lambda agent=agent: proxies(agent), before.__eq__, what=f"all proxies are back at {agent}")
        site.wait_for_services()


def test_a_restarted_nomad_loses_no_request(site: Site, visitors: None) -> None:
    """Envoy reaches the agent through Nomad, so all proxies of the machine must connect again."""
    machine = site.machines[1]
    before = proxies(machine.agent)
    machine.stop_nomad()
    eventually(lambda: proxies(machine.agent), lambda left: left < before, what="the sidecars have lost the agent")
    machine.start_nomad()
    eventually(lambda: proxies(machine.agent), lambda back: back == before, what="all proxies are back", seconds=SLOW)


def test_no_allocation_has_failed(site: Site) -> None:
    assert {one["ClientStatus"] for one in nomad("/v1/allocations")} <= {"running", "complete"}


def test_nomad_accepts_the_sidecar_for_docker(site: Site) -> None:
    (block,) = DOCKER.others
    job, count = re.subn(r"(?ms)^( +)sidecar_task \{.*?^\1\}\n", lambda _: block, MESH.files["api.nomad.hcl"])
    assert count == 1
    site.machines[0].write("docker.nomad.hcl", job)
    assert "successful" in site.shell("nomad job validate docker.nomad.hcl")


def test_stopped_jobs_leave_no_service_and_no_token(site: Site) -> None:
    site.shell("\n".join(f"nomad job stop -detach -no-shutdown-delay {job}" for job in JOBS))
    eventually(
        lambda: set(site.cluster.any_server().get("/v1/catalog/services")),
        lambda names: names == {"consul", "nomad", "nomad-client", "billing"},
        what="the services are gone",
    )
    eventually(site.workload_tokens, lambda tokens: not tokens, what="the tokens have ended", seconds=SLOW, pause=0.5)


def test_nomad_setup_consul_does_the_first_three_steps(site: Site) -> None:
    site.shell(
        """serai acl auth-method delete -name nomad-workloads
        serai acl role delete -name nomad-default-tasks
        serai acl policy delete -name nomad-tasks"""
    )
    site.shell(SET_UP.span("nomad setup consul "))
    site.shell(SERVICE.commands[0])
    site.wait_for(SERVICE)


def test_every_block_of_the_page_is_used() -> None:
    """Files, commands, examples and other blocks of each section. If you add one, run it above."""
    counts = {
        title: (len(section.files), len(section.commands), len(section.examples), len(section.others))
        for title, section in PAGE.items()
    }
    assert counts == {
        "Prepare the machines": (1, 1, 0, 0),
        "Set it up": (1, 4, 0, 0),
        "A service": (1, 1, 1, 0),
        "Two services in the mesh": (2, 3, 1, 0),
        "An ingress gateway": (1, 2, 1, 0),
        "An API gateway": (1, 2, 1, 0),
        "A transparent proxy": (1, 2, 1, 0),
        "A terminating gateway": (1, 2, 1, 0),
        "A mesh gateway": (1, 1, 0, 0),
        "With Docker": (0, 0, 0, 1),
        "Tokens that stay": (0, 0, 0, 0),
        "If a job does not start": (0, 0, 0, 0),
    }
