# takes: 10 s
# needs: dnsmasq, systemd-resolved, unbound
# root: each node has a machine of its own, and resolvers listen on port 53
"""Real resolvers run with the files of docs/guides/dns-forwarding.md, on the machine of a client agent.

Each also has what a machine's own configuration would add: a name server for other names, and the protections that the
page's settings make exceptions from. All mounts are those of this file's namespace.
"""

import pathlib

import pages
import pytest
from harness import PRODUCTION, ROOT, eventually, run
from harness.machines import OUTSIDE, Machines
from terminal import Terminal

PAGE = pages.read("docs/guides/dns-forwarding.md")
OTHER_NAME, OTHER_ADDRESS = "www.example", "192.0.2.7"
DNSMASQ = ["/usr/sbin/dnsmasq", "--no-daemon", "--no-resolv", "--no-hosts", "--bind-interfaces"]


def unpacked(name):
    return pathlib.Path(run(ROOT / "scripts/fetch-debian", name).stdout.strip())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("cluster"), PRODUCTION.sized(servers=3, agents=1)) as running:
        # It denies all other names, as the internet denies `consul`.
        zone = [f"--host-record={OTHER_NAME},{OTHER_ADDRESS}", "--address=/#/"]
        running.spawn("outside", [*DNSMASQ, "--conf-file=/dev/null", f"--listen-address={OUTSIDE}", *zone])
        yield running


def dnsmasq(folder):
    (folder / "serai.conf").write_text(PAGE.block("/etc/dnsmasq.d").code)
    own = ["--listen-address=127.0.0.1", f"--server={OUTSIDE}", "--stop-dns-rebind", "--rebind-domain-ok=/example/"]
    return "127.0.0.1", [*DNSMASQ, f"--conf-file={folder}/serai.conf", *own]


def unbound(folder):
    (folder / "serai.conf").write_text(PAGE.block("/etc/unbound").code)
    (folder / "unbound.conf").write_text(f"""
        server:
          username: ""
          chroot: ""
          pidfile: ""
          directory: "{folder}"
          use-syslog: no
          private-address: 10.0.0.0/8
          trust-anchor: ". DS 1 8 2 {"0" * 64}"
          domain-insecure: "example"
        forward-zone:
          name: "."
          forward-addr: {OUTSIDE}
        include-toplevel: "{folder}/serai.conf"
    """)
    return "127.0.0.1", [unpacked("unbound"), "-d", "-c", folder / "unbound.conf"]


def resolved(folder):
    """It runs without systemd and D-Bus. A file like those of systemd-networkd gives the interface its name server."""
    program = unpacked("systemd-resolved")
    (libraries,) = program.parents[2].glob("usr/lib/*/systemd")
    (folder / "serai.conf").write_text(PAGE.block("/etc/systemd").code)
    (folder / "link").write_text(f"ADMIN_STATE=configured\nOPER_STATE=routable\nDNS={OUTSIDE}\n")
    (folder / "passwd").write_text("root:x:0:0::/:/bin/false\nsystemd-resolve:x:996:996::/:/bin/false\n")
    script = f"""
        mount -t tmpfs tmpfs /run
        [ ! -d /etc/systemd ] || mount -t tmpfs tmpfs /etc/systemd
        mount --bind {folder}/passwd /etc/passwd
        install -D -m 644 {folder}/serai.conf /run/systemd/resolved.conf.d/serai.conf
        install -D -m 644 {folder}/link /run/systemd/netif/links/$(ip -o link show eth0 | cut -d: -f1)
        LD_LIBRARY_PATH={libraries} SYSTEMD_LOG_TARGET=console exec {program}
    """
    return "127.0.0.53", ["unshare", "--mount", "sh", "-ec", script]


@pytest.mark.parametrize("prepare", [resolved, dnsmasq, unbound])
def test_programs_find_services_and_other_names(cluster, folder, prepare):
    agent = cluster.agent()

    def addresses(name):
        with agent.inside():
            return run("getent", "hosts", name, check=False).stdout.split()[:1]

    agent.start()
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 9000})
    address, command = prepare(folder)
    # The machines have this file as their /etc/resolv.conf.
    (cluster.folder / "resolv.conf").write_text(f"nameserver {address}\n")
    with agent.inside():
        resolver = cluster.spawn(prepare.__name__, command)
    try:
        eventually(lambda: addresses(OTHER_NAME) == [OTHER_ADDRESS], what="the resolver answers")
        with Terminal.at(agent, folder) as terminal:
            terminal.follow(PAGE.block("getent hosts").replacing({"10.0.0.11": agent.host}))
        agent.put("/v1/agent/service/maintenance/web?enable=true")
        eventually(lambda: not addresses("web.service.consul"), what="the resolver keeps no address")
        agent.put("/v1/agent/service/maintenance/web?enable=false")
        eventually(lambda: addresses("web.service.consul") == [agent.host], what="the resolver keeps no denial")
        agent.kill()
        assert addresses(OTHER_NAME) == [OTHER_ADDRESS]
    finally:
        resolver.stop()
