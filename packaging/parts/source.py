"""The checkout to package, its version and the time of its commit."""

import dataclasses
import datetime
import os
import pathlib
import re
import shutil
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The Debian packages with the libraries that are linked statically.
LINKED = ["libsqlite3-dev", "libssl-dev", "zlib1g-dev", "libjemalloc-dev", "libstdc++-12-dev"]


class Failure(Exception):
    """A package can't be made. The text says why and what to do."""


@dataclasses.dataclass(frozen=True)
class Source:
    # The newest release in the changelog, and `+TIME` if there are changes after it.
    version: str
    # The time of every file in a package, in seconds since 1970.
    time: int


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


def licences() -> bytes:
    """The licences of Serai and of everything that is linked into it."""
    # .build/release can be a link to a build folder elsewhere.
    packages = (ROOT / ".build/release").resolve().parents[1] / "checkouts"
    swift = pathlib.Path(shutil.which("swiftc") or "swiftc").resolve().parents[1] / "share/swift"
    libraries = [pathlib.Path("/usr/share/doc") / name for name in LINKED]
    texts = [(ROOT / "LICENSE").read_text()]
    for folder in [*sorted(packages.glob("*")), swift, *libraries]:
        for file in sorted(folder.glob("*")):
            if file.is_file() and re.match(r"(licen[cs]e|notice|copying|copyright)\b", file.name, re.IGNORECASE):
                texts.append(f"{'=' * 80}\n{folder.name}: {file.name}\n\n{file.read_text(errors='replace')}")
    return "\n".join(texts).encode()
