"""Some test runs each block of commands in docs/guides. This file starts no process: it reads the other tests."""

import ast
import collections
import re

import pages
import pytest

GUIDES = sorted(str(path.relative_to(pages.ROOT)) for path in (pages.ROOT / "docs/guides").rglob("*.md"))
COMMANDS, OTHERS = {"sh", "console"}, {"hcl", "json", "lua", "promql", "text", "yaml"}
#: Pages whose tests do not take single blocks, with the reason.
EXCEPTIONS = {
    "docs/guides/first-steps.md": "test_first_steps.py runs all its blocks in their order",
    "docs/guides/nomad.md": "../nomad/test_page.py runs its blocks by their places, and counts them",
    "docs/guides/nomad-gateways.md": "../nomad/test_page.py runs it as a part of nomad.md",
}


@pytest.fixture(scope="module")
def taken():
    """For each page, the blocks that a test takes with `NAME = pages.read("…")` and `NAME.block("…")`."""
    found = collections.defaultdict(set)
    tests = pages.ROOT / "Tests/Integration"
    for file in [*tests.glob("*/test_*.py"), *tests.glob("*/run")]:
        source = file.read_text()
        for name, page in re.findall(r'(?m)^(\w+) = pages\.read\("([^"]+)"\)$', source):
            for phrase in re.findall(rf'\b{name}\.block\(("[^"]+")\)', source):
                found[page].add(pages.read(page).block(ast.literal_eval(phrase)))
    return found


@pytest.mark.parametrize("page", GUIDES)
def test_each_block_says_what_it_is(page):
    unknown = [block.code for block in pages.read(page).blocks if block.language not in COMMANDS | OTHERS]
    assert not unknown, f"write one of {sorted(COMMANDS | OTHERS)} after the ``` of these blocks"


@pytest.mark.parametrize("page", [page for page in GUIDES if page not in EXCEPTIONS])
def test_a_test_takes_each_block_of_commands(page, taken):
    left = [block.code for block in pages.read(page).blocks if block.language in COMMANDS and block not in taken[page]]
    assert not left, 'run these blocks in a test_guide_*.py, with PAGE.block("a phrase of the block")'


def test_each_exception_is_a_guide():
    assert set(EXCEPTIONS) <= set(GUIDES)
