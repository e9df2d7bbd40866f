"""Runs application.py in pods."""

import pathlib
import sys
import time
from typing import Any, Self

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))

import kube
from harness import Answer, eventually, request

IMAGE = "localhost/application:test"
COMMAND = ["/usr/bin/python3", "/usr/bin/application.py"]
PROBES: dict[str, dict[str, object]] = {
    "http": {"httpGet": {"port": "http", "path": "/health"}},
    "tcp": {"tcpSocket": {"port": 8081}},
    "grpc": {"grpc": {"port": 8082}},
}
QUICKLY = {"periodSeconds": 1, "timeoutSeconds": 5, "failureThreshold": 1}
RESTRICTED = {
    "runAsUser": 1000,
    "runAsNonRoot": True,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}


class Instance:
    """One running application.py."""

    def __init__(self, address: str, port: int = 9000) -> None:
        self.address, self.port = address, port

    def steer(self, order: str, seconds: float = 15) -> Answer:
        return request(f"http://{self.address}:{self.port}/{order}", timeout=seconds)

    def call(self, url: str) -> Answer:
        return self.steer(f"call/{url}")

    def reaches(self, url: str, text: str) -> None:
        eventually(lambda: self.call(url), lambda answer: answer.text == text, what=f"{url} says {text}", seconds=20)


class Pod(Instance):
    def __init__(self, found: Any) -> None:
        super().__init__(found["status"]["podIP"])
        self.name, self.uid, self.node = found["metadata"]["name"], found["metadata"]["uid"], found["spec"]["nodeName"]
        self.path = kube.path("pods", found["metadata"]["namespace"], self.name)

    def is_ready(self) -> bool:
        return kube.is_ready(kube.call(self.path))

    def turn_unready(self, probe: str = "http") -> float:
        """Returns when Kubernetes knows it, with the time."""
        assert self.steer(f"break/{probe}").ok
        eventually(lambda: not self.is_ready(), what=f"{self.name} is unready", seconds=15, pause=0.05)
        return time.monotonic()

    def restarts(self) -> dict[str, int]:
        return {
            one["name"]: one["restartCount"] for one in kube.containers(kube.call(self.path)) if one["restartCount"]
        }

    def delete_by_force(self) -> None:
        kube.call(self.path + "?gracePeriodSeconds=0", "DELETE")

    def envoy(self, path: str) -> str:
        answer = self.call(f"http://127.0.0.1:19000{path}")
        assert answer.ok, answer
        return answer.text

    def would_call(self, other: Instance) -> bool:
        return f"::{other.address}:20000::health_flags::healthy" in self.envoy("/clusters")


class App:
    """A service account and a template for pods. The name is new, and begins with that of the namespace."""

    def __init__(
        self, word: str, namespace: str = "apps", *, meshed: bool = True, probe: str = "http", **notes: object
    ):
        self.name, self.namespace, self.replicas = kube.unique(f"{namespace}-{word}"), kube.namespace(namespace), 0
        self.url = f"http://{self.name}"
        if meshed:
            notes = {"connect_inject": "true", **notes}
            if notes.get("transparent_proxy") != "false":
                notes["transparent_proxy_exclude_inbound_ports"] = 9000
        self.container: dict[str, Any] = {
            "name": "app",
            "image": IMAGE,
            "command": COMMAND,
            "env": [{"name": "TEXT", "value": word}],
            "ports": [{"name": "http", "containerPort": 8080}],
            "readinessProbe": {**PROBES[probe], **QUICKLY},
            "securityContext": RESTRICTED,
        }
        self.spec: dict[str, Any] = {"serviceAccountName": self.name, "containers": [self.container]}
        self.meta = {"labels": {"app": self.name}, "annotations": kube.annotations(**notes)}
        self.template = {"metadata": self.meta, "spec": self.spec}
        kube.create("serviceaccounts", namespace, self.name)

    def dry_run(self) -> Answer:
        pod = {"metadata": {"generateName": "trial-", **self.meta}, "spec": self.spec}
        return kube.ask(kube.path("pods", self.namespace) + "?dryRun=All", "POST", pod)

    def start(self, *nodes: str) -> Self:
        """A pod on each of these nodes, or one anywhere. Nothing replaces them."""
        for node in nodes or [""]:
            self.replicas += 1
            spec = {**self.spec, "nodeName": node}
            kube.create("pods", self.namespace, f"{self.name}-{self.replicas}", self.meta, spec=spec)
        return self

    def deploy(self, replicas: int) -> Self:
        assert (answer := self.dry_run()).status == 201, answer.text
        self.replicas = replicas
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": self.name}}, "template": self.template}
        kube.create("deployments", self.namespace, self.name, spec=spec)
        return self

    def expose(self, kind: str = "ClusterIP", **notes: object) -> Self:
        spec = {"type": kind, "selector": {"app": self.name}, "ports": [{"port": 80, "targetPort": 8080}]}
        kube.create("services", self.namespace, self.name, {"annotations": kube.annotations(**notes)}, spec=spec)
        return self

    def pods(self) -> list[Pod]:
        """Waits until all are ready."""
        return [Pod(pod) for pod in kube.ready(self.namespace, f"app={self.name}", self.replicas)]

    def pod(self) -> Pod:
        return self.pods()[0]
