# takes: 10 s
"""cluster/local starts, shows, kills and deletes nodes, refuses addresses in use, and leaves nothing behind."""

import re

import pytest
from harness import ROOT, SERAI, run

LOCAL = ROOT / "cluster/local"


@pytest.fixture
def home(folder, monkeypatch):
    """The folder of the cluster. The script runs far from the project."""
    monkeypatch.chdir("/")
    yield folder / "cluster"
    run(LOCAL, "down", "--dir", folder / "cluster", check=False)


def test_the_life_of_a_local_cluster(folder, home):
    def local(*words, **options):
        return run(LOCAL, *words, "--dir", home, **options)

    # On a busy machine, a new process needs a while until its command line is that of a node.
    slow = folder / "slow"
    slow.write_text(f"""#!/usr/bin/env bash\nWORDS="$*" exec bash -c 'sleep 1; exec "{SERAI}" $WORDS'\n""")
    slow.chmod(0o755)
    table = local("up", "--servers", 3, "--agents", 1, env={"SERAI": str(slow)}).stdout
    assert re.search(r"(?m)^agent-1 .*127\.0\.0\.11:", table)
    assert table.count(" leader ") == 1
    for name in ("server-1", "server-2", "server-3", "agent-1"):
        assert {"config.json", "data", "pid", "log"} <= {path.name for path in (home / name).iterdir()}

    refused = run(LOCAL, "up", "--servers", 1, "--dir", folder / "second", check=False)
    assert refused.returncode
    assert f"is taken by process {(home / 'server-1/pid').read_text().strip()}" in refused.stderr
    assert not (folder / "second").exists()

    local("kill", "server-2")
    assert re.search(r"(?m)^server-2 .*down", local("status").stdout)
    local("start", "server-2")
    assert re.search(r"(?m)^server-2 .*\d$", local("status").stdout)
    local("kill", "agent-1", "TERM")
    (home / "agent-1/data/mark").touch()
    local("wipe", "agent-1")
    assert not (home / "agent-1/data/mark").exists()
    assert local("kill", "server-9", check=False).returncode

    local("down")
    assert not home.exists()
    assert local("status", check=False).returncode
