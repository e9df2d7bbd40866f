"""Runs test files side by side, and gives a few failures a second attempt."""

import dataclasses
import os
import pathlib
import re
import shutil
import subprocess
import time

from .files import HERE, PROGRAMS, ROOT, WORK, Test

SECONDS = os.environ.get("TEST_SECONDS", "600")
#: Seconds that `isolated` has beyond the time of its test. Then it is killed, too.
MARGIN = 60
PYTEST = ["--quiet", "--tb=short", "--durations=3", "-p", "no:cacheprovider", f"--confcutdir={ROOT / 'Tests'}"]
#: The exit status of an ordinary failure. All others mean a crash, a hang, a process left running, or HARM.
FAILED = 1
#: The exit status of a test that saw the product do harm, which luck never explains.
HARM = 70
#: The exit status of pytest if no test matches `-k`.
NO_MATCH = 5
#: Swift's runtime writes this. It also shows the crash of a program that a test did not start itself.
CRASH = re.compile(r"Fatal error: |Program crashed: ")
#: More failures than these are no chance.
MOST_SECOND_ATTEMPTS = 2


@dataclasses.dataclass(frozen=True)
class Setting:
    python: pathlib.Path
    cache: pathlib.Path
    jobs: int
    #: Only the tests of pytest that match this expression run.
    only: str | None


@dataclasses.dataclass
class Attempt:
    test: Test
    seed: int
    #: Tells the folders and logs of several attempts apart.
    suffix: str = ""
    #: None if it has not run any test.
    status: int | None = None
    begun: float = 0.0

    @property
    def label(self) -> str:
        return self.test.name.removeprefix("../") + self.suffix

    @property
    def folder(self) -> pathlib.Path:
        return WORK / self.label.replace(".py", "").replace("/", "-")

    @property
    def log(self) -> pathlib.Path:
        return WORK / f"{self.label.replace('/', '-')}.log"

    @property
    def may_be_chance(self) -> bool:
        return self.status == FAILED and not CRASH.search(self.log.read_text(errors="replace"))

    def command(self, setting: Setting) -> list[str]:
        path = str(self.test.path)
        only = ["-k", setting.only] if setting.only else []
        if self.test.is_runner:
            return [path, "--once", *only]
        as_root = ["unshare", "--map-root-user", "--map-auto"] if self.test.root and os.geteuid() else []
        pytest = [str(setting.python), "-B", "-m", "pytest", *PYTEST, *only] if path.endswith(".py") else []
        return [*as_root, str(HERE / "isolated"), "--seconds", SECONDS, *pytest, path]

    def start(self, setting: Setting) -> subprocess.Popen[bytes]:
        shutil.rmtree(self.folder, ignore_errors=True)
        (self.folder / "tmp").mkdir(parents=True)
        environment = {
            **os.environ,
            **{variable: str(path) for variable, path in PROGRAMS.items()},
            "TEST_DIR": str(self.folder),
            "TEST_SEED": str(self.seed),
            "TMPDIR": str(self.folder / "tmp"),
            "SERAI_CACHE": str(setting.cache),
            "LOCAL": str(ROOT / "cluster/local"),
        }
        if self.test.is_runner:
            environment["TEST_WORK"] = str(self.folder)
        self.begun = time.monotonic()
        with self.log.open("wb") as log:
            return subprocess.Popen(
                self.command(setting),
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # A runner may ask for a password on the terminal.
                start_new_session=not self.test.is_runner,
            )

    def finish(self, status: int, cpu: float, left: int, setting: Setting) -> None:
        """Prints the result. `cpu` is the time of all its processes, in seconds. `left` attempts have not ended yet."""
        self.status, seconds = status, round(time.monotonic() - self.begun)
        if setting.only and status == NO_MATCH:
            self.status = None
        elif status == 0:
            print(f"ok      {self.label} ({seconds} s, {cpu:.0f} s of CPU), {left} left", flush=True)
        if not self.status:
            shutil.rmtree(self.folder, ignore_errors=True)
            self.log.unlink()
            return
        print(f"FAILED  {self.label} ({seconds} s, exit {status}, TEST_SEED={self.seed}); the end of {self.log}:")
        # The output of pytest has the logs of all nodes after each failure.
        most = 400 if self.test.name.endswith(".py") or self.test.is_runner else 40
        lines = self.log.read_text(errors="replace").splitlines()[-most:]
        print(*(f"    {line[:400]}" for line in lines), sep="\n", flush=True)

    def first_error(self) -> str:
        """The line in which pytest or Swift Testing names the first failure, or else the last line."""
        lines = [line.strip() for line in self.log.read_text(errors="replace").splitlines() if line.strip()] or [""]
        return next((line for line in lines if line.startswith("E ") or "recorded an issue" in line), lines[-1])[:300]


def cpu_of_ended_tests() -> float:
    times = os.times()
    return times.children_user + times.children_system


def side_by_side(attempts: list[Attempt], jobs: int, setting: Setting, later: int = 0) -> None:
    """Starts the attempts in this order, at most `jobs` at a time. `later` more follow after them."""
    waiting, running = list(attempts), list[tuple[Attempt, subprocess.Popen[bytes]]]()
    try:
        while waiting or running:
            while waiting and len(running) < jobs:
                attempt = waiting.pop(0)
                running.append((attempt, attempt.start(setting)))
            time.sleep(0.05)
            for attempt, process in list(running):
                before = cpu_of_ended_tests()
                status = process.poll()
                if status is None and time.monotonic() - attempt.begun > int(SECONDS) + MARGIN:
                    process.kill()
                    status = process.wait()
                if status is not None:
                    running.remove((attempt, process))
                    left = len(waiting) + len(running) + later
                    attempt.finish(status, cpu_of_ended_tests() - before, left, setting)
    finally:
        # After an interrupt. A test ends completely with the first process of its namespace.
        for _, process in running:
            process.kill()
            process.wait()


def perform(attempts: list[Attempt], setting: Setting) -> list[Attempt]:
    """The slowest start first. Returns those that failed."""
    attempts = sorted(attempts, key=lambda attempt: -attempt.test.takes)
    alone = [attempt for attempt in attempts if attempt.test.alone]
    if len(attempts) > 1:
        print(f"Running {len(attempts)} files, at most {setting.jobs} at a time. The slowest start first.", flush=True)
    side_by_side([attempt for attempt in attempts if not attempt.test.alone], setting.jobs, setting, len(alone))
    side_by_side(alone, 1, setting)
    return [attempt for attempt in attempts if attempt.status]


def try_again(failed: list[Attempt], once: frozenset[str], setting: Setting) -> list[Attempt]:
    """Runs each once more, alone and with the same seed, if all could be chance. Returns those that passed then."""
    if len(failed) > MOST_SECOND_ATTEMPTS:
        print(f"No second attempt: more than {MOST_SECOND_ATTEMPTS} have failed.")
        return []
    for first in failed:
        if first.test.name in once or not first.may_be_chance:
            why = "it looks for lost writes" if first.test.name in once else "it saw harm, hung, or could not run"
            print(f"No second attempt: {first.label} has failed, and {why}.")
            return []
    unsteady = []
    for first in failed:
        print(f"again   {first.label}, alone", flush=True)
        if not perform([Attempt(first.test, first.seed, ".2")], setting):
            print(f"UNSTEADY {first.label} passed only at the second attempt. The first: {first.first_error()}")
            print(f"    Find the cause: the product may have it. See {first.log} and {first.folder}", flush=True)
            unsteady.append(first)
    return unsteady
