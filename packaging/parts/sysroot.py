"""The files of the oldest supported glibc. A program that is linked against them runs with each later one, too."""

import fcntl
import os
import pathlib
import platform
import shutil
import subprocess
import sys

from .source import ROOT, Failure

GLIBC = "2.28"
PACKAGES = {"x86_64": "sysroot_linux-64", "aarch64": "sysroot_linux-aarch64"}
ADVICE = f"For glibc {GLIBC}, let micromamba fetch it from conda-forge, or set SERAI_SYSROOT to a folder with its files"


def find() -> pathlib.Path | None:
    """SERAI_SYSROOT, or conda-forge's package. None if that variable is `none`, or if there is no download."""
    given = os.environ.get("SERAI_SYSROOT")
    if not given:
        machine = platform.machine()
        prefix = fetch(PACKAGES[machine], GLIBC) if machine in PACKAGES else None
        return prefix / f"{machine}-conda-linux-gnu/sysroot" if prefix else None
    if given == "none":
        return None
    if not pathlib.Path(given, "usr/lib64/libc.so").exists():
        raise Failure(f"SERAI_SYSROOT is {given}, which has no usr/lib64/libc.so; `none` takes this machine's glibc")
    return pathlib.Path(given).resolve()


def fetch(package: str, version: str) -> pathlib.Path | None:
    """Installs a package of conda-forge into the cache, once."""
    cache = pathlib.Path(subprocess.check_output([ROOT / "scripts/cache"], text=True).strip(), "conda")
    cache.mkdir(parents=True, exist_ok=True)
    prefix = cache / f"{package}-{version}"
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "complete").exists():
            shutil.rmtree(prefix, ignore_errors=True)
            command = ["micromamba", "create", "--yes", "--quiet", "--no-deps", "--prefix", str(prefix)]
            command += ["--override-channels", "--channel", "conda-forge", f"{package}={version}"]
            try:
                subprocess.run(command, check=True, stdout=sys.stderr, timeout=600)
            except (OSError, subprocess.SubprocessError) as error:
                print(f"{package} {version} can't be fetched: {error}", file=sys.stderr)
                return None
            (prefix / "complete").touch()
    return prefix
