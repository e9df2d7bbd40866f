"""Gets all that the tests need before the first one starts. A test can't reach the internet, and none is skipped."""

import os
import pathlib
import shutil
import subprocess
import sys

from .files import HERE, PROGRAMS, ROOT, Refused, Test

TOOLS = ["dig", "curl", "python3", "openssl", "ip", "unshare", "setpriv"]
FROM_CONDA = ("nomad", "terraform-provider-consul", "terraform-provider-vault", "tofu", "traefik", "vault")
#: Chromium's certutil lets the browser trust the nodes.
FROM_APT = {
    "chromium": ["chromium", "libnss3-tools"],
    "cni": ["containernetworking-plugins", "iptables"],
    "dnsmasq": ["dnsmasq-base"],
    "java": ["default-jdk-headless"],
    "jq": ["jq"],
    "haproxy": ["haproxy"],
    "postgresql": ["postgresql"],
}
#: Programs that are only unpacked, with the packages that bring their libraries.
UNPACKED = {
    "consul": [],
    "nginx": ["libpcre2-8-0"],
    "prometheus": [],
    "systemd-resolved": ["libsystemd-shared"],
    "unbound": ["libevent-2.1-7", "libnghttp2-14", "libprotobuf-c1", "libpython3.11"],
}
ALWAYS = ["py-consul==1.8.0", "pytest==9.0.3"]


def output(failure: str, *command: object) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=ROOT / "cluster/lib", stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        raise Refused(failure)
    return done.stdout.strip()


def cache() -> pathlib.Path:
    return pathlib.Path(output("there is no folder for downloads; name one in SERAI_CACHE", ROOT / "scripts/cache"))


def check_machine() -> None:
    for tool in TOOLS:
        if not shutil.which(tool):
            raise Refused(f"{tool} is missing; install it, because no test is skipped")
    output(
        "can't create a network for a test, see above. A container needs --privileged; an ordinary user "
        "needs user namespaces (sysctl user.max_user_namespaces, kernel.apparmor_restrict_unprivileged_userns)",
        HERE / "isolated",
        "true",
    )


def check_programs(tests: list[Test]) -> None:
    for variable, path in PROGRAMS.items():
        users = [test.name for test in tests if variable == "SERAI" or variable.lower() in test.needs]
        if users and not (path.is_file() and os.access(path, os.X_OK)):
            raise Refused(f"{users[0]} needs the program {path}; run `make build-all`, or name it in {variable}")


def fetch(tests: list[Test]) -> pathlib.Path:
    """Downloads what this machine lacks. Returns the Python that has pytest and the tests' packages."""
    packages = list(ALWAYS)
    for what in sorted({need for test in tests for need in test.needs}):
        name, _, version = what.partition(" ")
        failure = f"{what} can't be downloaded, see above; a test needs it, and no test is skipped"
        if name == "envoy":
            find = "import sys, harness; harness.find_envoy(*sys.argv[1:])"
            output(failure, sys.executable, "-B", "-c", find, *version.split())
        elif name == "previous":
            if not os.environ.get("PREVIOUS"):
                output("the released version can't be built, see above; or set PREVIOUS", ROOT / "chaos/previous")
        elif name in UNPACKED:
            if UNPACKED[name]:
                output(failure, ROOT / ".ci/need", *UNPACKED[name])
            output(failure, ROOT / "scripts/fetch-debian", name)
        elif name in FROM_CONDA:
            output(failure, ROOT / "scripts/fetch-conda", name)
        elif name in FROM_APT:
            output(failure, ROOT / ".ci/need", *FROM_APT[name])
        elif version:
            packages.append(f"{name}=={version}")
        elif name.upper() not in PROGRAMS:
            raise Refused(f"a test needs '{what}': neither a known program nor a Python package with its version")
    failure = "the tests' Python packages can't be downloaded, see above"
    folder = pathlib.Path(output(failure, ROOT / "scripts/fetch-pypi", "tests", *packages))
    if not (folder / "bin/python").exists() or not any(folder.glob("lib/python*/site-packages/pytest")):
        raise Refused(f"{folder} is damaged; delete it, and the next run downloads it again")
    return folder / "bin/python"
