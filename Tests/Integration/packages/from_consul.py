"""A machine whose Consul agent is a service of systemd moves to Serai and back, as docs/guides/from-consul.md says."""

import contextlib
import json
import pathlib
import re
import shutil
import tempfile

from machines import ROOT, WORK, Machine, Wrong, eventually, machine, network, run

#: It leaves the cluster when it is stopped, which would end its sessions.
UNIT = """
[Service]
Type=notify
User=consul
ExecStart=/usr/local/bin/consul agent -config-dir=/etc/consul.d/
ExecStop=/usr/local/bin/consul leave -http-addr={address}:8500
Restart=on-failure
KillMode=process
AmbientCapabilities=CAP_NET_BIND_SERVICE
PrivateTmp=yes
StateDirectory=consul
"""
DEPENDENT = "[Unit]\nRequires=consul.service\nAfter=consul.service\n[Service]\nExecStart=/bin/sleep infinity\n"


def same(found: object, wanted: object, what: str) -> None:
    if found != wanted:
        raise Wrong(f"{what}: {found!r} instead of {wanted!r}")


def ask(host: Machine, path: str, method: str = "GET") -> str:
    code = (
        "import sys, urllib.request as u; print(u.urlopen(u.Request(sys.argv[1], method=sys.argv[2])).read().decode())"
    )
    return host.run("python3", "-c", code, f"http://{host.address}:8500/v1/{path}", method).strip()


def settings(host: Machine, **more: object) -> str:
    return json.dumps({"bind_addr": host.address, "client_addr": host.address, "ports": {"grpc": -1}, **more})


def start_consul(host: Machine, server: Machine) -> None:
    host.run("install", "/packages/consul", "/usr/local/bin")
    host.run("adduser", "--system", "--group", "consul")
    host.run("mkdir", "/etc/consul.d")
    role = {"server": True, "bootstrap": True} if host is server else {}
    common = {"data_dir": "/var/lib/consul", "disable_update_check": True, "retry_join": [server.address]}
    host.write("/etc/consul.d/consul.json", settings(host, **common, **role))
    host.write("/etc/systemd/system/consul.service", UNIT.format(address=host.address))
    host.write("/etc/systemd/system/app.service", DEPENDENT)
    host.run("systemctl", "start", "app")


def start_serai(host: Machine) -> str:
    """Returns the join token for agents."""
    host.run("serai", "cluster", "init", "-out", "/srv/keys")
    host.run("install", "-o", "serai", "-m", "600", "/srv/keys/server.token", "/var/lib/serai/join.token")
    own = settings(host, server=True, bootstrap_expect=1, default_intention_policy="allow")
    host.write("/etc/serai.d/node.json", own)
    host.run("systemctl", "start", "serai")
    return host.run("cat", "/srv/keys/agent.token")


def move(host: Machine, command: str, program: str) -> None:
    said = host.run("sh", "-c", f"cd /srv && CONSUL_HTTP_ADDR={host.address}:8500 {command}")
    same(f"consul.service runs {program}" in said and "Warning" not in said, True, said)
    eventually("the service is active", lambda: host.shows("consul", "ActiveState") == "active")
    process = f"/proc/{host.shows('consul', 'MainPID')}"
    same(host.run("readlink", f"{process}/exe").strip(), program, "the program of the service")
    same(host.run("stat", "-c", "%U", process).strip(), "consul", "its user")
    same(host.shows("consul", "Restart"), "on-failure", "its other settings")


def test(package: pathlib.Path, forth: str, back: str) -> None:
    """`forth` and `back` are the commands of the guide."""
    run(ROOT / "scripts/fetch-debian", "consul", WORK / "consul", seconds=300)
    with tempfile.TemporaryDirectory() as name, network() as net, contextlib.ExitStack() as stack:
        for file in (package, WORK / "consul/usr/bin/consul"):
            shutil.copy(file, name)
        places = {"old": "127.0.0.1", "new": "127.0.0.2", "web1": "127.0.0.11"}
        old, new, host = (stack.enter_context(machine(*place, net, pathlib.Path(name))) for place in places.items())
        for each in (new, host):
            each.run("dpkg", "--install", f"/packages/{package.name}")
        start_consul(old, old)
        start_consul(host, old)
        host.write("/srv/agent.token", start_serai(new))
        eventually("Consul knows the machine", lambda: "serfHealth" in ask(old, "health/node/web1"))
        session = json.loads(ask(host, "session/create", "PUT"))["ID"]
        dependent = host.shows("app", "MainPID")
        new.serai("migrate", "start", "-consul", f"{old.address}:8500")

        forth = re.sub(r"serai-\d", new.address, forth)
        host.run("cp", "/usr/bin/serai", "/tmp")
        refusal = host.run("sh", "-c", f"cd /srv && /tmp/{forth}", fails=True)
        same("its user can't run /tmp/serai" in refusal, True, refusal)
        move(host, forth, "/usr/bin/serai")
        move(host, back, "/usr/local/bin/consul")
        move(host, forth, "/usr/bin/serai")
        eventually(
            "the move is known",
            lambda: "1 of 1" in new.run("sh", "-c", f"serai migrate status -http-addr={new.address}:8500; true"),
        )
        new.serai("migrate", "finish", "-watch=1s")
        old.run("systemctl", "kill", "--kill-whom=main", "--signal=STOP", "consul")
        same(ask(host, f"kv/lock?acquire={session}", "PUT"), "true", "the session goes on")
        same(host.shows("app", "MainPID"), dependent, "a service that requires Consul's goes on")
        old.run("systemctl", "kill", "--kill-whom=main", "--signal=CONT", "consul")
        host.run("systemctl", "restart", "consul")
        same("web1" in host.serai("members"), True, "the service starts as Serai")
        remove_consul(host)


def remove_consul(host: Machine) -> None:
    session = json.loads(ask(host, "session/create", "PUT"))["ID"]
    host.write("/etc/systemd/system/app.service", DEPENDENT.replace("Requires", "Wants").replace("consul", "serai"))
    host.run("systemctl", "daemon-reload")
    host.serai("migrate", "service")
    host.run("deluser", "consul")
    host.run("sh", "-c", "rm -r /usr/local/bin/consul /etc/consul.d /var/lib/consul /etc/systemd/system/consul.*")
    host.run("dpkg-reconfigure", "serai")
    host.run("systemctl", "restart", "serai")
    same(ask(host, f"kv/last?acquire={session}", "PUT"), "true", "the session goes on without Consul's files")
    same("web1" in host.run("consul", "members", f"-http-addr={host.address}:8500"), True, "consul runs Serai")
