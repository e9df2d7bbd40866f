"""What the tests of `serai cluster rotate-key` share."""

import contextlib
import json
import pathlib
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Cluster, Instance, Load, Mesh, Node, Process, run


def key_status(node: Node) -> Any:
    return json.loads(node.serai("cluster", "key-status", "-format=json").stdout)


def rotate_in_background(cluster: Cluster, node: Node, *flags: str) -> Process:
    name = f"rotate-key-{len(cluster.processes)}"
    return cluster.spawn(name, [SERAI, "cluster", "rotate-key", *flags], node.environment())


def new_join_token(server: Node, role: str, node: Node) -> None:
    """Gives `node` a file of its own, with a token from the key that `server` has now."""
    node.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    token = run(SERAI, "cluster", "token", "-role", role, "-key", server.data / "cluster.key").stdout
    (node.folder / "join.new").write_text(token)
    (node.folder / "join.new").rename(node.folder / "join.token")
    node.config["join_token_file"] = str(node.folder / "join.token")


def has_only_the_newest_key(cluster: Cluster, number: int) -> bool:
    """All servers that run have the same file, and all nodes that run trust only the CA with this number."""
    files = {(server.data / "cluster.key").read_text() for server in cluster.servers if server.is_running}
    trusted = [node.ca_file.read_text() for node in cluster.nodes if node.is_running]
    serials = {run("openssl", "x509", "-noout", "-serial", stdin=text).stdout.strip() for text in trusted}
    return len(files) == 1 and serials == {f"serial={number:02X}"} and all(text.count("BEGIN") == 1 for text in trusted)


def web_and_api(cluster: Cluster, mesh: Mesh) -> Instance:
    """Returns `web`, which calls `api` on the other agent."""
    mesh.service("api", cluster.agent(2))
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    mesh.allow("web", "api")
    web.reaches("api")
    return web


@contextlib.contextmanager
def steady_load(cluster: Cluster, web: Instance) -> Iterator[list[Load]]:
    """Each request opens a connection to a client agent, and trusts the CA that the node had at its start."""
    token = cluster.token('key_prefix "load/" { policy = "write" }')
    first, second = cluster.agent(1), cluster.agent(2)
    first.put("/v1/kv/load/quiet", "1", token=token)
    index = first.get("/v1/kv/load/quiet", token=token)[0]["ModifyIndex"]
    loads = [
        Load(lambda: first.ask("/v1/kv/load/a", "PUT", "1", token=token), "writes", pause=0.1),
        Load(lambda: second.ask("/v1/kv/load/quiet?consistent", token=token), "reads", pause=0.1),
        Load(lambda: second.ask(f"/v1/kv/load/quiet?index={index}&wait=7s", token=token, timeout=40), "waits"),
        Load(lambda: first.ask("/v1/health/service/api?stale", token=web.token), "views", pause=0.1),
        Load(lambda: web.call("api"), "calls in the mesh", pause=0.1),
    ]
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(load) for load in loads]
