# takes: 30 s
"""The commands of the README's "Try it" and of docs/guides/first-steps.md print what these pages show."""

import os

import pages
import pytest
from harness import ROOT, SERAI, eventually, listens, request, run
from terminal import Terminal

TRY_IT, FIRST_STEPS = pages.read("README.md")["Try it"], pages.read("docs/guides/first-steps.md")


@pytest.fixture
def checkout(folder):
    """A shell in a checkout where the program is built. It is not in the PATH."""
    for name in ("Makefile", "cluster"):
        (folder / name).symlink_to(ROOT / name)
    (folder / ".build/debug").mkdir(parents=True)
    (folder / ".build/debug/serai").symlink_to(SERAI)
    variables = {"PATH": os.environ["PATH"], "SERAI_CLUSTER_DIR": str(folder / ".build/cluster")}
    with Terminal(folder, variables) as terminal:
        # Under `make test`, the options of that make would count here, too.
        terminal.run('unset MAKEFLAGS MAKELEVEL; make() { command make --assume-old=debug "$@"; }')
        yield terminal
    run(ROOT / "cluster/local", "down", env=variables)


def test_the_readme_in_a_checkout(checkout):
    checkout.run(TRY_IT.span("make up"))
    checkout.run(f"export PATH=$PWD/$(dirname {TRY_IT.span('.build/')}):$PATH")
    checkout.follow(TRY_IT)


def test_the_readme_with_a_package(folder):
    with Terminal(folder) as terminal:
        terminal.run(TRY_IT.span("serai agent") + " &")
        eventually(lambda: request("http://127.0.0.1:8500/v1/catalog/services").ok)
        terminal.follow(TRY_IT)
        terminal.run("kill $!; wait $!")


def test_first_steps(checkout):
    before = set(checkout.folder.iterdir())
    checkout.follow(FIRST_STEPS)
    assert set(checkout.folder.iterdir()) == before
    assert not listens("127.0.0.1", 8500) and not (checkout.folder / ".build/cluster").exists()
