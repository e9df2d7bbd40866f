# takes: 180 s
# root: each test gets its own network
"""The tests of Consul's Go client pass, except those in known.txt. These must fail as it says."""

import concurrent.futures
import os
import pathlib
import subprocess
import tempfile

from harness import SERAI

HOME = pathlib.Path(os.environ["GO_CLIENT"])
SOURCE = HOME / "usr/share/gocode/src/github.com/hashicorp/consul"
#: A test that panics ends its process, and leaves its servers behind.
ISOLATED = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c", 'ip link set lo up && "$@"', "-"]


def listed(pattern):
    """The directory of each test, by its name."""
    return {
        name: package
        for package in (SOURCE / "api", SOURCE / "api/watch")
        for name in subprocess.check_output([HOME / f"{package.name}.test", "-test.list", pattern], text=True).split()
    }


def test_only_the_known_tests_fail(tmp_path):
    lines = pathlib.Path(__file__).with_name("known.txt").read_text().splitlines()
    known = dict(line.split(" | ")[:2] for line in lines if line and not line.startswith("#"))
    assert set(known) < set(listed("^Test"))
    tests = listed(os.environ.get("GO_TESTS", "^Test"))
    (tmp_path / "consul").symlink_to(SERAI)
    # The paths of Unix sockets must be short.
    with tempfile.TemporaryDirectory(dir="/tmp") as data, concurrent.futures.ThreadPoolExecutor(4) as pool:
        environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": data}

        def output(name):
            words = [*ISOLATED, HOME / f"{tests[name].name}.test", "-test.v", "-test.timeout=2m"]
            words.append(f"-test.run=^{name}$")
            with (tmp_path / f"{name}.txt").open("w+", errors="replace") as file:
                subprocess.run(words, cwd=tests[name], env=environment, stdout=file, stderr=file, check=False)
                file.seek(0)
                return file.read()

        outputs = dict(zip(tests, pool.map(output, tests), strict=True))
    passed = {name for name, text in outputs.items() if f"--- PASS: {name} " in text}
    print(f"{len(passed)} of {len(tests)} pass; their output is in {tmp_path}")
    unexpected = [name for name in tests.keys() - passed if name not in known or known[name] not in outputs[name]]
    assert tests and not unexpected, f"these fail: {sorted(unexpected)}"
    assert not passed & known.keys(), "these pass: remove them from known.txt"
