"""The bed's Kubernetes, as seen from the machine beside it."""

import contextlib
import json
import os
import pathlib
import secrets
import sys
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))

from harness import Answer, Connection, Failed, eventually, request, run, tls_context

HERE = pathlib.Path(__file__).resolve().parent
STATE = pathlib.Path(os.environ["KUBE_DIR"])
WORK = pathlib.Path(os.environ["TEST_WORK"])
BESIDE = "10.77.0.1"
API = f"https://{BESIDE}:6443"
CA = (STATE / "api.pem").read_text()
TLS = tls_context(CA)
ADMIN = (STATE / "users.csv").read_text().partition(",")[0]
PREFIX = "consul.hashicorp.com/"
HOPELESS = {"ErrImageNeverPull", "ErrImagePull", "ImagePullBackOff", "InvalidImageName", "RunContainerError"}
GROUPS = {
    "deployments": "apps", "daemonsets": "apps", "statefulsets": "apps", "jobs": "batch",
    "endpointslices": "discovery.k8s.io", "leases": "coordination.k8s.io", "ingresses": "networking.k8s.io",
    "clusterrolebindings": "rbac.authorization.k8s.io", "mutatingwebhookconfigurations": "admissionregistration.k8s.io",
    "flowschemas": "flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations": "flowcontrol.apiserver.k8s.io",
}  # fmt: skip
RESOURCE_VERSION = "consul.hashicorp.com/v1alpha1"
#: The plural of each custom resource, by its kind.
RESOURCES = {
    one["kind"]: one["plural"] for one in json.loads((HERE.parents[2] / "packaging/helm/resources.json").read_text())
}
#: The paths of what the present test has created. A file, so that the next run can delete them.
CREATED = STATE / "created"


def unique(word: str) -> str:
    return f"{word}-{secrets.token_hex(3)}"


def figure(what: str, value: float, unit: str, most: float | None = None) -> None:
    """Keeps a measurement for the summary, and holds it to its goal."""
    line = f"{what}: {round(value, 2):g} {unit}" + ("" if most is None else f" (goal: at most {most:g})")
    with (WORK / "figures.txt").open("a") as file:
        print(line, file=file)
    assert most is None or value <= most, line


def kubectl(*words: object) -> str:
    return run("kubectl", *words).stdout.strip()


def path(kind: str, namespace: str = "", name: str = "") -> str:
    group = f"/apis/{GROUPS[kind]}/v1" if kind in GROUPS else "/api/v1"
    if kind in RESOURCES.values():
        group = f"/apis/{RESOURCE_VERSION}"
    return "/".join(filter(None, [group, namespace and f"namespaces/{namespace}", kind, name]))


def ask(place: str, method: str = "GET", body: object = None, token: str = ADMIN) -> Answer:
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    return request(
        API + place, method, body, tls=TLS, headers={"Authorization": f"Bearer {token}", "Content-Type": kind}
    )


def call(place: str, method: str = "GET", body: object = None) -> Any:
    answer = eventually(lambda: ask(place, method, body), lambda answer: answer.status != 429, pause=0.5)
    if not 200 <= answer.status < 300:
        raise Failed(f"{method} {place}: {answer.status} {answer.text[:1500]}")
    return answer.json()


def create(kind: str, namespace: str, name: str, /, meta: dict[str, Any] | None = None, **fields: object) -> Any:
    """The object lasts until `tidy`."""
    with CREATED.open("a") as file:
        print(path(kind, namespace, name), file=file)
    return call(path(kind, namespace), "POST", {"metadata": {"name": name, **(meta or {})}, **fields})


def resource(kind: str, namespace: str, name: str, meta: dict[str, Any] | None = None, **spec: object) -> str:
    """Creates a custom resource, and returns its path."""
    create(RESOURCES[kind], namespace, name, meta, apiVersion=RESOURCE_VERSION, kind=kind, spec=spec)
    return path(RESOURCES[kind], namespace, name)


def tidy() -> None:
    CREATED.touch()
    for place in reversed(CREATED.read_text().split()):
        ask(place + "?propagationPolicy=Background&gracePeriodSeconds=1", "DELETE")
    CREATED.unlink()


def namespace(name: str, labels: dict[str, str] | None = None) -> str:
    """Creates it, unless it exists."""
    if not ask(path("namespaces", name=name)).ok:
        call(path("namespaces"), "POST", {"metadata": {"name": name, "labels": labels}})
    return name


def annotations(**values: object) -> dict[str, str]:
    return {PREFIX + name.replace("_", "-"): str(value) for name, value in values.items()}


def account_token(namespace: str, name: str, audience: str = "", pod: str = "") -> str:
    spec = {
        "audiences": [audience] if audience else [],
        "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod} if pod else None,
    }
    return str(call(path("serviceaccounts", namespace, name) + "/token", "POST", {"spec": spec})["status"]["token"])


def administrator(namespace: str) -> str:
    """A new service account with all rights. Unlike `ADMIN`, it can be throttled, and its requests are logged."""
    name = unique("account")
    create("serviceaccounts", namespace, name)
    subject = {"kind": "ServiceAccount", "namespace": namespace, "name": name}
    create(
        "clusterrolebindings", "", name, subjects=[subject], roleRef={"kind": "ClusterRole", "name": "cluster-admin"}
    )
    token = account_token(namespace, name)
    eventually(lambda: ask(path("namespaces", name=namespace), token=token).ok)
    return name


