"""Uses of the journal's old values."""

import itertools

from harness import SERAI
from undoing import history, last_index, tree, undo, write_tree

from .deployment import Check, Deployment
from .tables import Where, use


@use("erasure", where=Where.EACH_SITE)
def old_values(site: Deployment) -> Check:
    """A tree that was deleted before an operation comes back after it, or the command says that values are missing."""
    node, token = site.agent(1), site.token('key_prefix "undone/" { policy = "write" }\noperator = "write"')
    rounds = itertools.count()
    deleted: list[str] = []

    def keys(prefix: str) -> dict[str, tuple[bytes, int]]:
        return {f"{prefix}{number}": (b"kept", number) for number in range(3)}

    def check() -> None:
        if site.program != SERAI:
            return
        for prefix in deleted:
            found = history(node, f"key:{prefix}", 1, token)
            if found["Changes"]:
                undo(node, found["Changes"][0]["Index"], token=token)
            assert tree(node, prefix, token) == keys(prefix) or "Missing" in found
        prefix = f"undone/{next(rounds)}/"
        write_tree(node, keys(prefix))
        node.delete(f"/v1/kv/{prefix}?recurse", token=token)
        undo(node, last_index(node, f"key:{prefix}", token), token=token)
        assert tree(node, prefix, token) == keys(prefix)
        node.serai("kv", "history", "-erase", "-recurse", prefix, token=token)
        node.delete(f"/v1/kv/{prefix}?recurse", token=token)
        deleted[:] = [prefix]

    return check
