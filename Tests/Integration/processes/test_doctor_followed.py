"""Some test follows the advice of each finding. This file starts no process: it reads the rules and the other tests."""

import ast
import re

import pages
import pytest

CODE = r"[a-z]+(?:-[a-z]+)+"
GUIDE = (pages.ROOT / "docs/guides/doctor.md").read_text()


@pytest.fixture(scope="module")
def codes():
    """Those of all findings in the sources. Each finding has a command."""
    sources = {path: path.read_text() for path in (pages.ROOT / "Sources").rglob("*.swift")}
    rules = [text for path, text in sources.items() if "Diagnosis" in path.parts or "import Diagnosis" in text]
    one_or_two = rf'(?:[Ff]inding\(|\bcode:)\s*(?:\w+ \? "({CODE})" : )?"({CODE})"'
    return {code for text in rules for pair in re.findall(one_or_two, text) for code in pair if code}


def texts(value, test):
    """The strings in an expression, and in the last assignment or function before it that gives one of its names."""

    def gives(node, name):
        if isinstance(node, ast.Assign):
            return any(isinstance(target, ast.Name) and target.id == name for target in node.targets)
        return isinstance(node, ast.FunctionDef) and node.name == name

    parts = [value]
    for name in {node.id for node in ast.walk(value) if isinstance(node, ast.Name)}:
        earlier = [node for node in ast.walk(test) if gives(node, name) and node.lineno < value.lineno]
        parts += sorted(earlier, key=lambda node: node.lineno)[-1:]
    return {node.value for part in parts for node in ast.walk(part) if isinstance(node, ast.Constant)}


def followed(source):
    """The strings that lead to the findings whose commands this file runs. Their codes are among them."""
    found = set()
    for test in ast.parse(source).body:
        for call in ast.walk(test):
            if isinstance(call, ast.Call) and ast.unparse(call.func) in ("advice.follow", "advice.keep_running"):
                found |= texts(call.args[2], test)
    return found


def test_the_guide_lists_each_finding(codes):
    cells = re.findall(r"(?m)^\| (.*?) \| (?:warning|critical) \|", GUIDE)
    assert set(re.findall(CODE, " ".join(cells))) == codes != set()


def test_a_test_follows_each_finding(codes):
    files = (pages.ROOT / "Tests/Integration").glob("*/test_*.py")
    left = codes.difference(*(followed(file.read_text()) for file in files))
    assert not left, 'cause these faults, and call advice.follow(cluster, node, doctor.finds(node, "CODE"))'


def test_a_finding_that_is_only_found_does_not_count():
    source = """def test():
        finding = doctor.finds(node, "only-found")
        finding = doctor.finds(node, "also-followed")
        advice.follow(cluster, node, finding)
        finding = doctor.finds(node, "found-later")
    """
    assert followed(source) == {"also-followed"}
