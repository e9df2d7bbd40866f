"""Shared by the tests of `serai undo`."""

import base64
import json
import pathlib
import sys
import urllib.parse
from collections.abc import Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Node, Token

Tree = dict[str, tuple[bytes, int]]
OPERATIONS_MAX = 128


def undo(node: Node, *words: object, status: int = 0, token: Token | None = None) -> Any:
    """Returns the report, or the error if there is none."""
    done = node.serai("undo", "-format=json", *words, token=token, check=False)
    assert done.returncode == status, done.stderr
    return json.loads(done.stdout) if done.stdout else done.stderr


def history(node: Node, selector: str, limit: int = 100, token: Token | None = None) -> Any:
    path = f"/v1/operator/journal/history?of={urllib.parse.quote(selector, safe='')}&limit={limit}"
    return node.get(path, token=token)


def last_index(node: Node, selector: str, token: Token | None = None) -> int:
    return int(history(node, selector, 1, token)["Changes"][0]["Index"])


def tree(node: Node, prefix: str, token: Token | None = None) -> Tree:
    answer = node.ask(f"/v1/kv/{prefix}?recurse", token=token)
    assert answer.status in (200, 404), answer.text
    rows = json.loads(answer.body) if answer.ok else []
    return {row["Key"]: (base64.b64decode(row["Value"] or ""), row["Flags"]) for row in rows}


def write_tree(node: Node, keys: Mapping[str, tuple[bytes, int]], token: Token | None = None) -> None:
    operations = [
        {"KV": {"Verb": "set", "Key": key, "Value": base64.b64encode(value).decode(), "Flags": flags}}
        for key, (value, flags) in keys.items()
    ]
    for start in range(0, len(operations), OPERATIONS_MAX):
        node.put("/v1/txn", operations[start : start + OPERATIONS_MAX], token=token)
