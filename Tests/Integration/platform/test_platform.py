# takes: 300 s
# needs: envoy, nomad, prometheus, terraform-provider-consul, terraform-provider-vault, tofu, vault
# alone: the platform must be up within three minutes
# root: Nomad makes networks and mounts
"""`make platform`, as docs/guides/platform.md shows it. The test's own network stands for the user's computer.

The platform starts once, and the tests run in their order. The last ones remove it.
"""

import contextlib
import dataclasses
import json
import math
import os
import pathlib
import re
import signal
import socket
import time
import urllib.parse

import pages
import pytest
from harness import ROOT, Load, Process, eventually, listens, request, run
from harness.logs import LogWatch
from terminal import Terminal

PAGE = pages.read("docs/guides/platform.md")
FOLDER = pathlib.Path(os.environ["TEST_DIR"])
HOME = FOLDER / "platform"
RUN = ROOT / "cluster/platform/run"
SHOP, SERAI, NOMAD, VAULT, PROMETHEUS = re.findall(r"<(http://127\.0\.0\.1:\d+)/", PAGE["Start it"].text)
PORTS = [int(url.rpartition(":")[2]) for url in (SHOP, SERAI, NOMAD, VAULT, PROMETHEUS)]
SERVERS, WORKERS = ["server-1", "server-2", "server-3"], ["worker-1", "worker-2"]
SERVICES = {"web", "stock", "payments"}
ENVIRONMENT = {"PLATFORM_DIR": str(HOME), "MAKEFLAGS": "--no-print-directory", "HOME": str(FOLDER)}


def own_network() -> str:
    """All that the platform could change in the user's network."""
    commands = "ip address; ip route show table all; nft list ruleset; cat /proc/sys/net/ipv4/ip_forward; mount"
    return run("bash", "-ec", commands).stdout


def processes() -> dict[int, str]:
    """The command lines of all that run in another network than the user's."""
    found, own = {}, os.readlink("/proc/self/ns/net")
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if os.readlink(process / "ns/net") != own:
                found[int(process.name)] = (process / "cmdline").read_text().replace("\0", " ")
    return found


def first_processes() -> list[int]:
    """All other processes of the platform end with these."""
    return [pid for pid, line in processes().items() if f"{RUN} inside {HOME} " in line]


def make(target: str, *, check: bool = True):
    return run("make", "-C", ROOT, target, env=ENVIRONMENT, check=check, timeout=500)


@dataclasses.dataclass
class Platform:
    shell: Terminal
    output: str
    seconds: float
    #: Of the user, before the start.
    network: str

    def __post_init__(self):
        self.follow(PAGE.block("source .build/platform/env"))
        words = self.shell.run("echo $CONSUL_HTTP_TOKEN $VAULT_TOKEN $NOMAD_TOKEN").split()
        #: Of the mesh. A sealed Vault does not show it.
        self.root = request(f"{VAULT}/v1/mesh-root/ca/pem").text.strip()
        (FOLDER / "root.pem").write_text(self.root)
        self.headers = dict(zip(("X-Consul-Token", "X-Vault-Token", "X-Nomad-Token"), words, strict=True))

    def follow(self, block: pages.Block) -> None:
        self.shell.follow(pages.Block(block.language, block.code.replace(".build/platform", str(HOME))))

    def get(self, url: str, method: str = "GET", body=None):
        answer = request(url, method, body, headers=self.headers)
        assert answer.ok, answer
        return answer.json()

    def on(self, machine: str, command: str) -> str:
        return self.shell.run(f"cluster/platform/run on {machine} {command}")

    def leader(self) -> str:
        """Waits during an election."""
        path = f"{SERAI}/v1/operator/raft/configuration"
        return eventually(lambda: [one["Node"] for one in self.get(path)["Servers"] if one["Leader"]])[0]


