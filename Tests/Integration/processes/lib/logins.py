"""Auth methods and logins, for tests with a `Cluster`."""

import concurrent.futures
import pathlib
import sys
import threading
from collections.abc import Mapping

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Answer, Connection, Node, Token


def add_method(
    node: Node, name: str, kind: str, config: Mapping[str, object], service: str, selector: str = ""
) -> None:
    """Its logins get the identity of this service."""
    node.put("/v1/acl/auth-method", {"Name": name, "Type": kind, "Config": config})
    rule = {"AuthMethod": name, "BindType": "service", "BindName": service, "Selector": selector}
    node.put("/v1/acl/binding-rule", rule)


def login(node: Node, method: str, credential: str) -> Answer:
    body = {"AuthMethod": method, "BearerToken": credential}
    return node.ask("/v1/acl/login", "POST", body, token=Token(), timeout=120)


def services(answer: Answer) -> list[str] | Answer:
    """Whom a login was taken for, or its refusal."""
    return [one["ServiceName"] for one in answer.json()["ServiceIdentities"]] if answer.ok else answer


def logins_at_once(node: Node, method: str, credential: str, count: int) -> list[Answer]:
    """All connections are open before the first login is sent."""
    ready = threading.Barrier(count, timeout=120)
    node.get("/v1/status/leader")

    def one(_: int) -> Answer:
        with Connection(node.url, node.tls, timeout=120) as connection:
            connection.ask("/v1/status/leader")
            ready.wait()
            return connection.ask("/v1/acl/login", "POST", {"AuthMethod": method, "BearerToken": credential})

    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(one, range(count)))
