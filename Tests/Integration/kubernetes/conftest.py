"""The fixtures of the tests on Kubernetes. `run` starts pytest inside the bed."""

import os
import pathlib
import re
import sys
from collections.abc import Generator, Iterator

import pytest

if "KUBE_INSIDE" not in os.environ:
    pytest.exit("these tests need a Kubernetes of their own: use Tests/Integration/kubernetes/run", returncode=2)

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "processes/lib"))
import kube
import releases
from beside import Machine

#: This order needs the fewest installations.
ORDER = [
    "beliefs", "sync", "guide", "outside", "releases", "catalog", "mesh", "transparent", "services", "resources",
    "platform", "sites", "operator", "restarts", "secondary",
]  # fmt: skip


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    places = {f"test_{name}": place for place, name in enumerate(ORDER)}
    items.sort(key=lambda item: places.get(item.path.stem, len(ORDER)))


@pytest.fixture(scope="session")
def usual() -> Iterator[releases.Usual]:
    release = releases.Usual()
    yield release
    release.stop()


@pytest.fixture
def vm(usual: releases.Usual) -> Machine:
    """The usual release runs. This machine has joined it, and asks with the management token."""
    return usual.provide()


@pytest.fixture(autouse=True)
def tidy() -> None:
    """Runs before a test, so that `run --keep` leaves the last test's objects for a look."""
    kube.tidy()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        folder = kube.WORK / "failures" / re.sub(r"\W", "_", item.name)
        report.sections.append(("Pods", f"{kube.save(folder)}Events and logs: {folder}"))
        (folder / "failure.txt").write_text(report.longreprtext)
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if (file := kube.WORK / "figures.txt").exists():
        terminalreporter.section("figures")
        terminalreporter.write(file.read_text())
