"""Serai, Envoy and Nomad as processes of the machine beside the cluster."""

import contextlib
import json
import pathlib
import shutil
import sys
import types
from collections.abc import Iterator
from typing import Any, Self, cast

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))

from apps import Instance
from harness import Answer, Failed, Node, Process, eventually, request, run
from harness.names import NO_ERROR, NO_SUCH_NAME, resolve
from harness.nomads import machine_config
from kube import BESIDE, HERE, STATE

MANAGEMENT = "11111111-2222-4333-8444-555555555555"
#: Where a service of this machine, or of Nomad, finds its upstream.
UPSTREAM = "http://127.0.0.1:9191"


class Machine:
    """A node with default deny. Its other ports follow from that of HTTP."""

    def __init__(self, name: str, token: str = MANAGEMENT, port: int = 8500) -> None:
        self.name, self.token, self.port = name, token, port
        self.folder = STATE / "machines" / name
        self.folder.mkdir(parents=True, exist_ok=True)
        self.ca_file = self.folder / "data/ca.pem"
        self.env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{port}", "CONSUL_HTTP_TOKEN": token}
        self.env["CONSUL_GRPC_ADDR"] = f"127.0.0.1:{port + 2}"
        self.stack = contextlib.ExitStack()

    @contextlib.contextmanager
    def running(self, name: str, *words: object, **env: str) -> Iterator[Process]:
        process = Process(words, self.folder / f"{name}.log", env)
        try:
            yield process
        finally:
            process.stop()

    def start(self, *flags: object, **tokens: str) -> Self:
        offsets = {"http": 0, "https": 1, "grpc": 2, "dns": 100, "server": -200}
        config = {
            "node_name": self.name,
            "data_dir": str(self.folder / "data"),
            "bind_addr": BESIDE,
            "leave_on_terminate": False,
            "addresses": {"https": BESIDE},
            "ports": {name: self.port + offset for name, offset in offsets.items()},
            "acl": {"enabled": True, "default_policy": "deny", "tokens": {"dns": self.token, **tokens}},
        }
        (file := self.folder / "serai.json").write_text(json.dumps(config))
        process = self.stack.enter_context(self.running("serai", "serai", "agent", "-config-file", file, *flags))
        try:
            eventually(lambda: not process.is_running or self.call(f"/v1/catalog/node/{self.name}"), seconds=30)
            assert process.is_running, process.output[-2000:]
        except BaseException:
            self.stop()
            raise
        return self

    def serve(self, *more: object) -> Self:
        """As the only server of its cluster."""
        if not (token := self.folder / "server.token").exists():
            run("serai", "cluster", "init", "-out", self.folder)
        flags = ["-server", "-bootstrap-expect=1", "-join-token-file", token, *more]
        return self.start(*flags, initial_management=MANAGEMENT)

    def stop(self) -> None:
        self.stack.close()

    def ask(self, path: str, method: str = "GET", body: object = None) -> Answer:
        return request(f"http://127.0.0.1:{self.port}{path}", method, body, headers={"X-Consul-Token": self.token})

    def call(self, path: str, method: str = "GET", body: object = None) -> Any:
        if not (answer := self.ask(path, method, body)).ok:
            raise Failed(f"{method} {path}: {answer}")
        return answer.json() if answer.body else None

    def instances(self, service: str) -> list[Any]:
        return list(self.call(f"/v1/health/service/{service}"))

    def in_dns(self, service: str) -> int:
        found = resolve("127.0.0.1", self.port + 100, f"{service}.service.consul")
        assert found.code in (NO_ERROR, NO_SUCH_NAME), found
        return found.count

    def finds(self, service: str, count: int, seconds: float = 20) -> None:
        what = f"DNS has {count} addresses of {service}"
        eventually(lambda: self.in_dns(service), lambda found: found == count, what=what, seconds=seconds, pause=0.05)

    def allow(self, source: str, destination: str, action: str = "allow") -> None:
        self.call(f"/v1/connect/intentions/exact?source={source}&destination={destination}", "PUT", {"Action": action})

    @contextlib.contextmanager
    def registered(self, name: str, **fields: object) -> Iterator[None]:
        self.call("/v1/agent/service/register", "PUT", {"Name": name, "Port": 8080, **fields})
        try:
            yield
        finally:
            self.call(f"/v1/agent/service/deregister/{name}", "PUT")

    @contextlib.contextmanager
    def meshed(self, name: str, upstream: str) -> Iterator[Instance]:
        """A service with Envoy, which says `machine`."""
        sidecar = {
            "Proxy": {"Upstreams": [{"DestinationName": upstream, "LocalBindPort": 9191}]},
            "Check": {"TCP": f"{BESIDE}:21000", "Interval": "1s"},
            "Port": 21000,
        }
        with (
            self.registered(name, Connect={"SidecarService": sidecar}),
            self.running("application", sys.executable, HERE / "application.py", TEXT="machine"),
            self.running("envoy", "serai", "connect", "envoy", "-sidecar-for", name, **self.env),
        ):
            yield Instance("127.0.0.1")

    @contextlib.contextmanager
    def nomad_job(self, name: str, upstream: str) -> Iterator[Instance]:
        """A Nomad with one job in the mesh, which says `nomad`."""
        config = machine_config(cast(Node, types.SimpleNamespace(name=self.name, host=BESIDE)), pathlib.Path("/run/n"))
        config["client"] |= {"network_interface": "lan", "cni_path": "/usr/lib/cni", "servers": [BESIDE]}
        config["consul"] = {"token": self.token, "service_identity": {"aud": ["consul.io"], "ttl": "1h"}}
        (self.folder / "nomad.json").write_text(json.dumps(config))
        (self.folder / "client.hcl").write_text(
            'ports { http = 5646 }\nplugin "raw_exec" { config { enabled = true } }'
        )
        keys = f"http://{BESIDE}:4646/.well-known/jwks.json"
        # Without cgroups, Nomad can't move its tasks out of those of the caller. They end with process 1.
        script = f"""umount --recursive --lazy /sys/fs/cgroup
            for folder in /sys/fs /run /var/lib; do mount -t tmpfs none $folder; done
            mkdir /sys/fs/cgroup
            cd {self.folder}
            nomad agent -config nomad.json -server -bootstrap-expect 1 -data-dir /run/server &
            # A client that comes before the server has its keys waits for 30 s.
            until curl -s {keys} | grep -q kid; do sleep 0.3; done
            nomad agent -config nomad.json -client -config client.hcl"""
        apart = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        with self.running("nomad", *apart, "sh", "-ec", script) as nomad:
            try:
                eventually(lambda: '"Status":"ready"' in request(f"http://{BESIDE}:4646/v1/nodes").text, seconds=40)
                run("nomad", "setup", "consul", "-y", "-jwks-url", keys, env=self.env)
                values = {"name": name, "upstream": upstream, "folder": HERE, "envoy": shutil.which("envoy")}
                flags = [f"-var={key}={value}" for key, value in values.items()]
                run("nomad", "job", "run", "-detach", *flags, HERE / "job.nomad.hcl")
                found = eventually(
                    lambda: self.call(f"/v1/health/connect/{name}?passing"), what="the job runs", seconds=50
                )
                yield Instance(BESIDE, int(found[0]["Service"]["Meta"]["steer"]))
            finally:
                nomad.child.kill()
                nomad.child.wait()
                for service in self.call("/v1/agent/services"):
                    if service.startswith("_nomad"):
                        self.ask(f"/v1/agent/service/deregister/{service}", "PUT")
                self.ask("/v1/acl/auth-method/nomad-workloads", "DELETE")
