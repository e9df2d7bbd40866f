"""Waits for conditions, keeps up a load, and has the seed of all random choices."""

import os
import threading
import time
from collections.abc import Callable
from typing import Protocol, Self, TypeVar

Value = TypeVar("Value")
#: Long enough for a machine that is busy with other work.
SECONDS = 40.0
#: A test that draws random numbers begins with this one, and prints it. The same seed repeats its choices.
SEED = int(os.environ.get("TEST_SEED", "1"))


class Failed(AssertionError):
    """A step did not have the wanted result."""


def eventually(
    look: Callable[[], Value],
    fits: Callable[[Value], object] = bool,
    *,
    what: str = "",
    seconds: float = SECONDS,
    pause: float = 0.1,
) -> Value:
    """Calls `look` until its result fits, and returns this result. A failed assertion counts as "not yet".

    The error shows the last result, so `eventually(ask, lambda answer: answer.ok)` says more than a single condition.
    """
    end = time.monotonic() + seconds
    while True:
        try:
            found = look()
            if fits(found):
                return found
            last = repr(found)
        except AssertionError as error:
            last = str(error)
        if time.monotonic() > end:
            raise Failed(f"not within {seconds:g} s{f': {what}' if what else ''}; last seen: {last[:2000]}")
        time.sleep(pause)


def stays(
    look: Callable[[], Value],
    fits: Callable[[Value], object] = bool,
    *,
    what: str = "",
    seconds: float = 2.0,
    pause: float = 0.1,
) -> None:
    """Calls `look` again and again for this time. Each result must fit."""
    end = time.monotonic() + seconds
    while True:
        if not fits(found := look()):
            raise Failed(f"did not stay so{f': {what}' if what else ''}; seen: {repr(found)[:2000]}")
        if time.monotonic() > end:
            return
        time.sleep(pause)


class Outcome(Protocol):
    @property
    def ok(self) -> bool: ...


class Load:
    """Calls `ask` again and again during the block. Each answer must be `ok`."""

    def __init__(self, ask: Callable[[], Outcome], what: str = "load", pause: float = 0.02) -> None:
        self.ask, self.what, self.pause = ask, what, pause
        self.count = 0
        self.failures: list[str] = []
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def run(self) -> None:
        begun = time.monotonic()
        while True:
            try:
                answer = self.ask()
                failure = "" if answer.ok else repr(answer)
            except Exception as error:
                failure = repr(error)
            self.count += 1
            if failure:
                self.failures.append(f"after {time.monotonic() - begun:.1f} s {failure}")
            if self.over.wait(self.pause):
                return

    def __exit__(self, kind: object, *_: object) -> None:
        self.over.set()
        self.thread.join()
        if self.failures and not kind:
            count = f"{len(self.failures)} of {self.count} requests failed"
            raise Failed(f"{self.what}: {count}; first {self.failures[0]}; last {self.failures[-1]}")
