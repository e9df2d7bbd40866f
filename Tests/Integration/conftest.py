"""The fixtures of all tests with real processes. docs/internals/testing.md shows a test that uses them.

The tests of one file share a `cluster` for each setting. `SETTING` in a file replaces the setting of production.
To change a fixture, a file defines one of that name.
"""

import itertools
import os
import pathlib
import sys
from collections.abc import Generator, Iterator
from typing import Any

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent / "processes/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent / "upgrades/lib"))
from harness import OPEN, PRODUCTION, Browser, Cluster, Mesh, Node, Setting, find_envoy, harm

pytest.register_assert_rewrite("lifecycle")

NUMBERS = itertools.count(1)
#: The exit status that forbids a second attempt: see processes/run.
HARM = 70


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "also_open: runs in production, and on a single server without tokens and TLS")


def pytest_sessionfinish(session: pytest.Session) -> None:
    if session.testsfailed and harm.was_seen():
        session.exitstatus = HARM


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "setting" in metafunc.fixturenames:
        usual = getattr(metafunc.module, "SETTING", PRODUCTION)
        settings = [usual, OPEN] if metafunc.definition.get_closest_marker("also_open") else [usual]
        metafunc.parametrize("setting", settings, indirect=True, scope="module", ids=lambda setting: setting.name)


def new_folder() -> pathlib.Path:
    if "TEST_DIR" not in os.environ:
        pytest.exit("these tests need a network of their own: use Tests/Integration/processes/run", returncode=2)
    made = pathlib.Path(os.environ["TEST_DIR"]) / str(next(NUMBERS))
    made.mkdir()
    return made


@pytest.fixture
def folder() -> pathlib.Path:
    """An empty folder on a real disk. A test that needs a cluster of its own starts it here: `with Cluster(folder)`."""
    return new_folder()


@pytest.fixture(scope="module")
def setting(request: pytest.FixtureRequest) -> Setting:
    chosen: Setting = request.param
    return chosen


@pytest.fixture(scope="module")
def node_config() -> dict[str, Any]:
    """Is laid over the configuration of every node of `cluster`."""
    return {}


@pytest.fixture(scope="module")
def cluster(setting: Setting, node_config: dict[str, Any]) -> Iterator[Cluster]:
    with Cluster(new_folder(), setting, node_config) as running:
        yield running


@pytest.fixture(scope="module")
def envoy(request: pytest.FixtureRequest) -> str:
    """The program. `ENVOY_VERSION` in a test file chooses a version; name it in the file's `# needs:` line, too."""
    return find_envoy(getattr(request.module, "ENVOY_VERSION", ""))


@pytest.fixture
def mesh(cluster: Cluster, envoy: str) -> Iterator[Mesh]:
    """Afterwards all nodes run again, and have no services or config entries."""
    with Mesh(cluster, envoy) as running:
        yield running


@pytest.fixture(params=["server", "agent"])
def node(request: pytest.FixtureRequest, cluster: Cluster) -> Node:
    """The test runs twice: with a server, and with a client agent."""
    return cluster.any_server() if request.param == "server" else cluster.agent()


@pytest.fixture(scope="module")
def authorities() -> list[pathlib.Path]:
    """The certificates that `browser` trusts beside the cluster's CA."""
    return []


@pytest.fixture(scope="module")
def chromium(cluster: Cluster, authorities: list[pathlib.Path]) -> Iterator[Browser]:
    with Browser(new_folder(), [cluster.servers[0].ca_file, *authorities]) as running:
        yield running


@pytest.fixture
def browser(chromium: Browser) -> Iterator[Browser]:
    """Afterwards its pages are closed. The test fails if one had an error that `browser.expect` has not allowed."""
    yield chromium
    chromium.finish()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, None, None]:
    yield
    for running in Cluster.running:
        running.check_logs()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None, None, None]:
    """What a test expects in the logs counts until its fixtures have ended."""
    yield
    for running in Cluster.running:
        try:
            running.check_logs()
        finally:
            running.logs.expected.clear()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped:
        report.outcome, report.longrepr = "failed", f"no test may be skipped: {report.longrepr}"
    if report.failed:
        report.sections += [("Logs", running.report()) for running in Cluster.running]
    return report
