"""The shell of somebody who follows a page of the manual."""

import os
import pathlib
import pty
import select
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import Self

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Failed, Node, Token, eventually
from harness.processes import environment
from pages import Block, Example, Text

SECONDS = 120


def lines(text: str) -> list[str]:
    """Without empty lines, and without spaces at the ends of lines."""
    return [line.rstrip() for line in text.splitlines() if line.strip()]


def typed_command(node: Node, typed: bytes, *words: object, script: Sequence[str] = ()) -> tuple[int, str]:
    """Runs `serai` at a real terminal. Returns the exit status, and all that was shown."""
    variables = environment(node.environment())
    child, terminal = pty.fork()
    if not child:
        command = [*script, SERAI, *map(str, words)]
        os.execve(command[0], command, variables)
    os.write(terminal, typed)
    shown = b""
    try:
        while piece := os.read(terminal, 4096):
            shown += piece
    except OSError:
        pass  # The program has ended.
    os.close(terminal)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), shown.decode()


class Terminal:
    """One bash in `folder`, with `serai` in its PATH. It keeps its variables, and its jobs end with the block."""

    def __init__(self, folder: pathlib.Path, env: Mapping[str, str] | None = None) -> None:
        self.folder, self.own = folder, folder.absolute() / ".terminal"
        (self.own / "bin").mkdir(parents=True)
        (self.own / "bin/serai").symlink_to(SERAI)
        self.shell = subprocess.Popen(
            ["bash", "-o", "pipefail"],
            cwd=folder,
            env=environment({"PATH": f"{self.own}/bin:{os.environ['PATH']}", **(env or {})}),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            process_group=0,
        )
        self.count = 0

    @classmethod
    def at(cls, node: Node, folder: pathlib.Path, token: Token | None = None) -> Self:
        """On the node's machine. Commands ask this node, with this token or the operator's."""
        with node.inside():
            return cls(folder, {**node.environment(token), "HOME": str(folder)})

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()
        # The next test may need the ports of the jobs.
        eventually(self.has_ended, what="the jobs of the terminal have ended", pause=0.02)

    def has_ended(self) -> bool:
        try:
            os.killpg(self.shell.pid, 0)
        except ProcessLookupError:
            return True
        return False

    def run(self, commands: str) -> str:
        """Each command must succeed. Returns their standard output."""
        assert self.shell.stdin and self.shell.stdout
        # A job goes on writing into the files of the step that started it.
        self.count += 1
        script, out, errors = (self.own / f"{self.count}.{suffix}" for suffix in ("sh", "out", "errors"))
        script.write_text(f"trap 'failure=$?' ERR\n{commands}\n")
        source = "source {} </dev/null >{} 2>{}".format(*(shlex.quote(str(path)) for path in (script, out, errors)))
        self.shell.stdin.write(f"failure=0; {source}; echo $failure\n".encode())
        has_ended = select.select([self.shell.stdout], [], [], SECONDS)[0]
        status = self.shell.stdout.readline().decode().strip() if has_ended else f"none within {SECONDS} s"
        if status != "0":
            raise Failed(f"{commands}\nexit status {status}: {out.read_text()}{errors.read_text()}")
        return out.read_text()

    def start(self, command: str) -> pathlib.Path:
        """For a command that keeps running. Returns the file with its output and errors."""
        log = self.own / f"{self.count + 1}.log"
        self.run(f": >{shlex.quote(str(log))}; {{ {command}\n}} >>{shlex.quote(str(log))} 2>&1 &")
        return log

    def show(self, example: Example) -> None:
        """A command with an output is repeated until it prints that. A test is faster than a reader."""
        if example.output:
            eventually(
                lambda: lines(self.run(example.command)),
                lambda found: found == lines(example.output),
                what=f"{example.command} prints {lines(example.output)}",
                pause=0.5,
            )
        elif output := self.run(example.command):
            raise Failed(f"{example.command} prints what the page does not show: {output}")

    def follow(self, part: Text | Block) -> None:
        """Runs all blocks in their order, and compares their output. There must be at least one."""
        blocks = [part] if isinstance(part, Block) else part.blocks
        if not blocks:
            raise Failed("this part of the page has no commands; change the page or its test")
        for block in blocks:
            if not block.steps:
                self.run(block.code)
            for step in block.steps:
                self.show(step)
