"""An Envoy beside a service of an agent: for it the agent keeps the configuration of proxies; it shows what it got."""
import json
import pathlib
import subprocess
import sys
import urllib.request
from typing import Self

from nodes import PORT, ROOT, Failed, Node, eventually, run

ADMIN = f"127.0.0.1:{PORT + 50}"


def program() -> str:
    """Installed from PyPI where there is none."""
    find = "import sys; sys.path.insert(0, sys.argv[1]); from harness import find_envoy; print(find_envoy())"
    return run(sys.executable, "-B", "-c", find, ROOT / "cluster/lib").strip()


class Envoy:
    def __init__(self, serai: str, agent: Node, service: str, log: pathlib.Path) -> None:
        self.log = log
        with open(log, "w") as output:
            self.process = subprocess.Popen(
                [serai, "connect", "envoy", f"-sidecar-for={service}", f"-http-addr={agent.address}",
                 f"-grpc-addr={agent.host}:{PORT + 2}", f"-envoy-binary={program()}", f"-admin-bind={ADMIN}",
                 # The agent may have no server to ask for it.
                 "-no-central-config", "--", "--base-id", str(PORT), "--concurrency", "1"],
                stdout=output, stderr=output)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def hosts(self) -> list[str]:
        """`cluster address:port` of everything that it knows a way to; empty while it does not answer."""
        try:
            with urllib.request.urlopen(f"http://{ADMIN}/clusters?format=json", timeout=5) as answer:
                clusters = json.load(answer).get("cluster_statuses", [])
        except (OSError, ValueError):
            return []
        found = []
        for cluster in clusters:
            for host in cluster.get("host_statuses", []):
                address = host["address"].get("socket_address", {})
                found.append(f"{cluster['name']} {address.get('address')}:{address.get('port_value')}")
        return sorted(found)

    def wait(self, wanted: str, seconds: float = 40) -> list[str]:
        """Until one of `hosts` begins so."""
        def is_there() -> bool:
            if self.process.poll() is not None:
                raise Failed(f"Envoy has ended: {self.log.read_text()[-1000:]}")
            return any(host.startswith(wanted) for host in self.hosts())

        eventually(seconds, is_there, lambda: f"no {wanted} among {self.hosts()}: {self.log.read_text()[-1000:]}")
        return self.hosts()
