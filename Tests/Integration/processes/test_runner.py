# takes: 15 s
"""The runner, in a small project of its own: second attempts, and which groups are due."""

import os
import shutil
import subprocess
import sys

import pytest
from harness import ROOT

PLAN = """
harness = []
once = ["test-writes"]
groups.core.files = ["test-first", "test-writes"]
groups.mesh = { files = ["test-mesh"], sources = ["Xds"] }
groups.rest = { files = ["test-rest"], sources = ["…"] }
"""


class Project:
    def __init__(self, folder):
        self.folder, self.tests = folder, folder / "Tests/Integration/processes"
        shutil.copytree(ROOT / "Tests/Integration/processes/runner", self.tests / "runner")
        shutil.copy(ROOT / "Tests/Integration/processes/run", self.tests)
        # This file has a network of its own already, and no downloads.
        self.write("Tests/Integration/processes/isolated", 'shift 2 2>/dev/null; exec "$@"')
        self.write("scripts/cache", f"echo {folder}")
        self.write("scripts/fetch-pypi", f"echo {sys.prefix}")
        (folder / "cluster/lib").mkdir(parents=True)
        (self.tests / "groups.toml").write_text(PLAN)
        for name in ("first", "writes", "mesh", "rest"):
            self.test(name, 0)
        for path in ("Package.swift", "Sources/Mesh/Xds/a.swift", "Sources/State/Raft/a.swift"):
            self.write(path, "")
        self.write(".build/release/serai", "")
        self.build()

    def write(self, path, text):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(f"#!/bin/bash\n{text}\n")
        (self.folder / path).chmod(0o755)

    def build(self):
        self.write(".build/built", "")

    def test(self, name, *statuses, says=""):
        """The test ends with these statuses in turn, and then with 0. It notes the seed of each attempt."""
        seeds = self.folder / f"{name}.seeds"
        seeds.write_text("")
        lines = [f"all=({' '.join(map(str, statuses))})", f"n=$(wc -l <{seeds})", f"echo $TEST_SEED >>{seeds}"]
        lines += [f"echo '{says}'", "exit ${all[n]:-0}"]
        self.write(f"Tests/Integration/processes/test-{name}", "\n".join(lines))

    def seeds(self, name):
        return (self.folder / f"{name}.seeds").read_text().split()

    def run(self, *words):
        plain = {"PATH": os.environ["PATH"]}
        return subprocess.run([self.tests / "run", *words], env=plain, capture_output=True, text=True, check=False)

    def due(self):
        return [line.split()[0] for line in self.run("--list").stdout.splitlines() if line.split()[1] == "due"]


@pytest.fixture
def project(folder):
    return Project(folder)


def test_a_second_attempt_has_the_same_seed_and_stays_in_sight(project):
    project.test("mesh", 1, says="E   it was late")
    done = project.run("--due")
    assert done.returncode == 0
    assert "The first: E   it was late" in done.stdout
    assert done.stdout.splitlines()[-1] == "UNSTEADY: test-mesh"
    assert len(project.seeds("mesh")) == 2 and len(set(project.seeds("mesh"))) == 1
    assert (project.folder / ".build/processes/test-mesh.log").exists()
    assert project.due() == ["mesh"]


@pytest.mark.parametrize(
    ("name", "status", "says", "option"),
    [
        ("first", 70, "", "core"),
        ("first", 120, "", "core"),
        ("first", 139, "", "core"),
        ("first", 1, "a.swift:1: Fatal error: no", "core"),
        ("writes", 1, "", "core"),
        ("first", 1, "", "--once"),
    ],
)
def test_harm_gets_no_second_attempt(project, name, status, says, option):
    project.test(name, status, says=says)
    assert project.run(option).returncode != 0
    assert len(project.seeds(name)) == 1


def test_three_failures_get_no_second_attempt(project):
    for name in ("first", "mesh", "rest"):
        project.test(name, 1)
    assert project.run("--all").returncode == 1
    assert len(project.seeds("first")) == 1


def test_a_group_is_due_until_it_passes_with_a_program_of_its_sources(project):
    assert project.due() == ["mesh", "rest"]
    assert project.run("--all").returncode == 0
    assert project.due() == []
    project.write("Sources/Base/New/a.swift", "")
    assert "rest stays due" in project.run("--due").stdout
    assert project.due() == ["rest"]
    project.build()
    project.run("--due")
    assert project.due() == []
    assert len(project.seeds("mesh")) == 1


def test_a_group_is_due_when_a_module_changes_that_it_imports_through_others(project):
    project.write("Sources/Mesh/Xds/a.swift", "import NIOCore\npublic import Server")
    project.write("Sources/Cluster/Server/a.swift", "@preconcurrency import struct Transport.Peer")
    project.write("Sources/Cluster/Transport/a.swift", "")
    for module, due in [("Cluster/Transport", ["mesh", "rest"]), ("State/Raft", ["rest"])]:
        project.build()
        assert project.run("--all").returncode == 0
        project.write(f"Sources/{module}/a.swift", "// changed")
        assert project.due() == due


def test_a_failure_undoes_a_pass(project):
    project.test("mesh", 0, 1, 1)
    project.run("--all")
    assert project.run("mesh").returncode == 1
    assert project.due() == ["mesh"]


def test_repeats_have_seeds_of_their_own(project):
    assert project.run("--repeat", "3", "test-first").returncode == 0
    assert len(set(project.seeds("first"))) == 3


def test_the_release_is_built_only_for_a_group_that_needs_it(project):
    project.write("chaos/previous", "exit 2")
    project.write("Tests/Integration/processes/test-mesh", "# needs: previous")
    assert project.run().returncode == 0
    assert "the released version can't be built" in project.run("mesh").stderr
    project.write("chaos/previous", "")
    assert project.run("mesh").returncode == 0
    project.write("Tests/Integration/processes/test-first", "# needs: previous")
    assert "move it out of the core" in project.run().stderr


def test_a_misspelt_key_is_refused(project):
    (project.tests / "groups.toml").write_text(PLAN.replace("sources", "source", 1))
    assert "the group mesh has no key source" in project.run("--due").stderr


def test_nothing_starts_if_a_program_or_a_group_is_missing(project):
    project.write("Tests/Integration/processes/test-writes", "# needs: judge")
    assert "test-writes needs the program" in project.run().stderr
    project.test("stray", 0)
    assert "test-stray would never run" in project.run().stderr
    assert project.seeds("first") == []
