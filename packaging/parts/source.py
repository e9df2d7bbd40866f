"""The checkout to package, its version and the time of its commit."""

import dataclasses
import datetime
import os
import pathlib
import re
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]


class Failure(Exception):
    """A package can't be made. The text says why and what to do."""


@dataclasses.dataclass(frozen=True)
class Source:
    # The newest release in the changelog, and `+TIME` if there are changes after it.
    version: str
    # The time of every file in a package, in seconds since 1970.
    time: int

    @property
    def tag(self) -> str:
        """The version of the image, in which `+` is not allowed."""
        return self.version.replace("+", "-")


def git(*arguments: str) -> str | None:
    """None if this is not a checkout, or if git is missing."""
    command = ["git", "-C", str(ROOT), *arguments]
    try:
        # Ignore a checkout in a parent folder.
        if not (ROOT / ".git").exists():
            return None
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return None


def monitoring() -> dict[str, bytes]:
    """The files for Prometheus and Grafana, by name."""
    return {path.name: path.read_bytes() for path in sorted((ROOT / "cluster/monitoring").iterdir())}


def read_source(version: str | None = None) -> Source:
    log = ROOT / "CHANGELOG.md"
    committed = git("log", "-1", "--format=%ct")
    time = int(os.environ.get("SOURCE_DATE_EPOCH") or committed or log.stat().st_mtime)
    if version is None:
        headings: list[str] = re.findall(r"^## (.+)$", log.read_text(), re.MULTILINE)
        releases = [match[0] for heading in headings if (match := re.match(r"\d+(\.\d+)+\b", heading))]
        if not releases:
            raise Failure(f"{log}: there is no release; add a heading such as `## 0.1.0 (2026-11-24)`")
        version = releases[0]
        if not headings[0].startswith(version):
            # For dpkg and pip, this version is newer than the release and older than the next one.
            version += datetime.datetime.fromtimestamp(time, datetime.UTC).strftime("+%Y%m%d%H%M%S")
    if not re.fullmatch(r"\d+(\.\d+)*(\+\d+)?", version):
        raise Failure(f"{version} is no version: digits with dots between, as 0.1.0, are wanted")
    return Source(version, time)