@pytest.fixture(scope="module")
def platform():
    network, begun = own_network(), time.monotonic()
    _, target = PAGE.block("make platform\n").code.split()
    try:
        done = make(target, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        seconds = time.monotonic() - begun
        print(done.stdout)
        with Terminal(FOLDER, ENVIRONMENT) as shell:
            shell.run(f"cd {ROOT}")
            yield Platform(shell, done.stdout, seconds, network)
    finally:
        # The files stay, for whoever looks for the reason of a failure.
        for pid in first_processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@pytest.fixture
def visitors(platform):
    """Orders go on during the test, and for a while after it. None may fail."""
    with Load(lambda: request(f"{SHOP}/"), "orders", pause=0.05) as load:
        eventually(lambda: load.count >= 20)
        yield
        done = load.count
        eventually(lambda: load.count >= done + 40)


def query(text: str) -> dict[str, float]:
    """The values by service."""
    answer = request(f"{PROMETHEUS}/api/v1/query?{urllib.parse.urlencode({'query': text})}")
    return {row["metric"].get("service", ""): float(row["value"][1]) for row in answer.json()["data"]["result"]}


def test_it_is_up_within_three_minutes(platform):
    assert platform.seconds < 180, platform.output


def test_what_it_prints_works_at_once(platform):
    for url in re.findall(r"<(http://\S+)>", PAGE["Start it"].text):
        assert f" {url}\n" in platform.output
        assert request(url).ok, url
    said = platform.shell.run(platform.output.partition("Try this:")[2].partition("`make")[0])
    assert said.startswith(PAGE.block("one teapot").steps[0].output)
    assert "web-sidecar-proxy" in said


def test_a_second_start_only_repeats_the_addresses(platform):
    before = platform.get(f"{SERAI}/v1/connect/ca/roots")["TrustDomain"]
    said = make("platform").stdout
    assert "already up" in said
    assert f"curl {SHOP}" in said
    assert platform.get(f"{SERAI}/v1/connect/ca/roots")["TrustDomain"] == before


def test_five_machines_have_a_closed_network_each(platform):
    assert own_network() == platform.network
    listening = run("ss", "--listening", "--tcp", "--udp", "--numeric", "--no-header").stdout.splitlines()
    assert {line.split()[4] for line in listening} == {f"127.0.0.1:{port}" for port in PORTS}
    assert len({platform.on(name, "readlink /proc/self/ns/net") for name in SERVERS + WORKERS}) == 5
    assert {one["Name"] for one in platform.get(f"{SERAI}/v1/agent/members")} == {*SERVERS, *WORKERS}
    # The first process is in the network of the router, which has only the machines' links.
    router = "nsenter --net=/proc/1/ns/net ip -json"
    assert [route["dst"] for route in json.loads(platform.on("server-1", f"{router} route"))] == ["10.7.0.0/24"]
    links = {link["ifname"] for link in json.loads(platform.on("server-1", f"{router} link")) if "UP" in link["flags"]}
    assert links == {"lo", "switch", *SERVERS, *WORKERS}


def test_an_order_passes_both_gateways_and_three_services(platform):
    platform.follow(PAGE.block("one teapot"))
    running = [one["JobID"] for one in platform.get(f"{NOMAD}/v1/allocations") if one["ClientStatus"] == "running"]
    assert sorted(running) == sorted([*SERVICES, "ingress"] * 2 + ["exit", "prometheus"])
    calls = "sum by (service) (envoy_cluster_upstream_rq_total{consul_destination_service='%s'}) > 0"
    for service, caller in {"web": "ingress", "stock": "web", "payments": "web"}.items():
        eventually(lambda service=service: set(query(calls % service)), {caller}.__eq__, pause=1)
    eventually(lambda: set(query(calls % "bank")), {"payments", "exit"}.__eq__, pause=1)
    platform.follow(PAGE.block("serai connect status"))


def test_nothing_is_allowed_without_a_token_or_an_intention(platform):
    assert request(f"{SERAI}/v1/kv/a", "PUT", "b").status == 403
    assert request(f"{SERAI}/v1/agent/connect/ca/leaf/web").status == 403
    assert request(f"{NOMAD}/v1/jobs").status == 403
    assert request(f"{VAULT}/v1/consul/creds/operator").status == 403
    assert HOME.stat().st_mode & 0o077 == 0
    calls = [("payments", "bank", True), ("web", "bank", False), ("ingress", "stock", False)]
    for source, destination, allowed in calls:
        answer = platform.get(f"{SERAI}/v1/connect/intentions/check?source={source}&destination={destination}")
        assert answer["Allowed"] is allowed


def test_tokens_come_from_vault_or_from_a_login(platform):
    tokens = [one for one in platform.get(f"{SERAI}/v1/acl/tokens") if one.get("AuthMethod") != "nomad-workloads"]
    from_vault = sorted(one["Policies"][0]["Name"] for one in tokens if one["Description"].startswith("Vault "))
    assert from_vault == ["dns"] * 5 + ["global-management"] + ["nomad"] * 5
    # The anonymous token, and Vault's own.
    assert len(tokens) == len(from_vault) + 2
    assert platform.get(f"{SERAI}/v1/acl/token/self")["Description"].startswith("Vault operator")
    assert platform.on("worker-2", "dig @127.0.0.1 -p 8600 +short bank.service.consul") == "10.7.0.254\n"
    platform.follow(PAGE.block("consul/creds/dns"))


def test_a_token_ends_with_its_lease(platform):
    lease = platform.get(f"{VAULT}/v1/consul/creds/dns")
    headers = {"X-Consul-Token": lease["data"]["token"]}
    assert request(f"{SERAI}/v1/acl/token/self", headers=headers).ok
    platform.shell.run(f"vault lease revoke -sync {lease['lease_id']}")
    assert request(f"{SERAI}/v1/acl/token/self", headers=headers).status == 403


def verify(leaf: str) -> None:
    """The certificate, which is followed by its chain, is valid under the root that Vault has."""
    (FOLDER / "leaf.pem").write_text(leaf)
    run("openssl", "verify", "-CAfile", FOLDER / "root.pem", "-untrusted", FOLDER / "leaf.pem", FOLDER / "leaf.pem")


def test_the_root_of_the_mesh_is_that_of_vault(platform):
    platform.follow(PAGE.block("mesh-root/cert/ca"))
    assert platform.get(f"{SERAI}/v1/connect/ca/configuration")["Provider"] == "vault"
    assert [one["RootCert"].strip() for one in platform.get(f"{SERAI}/v1/connect/ca/roots")["Roots"]] == [platform.root]
    for row in platform.get(f"{SERAI}/v1/health/connect/web"):
        address = f"{row['Node']['Address']}:{row['Service']['Port']}"
        verify(platform.on("server-1", f"sh -c 'openssl s_client -showcerts -connect {address}; true'"))


def test_prometheus_has_requests_errors_and_latencies_of_each_service(platform):
    requests, errors, latencies = (span for span in PAGE["Watch it"].spans if span.startswith("service:"))
    with Load(lambda: request(f"{SHOP}/"), "orders", pause=0.2):
        for series in (requests, latencies):
            found = eventually(
                lambda series=series: query(series),
                lambda values: set(values) == SERVICES and all(value > 0 for value in values.values()),
                what=series,
                pause=1,
            )
            assert all(map(math.isfinite, found.values()))
        # Orders may have failed while the platform started.
        eventually(lambda: query(errors), lambda values: values == dict.fromkeys(SERVICES, 0), seconds=90, pause=1)
    platform.follow(PAGE.block("/break/stock"))
    assert query("sum(consul_server_isLeader)") == {"": 1}
    assert platform.get(f"{SERAI}/v1/internal/ui/metrics-proxy/api/v1/query?query=up")["data"]["result"]


def test_a_second_plan_is_empty(platform):
    (example,) = PAGE.block("No changes").steps
    assert platform.shell.run(example.command.replace(".build/platform", str(HOME))).strip() == example.output


def test_no_node_has_logged_an_error_or_a_refusal(platform):
    logs = LogWatch()
    assert not [line for name in SERVERS + WORKERS for line in logs.unexpected(HOME / f"machines/{name}/log")]


def test_a_killed_leader_fails_no_request(platform, visitors):
    old = platform.leader()
    pid = (file := HOME / f"machines/{old}/pid").read_text()
    platform.follow(PAGE.block("run kill"))
    eventually(platform.leader, lambda name: name != old, what="another leader")
    eventually(lambda: file.read_text() != pid, what=f"{old} has started again")
    eventually(lambda: platform.get(f"{SERAI}/v1/operator/autopilot/health")["FailureTolerance"], what="it is back")


def test_a_killed_agent_of_a_worker_fails_no_request(platform, visitors):
    pid = (file := HOME / "machines/worker-1/pid").read_text()
    run(RUN, "kill", "worker-1", env=ENVIRONMENT)
    eventually(lambda: file.read_text() != pid, what="worker-1 has started again")
    eventually(
        lambda: platform.on("worker-1", "serai connect status"),
        lambda said: said.count("-sidecar-proxy") == len(SERVICES),
        what="its sidecars are connected again",
        pause=1,
    )


def test_a_sealed_vault_fails_no_request_also_during_an_update(platform, visitors):
    platform.follow(PAGE.block("vault operator seal"))
    assert request(f"{VAULT}/v1/consul/creds/dns", headers=platform.headers).status == 503
    # The next leader can't log in to Vault.
    old = platform.leader()
    platform.follow(PAGE.block("run kill"))
    eventually(platform.leader, lambda name: name != old, what="another leader")
    verify(platform.get(f"{SERAI}/v1/agent/connect/ca/leaf/new")["CertPEM"])
    eventually(
        lambda: platform.on("worker-1", "serai connect status"),
        lambda said: "Vault is sealed" in said and "days left" in said,
        what="the status names the reason, and the time that is left",
        seconds=90,
        pause=1,
    )

    platform.follow(PAGE.block("price=15"))
    eventually(
        lambda: platform.get(f"{NOMAD}/v1/job/payments/deployment"),
        lambda deployment: (deployment["JobVersion"], deployment["Status"]) == (1, "successful"),
        what="payments is updated",
        seconds=180,
        pause=1,
    )
    assert all("15 euros" in request(f"{SHOP}/").text for _ in range(10))

    platform.follow(PAGE.block("vault operator unseal"))
    eventually(lambda: platform.get(f"{VAULT}/v1/consul/creds/dns"), what="Vault creates tokens again")


def is_removed() -> bool:
    return not processes() and not HOME.exists() and not any(listens("127.0.0.1", port) for port in PORTS)


def test_down_removes_all_of_it(platform):
    assert len(processes()) > 30
    # A socket in the user's /tmp would stay.
    tables = [pathlib.Path(f"/proc/{pid}/net/unix") for pid, line in processes().items() if "nomad" in line]
    sockets = ""
    for table in tables:
        with contextlib.suppress(OSError):
            sockets += table.read_text()
    assert "/run/tmp/plugin" in sockets and " /tmp/" not in sockets
    platform.follow(PAGE.block("make platform-down"))
    assert is_removed()
    assert own_network() == platform.network
    # Once more, when there is nothing.
    platform.follow(PAGE.block("make platform-down"))


@pytest.fixture
def starting(folder):
    """A platform in its first step."""
    process = Process([RUN, "up"], folder / "output", ENVIRONMENT)
    eventually(lambda: any("vault server" in line for line in processes().values()), what="Vault runs")
    yield process
    process.kill()
    make("platform-down")


def test_ctrl_c_during_the_start_leaves_nothing(starting):
    starting.stop(signal.SIGINT)
    assert starting.child.returncode == 130
    assert "Traceback" not in starting.output
    assert is_removed()


def test_down_removes_a_platform_whose_start_was_killed(starting):
    starting.kill()
    assert processes()
    make("platform-down")
    assert is_removed()


def test_down_removes_what_a_crash_has_left(starting):
    os.kill(max(first_processes()), signal.SIGKILL)
    assert starting.child.wait(60) == 1
    assert "make platform-down" in starting.output
    assert not processes()
    make("platform-down")
    assert is_removed()


def test_a_taken_port_is_named_with_a_way_out():
    with socket.create_server(("127.0.0.1", PORTS[0])):
        done = make("platform", check=False)
    assert done.returncode
    assert f"127.0.0.1:{PORTS[0]}" in done.stderr
    assert "BASEPORT=" in done.stderr
    assert is_removed()


def test_down_keeps_a_folder_that_is_not_its_own(folder):
    (folder / "notes").write_text("mine")
    (folder / "platform.log").write_text("mine, too")
    done = run(RUN, "down", env={"PLATFORM_DIR": str(folder)}, check=False)
    assert done.returncode == 1
    assert "PLATFORM_DIR" in done.stderr
    assert (folder / "notes").exists()
