"""A mistake and its undo, as in docs/guides/undo.md."""

from harness import eventually
from undoing import tree

from .deployment import Deployment
from .tables import operation


@operation()
def undo_mistake(site: Deployment) -> None:
    """The uses need these records, and work afterwards. The traffic does not need them."""
    node = site.agent(1)
    careless = site.token('key_prefix "app/" { policy = "write" }\nquery "best" { policy = "write" }')
    (query,), before = (row for row in node.get("/v1/query") if row["Name"] == "best"), tree(node, "app/")
    node.delete("/v1/kv/app/?recurse", token=careless)
    node.delete(f"/v1/query/{query['ID']}", token=careless)
    eventually(lambda: not site.agent(2).dig("best.query.consul"))
    # An earlier operation may have left a gap in the journal.
    done = node.serai("undo", "-by", careless.accessor, "-since", "1m", check=False)
    assert done.returncode == 0 or "may be missing" in done.stderr, done.stderr
    assert tree(node, "app/") == before and node.get(f"/v1/query/{query['ID']}")[0]["Token"] == query["Token"]
