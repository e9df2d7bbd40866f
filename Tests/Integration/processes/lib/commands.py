"""Compares what the command line says with what a test wants."""

import subprocess
from collections.abc import Callable

#: The whole text, or a function that judges it. None allows any text.
Wanted = str | Callable[[str], object] | None


def said(done: subprocess.CompletedProcess[str], out: Wanted = None, error: Wanted = None, code: int = 0) -> str:
    """Demands this output, these errors and this exit status. Returns the output."""
    found = f"{' '.join(done.args)}: exit status {done.returncode}, output {done.stdout!r}, errors {done.stderr!r}"
    assert done.returncode == code, f"{found}; wanted the exit status {code}"
    for name, wanted, text in (("output", out, done.stdout), ("errors", error, done.stderr)):
        if callable(wanted):
            assert wanted(text), f"{found}; wanted other {name}"
        elif wanted is not None:
            assert text == wanted, f"{found}; wanted the {name} {wanted!r}"
    return done.stdout


def containing(*parts: str) -> Callable[[str], bool]:
    return lambda text: all(part in text for part in parts)


def beginning(start: str) -> Callable[[str], bool]:
    return lambda text: text.startswith(start)
