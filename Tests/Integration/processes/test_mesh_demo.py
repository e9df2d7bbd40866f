# takes: 90 s
# needs: envoy, prometheus
"""Each step of `make mesh-demo` holds, and the demo leaves nothing behind. The runner looks for left processes."""

import pathlib
import re
import signal
import socket

import pages
import pytest
from harness import ROOT, Process, eventually, run

DEMO = ROOT / "cluster/mesh-demo"
FIRST_STEPS = pages.read("docs/guides/first-steps.md")
BUILT_IN = pages.read("docs/guides/mesh/built-in-proxy.md")


def flags_of(command):
    """What a page's `make` would pass to the demo. A real `make` would build the program first."""
    recipe = run("env", "-u", "MAKEFLAGS", *command.split(), "--dry-run", "-C", ROOT).stdout
    return re.search(r"cluster/mesh-demo(.*)", recipe)[1].split()


@pytest.fixture
def start(folder):
    """Starts the demo with its data in `folder`, and waits for a text in its output."""
    started = []

    def start(*flags, until):
        started.append(demo := Process([DEMO, *flags], folder / "output", {"TMPDIR": str(folder)}))
        eventually(lambda: demo.output, lambda text: until in text or not demo.is_running, seconds=240)
        assert until in demo.output, demo.output
        return demo

    yield start
    for demo in started:
        demo.stop()


def files(folder):
    return [path.name for path in [*folder.iterdir(), *pathlib.Path("/dev/shm").iterdir()] if path.name != "output"]


def test_all_steps_hold_with_envoy(start, folder):
    demo = start(*flags_of(FIRST_STEPS.span("make mesh-demo")), until="All of it holds.")
    assert demo.child.wait(60) == 0
    assert "web → api" in demo.output
    assert not files(folder)


def test_the_commands_that_keep_prints_work(start, folder):
    _, keep = FIRST_STEPS.span("cluster/mesh-demo").split()
    demo = start(*flags_of(BUILT_IN.span("make mesh-demo")), keep, until="Press Enter")
    assert "through the built-in proxy" in demo.output
    commands = demo.output.partition("another terminal:")[2].partition("Press Enter")[0]
    said = run("bash", "-e", "-c", commands).stdout
    assert "api-sidecar-proxy" in said
    assert "Allowed" in said
    assert "web asked api-1" in said
    demo.stop(signal.SIGINT)
    assert demo.child.returncode == 0
    assert not files(folder)


def test_ctrl_c_in_the_middle_leaves_nothing(start, folder):
    demo = start("--proxy=builtin", until="no intention")
    demo.stop(signal.SIGINT)
    assert demo.child.returncode == 130
    assert "Traceback" not in demo.output
    assert not files(folder)


def test_a_taken_port_is_named_with_a_way_out(start, folder):
    with socket.create_server(("127.0.0.11", 18501)):
        demo = start("--proxy=builtin", until="agent-1 can't listen on 127.0.0.11:18501")
        assert demo.child.wait(60) == 1
    assert "BASEPORT=" in demo.output
    assert not files(folder)
