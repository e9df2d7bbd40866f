# takes: 10 s
"""The commands of docs/guides/undo.md, from the page's text."""

import re

import pages
from harness import PRODUCTION
from terminal import Terminal, lines
from undoing import history, last_index, tree

PAGE = pages.read("docs/guides/undo.md")
SETTING = PRODUCTION.sized(1, 1)


def without_times_and_indexes(text):
    return lines(re.sub(r"\d{4}-\S+ \S+  \d+", "", text))


def test_the_guide_works(cluster, folder):
    agent = cluster.agent()
    rules = 'key_prefix "shop/" { policy = "write" }'
    anna, deploys = (cluster.token(rules, Description=name) for name in ("anna", "deploys"))
    agent.put("/v1/kv/shop/db/host", b"db-1.internal", token=anna)
    agent.put("/v1/kv/shop/db/host", b"localhost", token=deploys)
    index = {"40211": last_index(agent, "key:shop/")}
    with Terminal.at(agent, folder) as terminal:
        shown = terminal.run(PAGE.block("kv history shop/db/host").code)
        assert without_times_and_indexes(shown) == without_times_and_indexes(PAGE.block("(by anna)").code)
        shown = terminal.run(PAGE.block("-dry-run -values").replacing(index).code)
        assert lines(shown) == lines(PAGE.block("Nothing was written").code)
        assert terminal.run(PAGE.block("serai undo 40211").replacing(index).code).endswith("\ndb-1.internal\n")
        agent.put("/v1/kv/shop/stray", 1, token=deploys)
        terminal.run(PAGE.block("-by deploys").code)
        assert tree(agent, "shop/") == {"shop/db/host": (b"db-1.internal", 0)}
        agent.put("/v1/kv/shop/db/password", b"leaked")
        terminal.run(PAGE.block("-erase").code)
        assert all(change["Erased"] for change in history(agent, "key:shop/db/password")["Changes"])
