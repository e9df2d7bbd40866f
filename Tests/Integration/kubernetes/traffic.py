"""Calls and writes that go on during a test."""

import contextlib
import itertools
import pathlib
import sys
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))

import kube
from apps import App
from beside import Machine
from harness import Answer, Load, eventually


@contextlib.contextmanager
def calls(vm: Machine, what: str) -> Iterator[App]:
    """A pod calls a Deployment by the name of its Service. No call may fail."""
    api, web = App("api").deploy(2).expose(), App("web").start("node-1")
    vm.allow(web.name, api.name)
    callees, caller = api.pods(), web.pod()
    caller.reaches(api.url, "api")
    eventually(lambda: all(map(caller.would_call, callees)), seconds=10)
    with Load(lambda: caller.call(api.url), what, pause=0.05) as load:
        yield api
    kube.figure(f"{what}, {load.count} calls", len(load.failures), "failed", most=0)
    assert not caller.restarts()


@contextlib.contextmanager
def writes(vm: Machine, what: str) -> Iterator[None]:
    folder, numbers, acknowledged = kube.unique("written"), itertools.count(), set()

    def write() -> Answer:
        key = f"{folder}/{next(numbers)}"
        if (answer := vm.ask(f"/v1/kv/{key}", "PUT", "x")).ok:
            acknowledged.add(key)
        return answer

    with Load(write, f"writes during {what}", pause=0.05):
        yield
    lost = acknowledged - set(vm.call(f"/v1/kv/{folder}/?keys&consistent"))
    kube.figure(f"{what}, {len(acknowledged)} writes", len(lost), "lost", most=0)