def requests_of(account: str) -> list[Any]:
    lines = (STATE / "logs/requests.log").read_text().split("\n")[:-1]
    return [json.loads(line) for line in lines if f':{account}"' in line]


def watch(place: str, query: str) -> Iterator[Any]:
    with Connection(API, TLS) as connection:
        connection.open()
        connection.http.request("GET", f"{place}?watch=1&{query}", headers={"Authorization": f"Bearer {ADMIN}"})
        answer = connection.http.getresponse()
        assert answer.status == 200, answer.read()
        yield from map(json.loads, answer)


@contextlib.contextmanager
def api_server_away(signal: str = "KILL") -> Iterator[None]:
    run(HERE / "bed", "api", "stop", signal)
    try:
        yield
    finally:
        run(HERE / "bed", "api", "start")


@contextlib.contextmanager
def throttled(namespace: str, account: str) -> Iterator[Answer]:
    """The API server refuses this account's requests for Services and EndpointSlices. Yields one such answer.

    Its priority level has one seat and no queue. A request whose body never arrives takes the seat, for up to 60 s.
    """
    name, token = unique("narrow"), account_token(namespace, account)
    limits = {"nominalConcurrencyShares": 0, "borrowingLimitPercent": 0, "limitResponse": {"type": "Reject"}}
    create("prioritylevelconfigurations", "", name, spec={"type": "Limited", "limited": limits})
    everywhere = {"verbs": ["*"], "apiGroups": ["*"], "namespaces": ["*"], "clusterScope": True}
    rule = {
        "subjects": [{"kind": "ServiceAccount", "serviceAccount": {"namespace": namespace, "name": account}}],
        "resourceRules": [{"resources": ["services", "endpointslices"], **everywhere}],
    }
    spec = {"priorityLevelConfiguration": {"name": name}, "matchingPrecedence": 2, "rules": [rule]}
    create("flowschemas", "", name, spec=spec)
    with contextlib.ExitStack() as stack:
        stack.callback(call, path("flowschemas", name=name), "DELETE")

        def occupy() -> Answer:
            connection = stack.enter_context(Connection(API, TLS))
            connection.open()
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "Content-Length": "2"}
            connection.http.request("POST", path("services", namespace), headers=headers)
            time.sleep(0.3)
            return ask(path("services", namespace), token=token)

        yield eventually(occupy, lambda answer: answer.status == 429, seconds=10)


def events(namespace: str, name: str) -> str:
    found = call(f"{path('events', namespace)}?fieldSelector=involvedObject.name={name}")["items"]
    return "\n".join(event.get("message", "") for event in found)


def pods(namespace: str, selector: str = "") -> list[Any]:
    return list(call(f"{path('pods', namespace)}?labelSelector={selector}")["items"])


def containers(pod: Any) -> list[Any]:
    return [*pod["status"].get("initContainerStatuses", []), *pod["status"].get("containerStatuses", [])]


def is_ready(pod: Any) -> bool:
    return any(one["type"] == "Ready" and one["status"] == "True" for one in pod["status"].get("conditions", []))


def log(pod: Any, container: str, options: str = "tailLines=2000") -> str:
    place = path("pods", pod["metadata"]["namespace"], pod["metadata"]["name"])
    return ask(f"{place}/log?container={container}&{options}").text


def living(namespace: str, selector: str = "") -> list[Any]:
    """The pods that are not terminating. One that can't start ends every wait, because the error is no `Failed`."""
    found = [pod for pod in pods(namespace, selector) if "deletionTimestamp" not in pod["metadata"]]
    for pod in found:
        for one in containers(pod):
            crashes = one["restartCount"] >= 2 and not one["ready"] and "running" not in one["state"]
            if crashes or one["state"].get("waiting", {}).get("reason") in HOPELESS:
                lines = log(pod, one["name"], "tailLines=15")
                raise RuntimeError(f"{pod['metadata']['name']}, {one['name']}: {one['state']}\n{lines}")
    return found


def ready(namespace: str, selector: str, count: int, seconds: float = 45) -> list[Any]:
    eventually(
        lambda: {pod["metadata"]["name"]: is_ready(pod) for pod in living(namespace, selector)},
        lambda found: len(found) == count and all(found.values()),
        what=f"{count} pods with {selector} are ready",
        seconds=seconds,
        pause=0.3,
    )
    return living(namespace, selector)


def roll(namespace: str, *names: str) -> None:
    kubectl("-n", namespace, "rollout", "restart", *names)
    for name in names:
        kubectl("-n", namespace, "rollout", "status", "--timeout=100s", name)


def save(folder: pathlib.Path) -> str:
    """Writes the pods, the Events and all logs. Returns the table of pods."""
    folder.mkdir(parents=True, exist_ok=True)
    for file in STATE.glob("machines/*/*.log"):
        (folder / f"{file.parent.name}.{file.name}").write_bytes(file.read_bytes()[-500_000:])
    # From the nodes' disks, which also have the logs of containers that have ended.
    for file in STATE.glob("node-*/log/pods/*/*/*.log"):
        with contextlib.suppress(FileNotFoundError):
            (folder / f"{file.parts[-3][:-32]}.{file.parts[-2]}.{file.name}").write_bytes(file.read_bytes())
    lists = {"pods.txt": "pods -o wide", "pods.yaml": "pods -o yaml", "events.txt": "events --sort-by=.lastTimestamp"}
    for name, words in lists.items():
        (folder / name).write_text(run("kubectl", "get", "-A", *words.split(), check=False).stdout)
    return (folder / "pods.txt").read_text()
