"""Installs and removes the chart."""

import contextlib
import hashlib
import json
import os
import pathlib
import shutil
import sys
import tarfile
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "processes/lib"))

import kube
import pages
from beside import Machine
from harness import ROOT, Failed, Process, eventually, run
from kube import BESIDE, STATE

CHART = ROOT / "packaging/helm"
#: The operator's folder.
DESK = STATE / "machines/operator"
#: Has `fingerprint()` while the usual release is installed and unchanged.
INSTALLED = STATE / "installed"
COMPONENT = "app.kubernetes.io/component="
EXTRAS: dict[str, object] = {
    "podLabels": {"team": "platform", "app.kubernetes.io/name": "ignored"},
    "podAnnotations": {"example.com/note": "yes"},
    "serviceAccountAnnotations": {"example.com/role": "backups"},
    "extraEnv": [{"name": "EXTRA", "value": "1"}],
    "extraVolumes": [{"name": "extra", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
}
#: Tokens and certificates are renewed during all tests.
USUAL: dict[str, object] = {
    "names": {"apps": ["apps-*"], "other": ["other-*"], "strict": ["strict-*"]},
    "tokenLifetime": "1m",
    "servers": {"config": {"log_level": "info"}, "nodeSelector": {"beta.kubernetes.io/os": "linux"}, **EXTRAS},
    "agents": {"config": {"log_level": "info"}, **EXTRAS},
    "controller": EXTRAS,
    "mesh": {"certificateLifetime": "1m"},
}


def images() -> dict[str, object]:
    """Our image has the name that is in its archive."""
    with tarfile.open(STATE / "image.tar") as archive:
        index = archive.extractfile("index.json")
        assert index
        names = [one["annotations"]["io.containerd.image.name"] for one in json.load(index)["manifests"]]
    return {
        "image": names[0],
        "envoyImage": "localhost/envoy:test",
    }


def write(name: str, text: str) -> None:
    if not DESK.exists():
        DESK.mkdir(parents=True)
        (DESK / "packaging").symlink_to(CHART.parent)
    (DESK / name).write_text(text)


def write_values(text: str = "", **values: object) -> None:
    lines = [f"{key}: {json.dumps(value)}\n" for key, value in {**images(), **values}.items()]
    write("serai.yaml", text + "".join(lines))


def shell(script: str, seconds: float = 120) -> str:
    """Runs the operator's commands. It gives up early if a pod can't start."""
    write("shell.log", "")
    process = Process(["bash", "-euc", f"cd {DESK}\n{script}"], DESK / "shell.log")

    def has_ended() -> bool:
        kube.living("")
        return not process.is_running

    try:
        eventually(has_ended, what=script, seconds=seconds, pause=0.7)
    finally:
        process.stop()
    if process.child.returncode:
        raise Failed(f"{script}\n{process.output}")
    return process.output


def at_server(*words: object) -> str:
    return kube.kubectl("-n", "serai", "exec", "serai-server-0", "--", "serai", *words)


def secret(name: str) -> str:
    return kube.kubectl("-n", "serai", "get", "secret", name, "-o", "go-template={{.data.token | base64decode}}")


def forward_dns(address: str = "") -> None:
    """Gives CoreDNS the guide's lines."""
    address = address or kube.call(kube.path("services", "serai", "serai-dns"))["spec"]["clusterIP"]
    lines = pages.read("docs/guides/kubernetes.md").block("DNS_ADDRESS")
    file = STATE / "Corefile"
    own = lines.replacing({"DNS_ADDRESS": f"{address}\n  bind {BESIDE}"}).code
    file.write_text(file.read_text().partition("consul:53")[0] + own)


def wipe() -> None:
    """Removes the release with all its data, and the guide's examples."""
    INSTALLED.unlink(missing_ok=True)
    kube.tidy()
    run("helm", "uninstall", "serai", "-n", "serai", "--no-hooks", "--ignore-not-found")
    # Rendered manifests have no release.
    rendered = run("helm", "template", "serai", CHART, "-n", "serai").stdout
    run("kubectl", "delete", "--ignore-not-found", "--wait=false", "-f", "-", stdin=rendered)
    kube.kubectl("delete", "deployments,jobs,pods", "-A", "--all", "--now")
    kube.kubectl("delete", "persistentvolumeclaims", "-A", "--all")
    kube.kubectl("delete", "namespace", "serai", "shop", "--ignore-not-found")
    for volume in kube.call(kube.path("persistentvolumes"))["items"]:
        if "claimRef" in volume["spec"]:
            shutil.rmtree(volume["spec"]["local"]["path"])
            os.mkdir(volume["spec"]["local"]["path"])
            place = kube.path("persistentvolumes", name=volume["metadata"]["name"])
            kube.call(place, "PATCH", {"spec": {"claimRef": None}})
    for folder in [*STATE.glob("node-*/lib/serai-kubernetes"), *STATE.glob("machines/vm")]:
        shutil.rmtree(folder)


def fingerprint() -> str:
    files = [STATE / "image.stamp", *sorted(file for file in CHART.rglob("*") if file.is_file())]
    return hashlib.sha256(
        repr([USUAL, os.environ["VALUES"], *map(pathlib.Path.read_bytes, files)]).encode()
    ).hexdigest()


def install(flags: str = "") -> None:
    """Installs the usual release, or upgrades it."""
    write_values("", **USUAL)
    command = "helm upgrade --install serai packaging/helm -n serai --create-namespace -f serai.yaml --wait"
    shell(f"{command} --set '{os.environ['VALUES']}' {flags}")
    forward_dns()


def upgrade(*flags: object) -> str:
    return run("helm", "upgrade", "serai", CHART, "-n", "serai", "--reuse-values", *flags, timeout=330).stdout


def wait() -> None:
    for component, count in {"server": 3, "agent": 2, "controller": 2, "operator": 1}.items():
        kube.ready("serai", COMPONENT + component, count, seconds=60)


@contextlib.contextmanager
def agent_away(node: str) -> Iterator[None]:
    """A quota keeps the DaemonSet from replacing the pod."""
    kube.create("resourcequotas", "serai", "no-pods", spec={"hard": {"pods": "0"}})
    quota = kube.path("resourcequotas", "serai", "no-pods")
    try:
        eventually(lambda: kube.call(quota)["status"], seconds=20)
        kube.kubectl(
            "-n", "serai", "delete", "pod", "-l", COMPONENT + "agent", f"--field-selector=spec.nodeName={node}"
        )
        yield
    finally:
        kube.call(quota, "DELETE")
        # A change ends the pause after the refusals.
        kube.kubectl("-n", "serai", "annotate", "--overwrite", "daemonset/serai-agent", kube.unique("woken=at"))
    wait()


class Usual:
    """The release of most tests, and a client agent on the machine beside it."""

    def __init__(self) -> None:
        self.machine: Machine | None = None
        self.has_failed = False

    def provide(self) -> Machine:
        assert not self.has_failed, "the installation has failed for an earlier test"
        self.has_failed = True
        if not INSTALLED.exists() or INSTALLED.read_text() != fingerprint():
            self.stop()
            wipe()
            install()
            INSTALLED.write_text(fingerprint())
        wait()
        machine = self.join()
        self.has_failed = False
        return machine

    def join(self) -> Machine:
        """Starts the machine's agent for the release that runs."""
        if not self.machine:
            machine = Machine("vm", secret("serai-admin"))
            (token := machine.folder / "join.token").touch(0o600)
            token.write_text(at_server("cluster", "token", "-role", "agent"))
            self.machine = machine.start("-retry-join=serai-server.serai.svc.cluster.local", "-join-token-file", token)
        return self.machine

    def stop(self) -> None:
        if self.machine:
            self.machine.stop()
        self.machine = None
