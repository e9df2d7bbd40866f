# takes: 5 s
"""The search of test_mesh_model.py forgets no field, and its model hides no difference from Consul."""

import pathlib
import re

from harness import ROOT
from meshmodel import fields
from meshmodel.generator import Generator


def test_each_field_is_generated_or_excused():
    generated = {
        f"{path}.{name}"
        for seed in range(300)
        for (kind, _), entry in Generator(seed).entries().items()
        for path, block in fields.blocks(entry, kind)
        for name, value in block.items()
        if value and value != "0s"
    }
    excused = {pattern: fields.named_by(pattern) for text in fields.EXCUSED.values() for pattern in text.split()}
    forgotten = sorted(set(fields.types()).difference(generated, *excused.values()))
    assert not forgotten, f"add these to meshmodel/generator.py and the model, or to EXCUSED: {forgotten}"
    outdated = [pattern for pattern, names in excused.items() if not names or names & generated]
    assert not outdated, f"these patterns of EXCUSED name no field, or a generated one: {outdated}"


def test_each_intended_difference_has_a_row():
    source = "".join(file.read_text() for file in pathlib.Path(fields.__file__).parent.glob("*.py"))
    page = (ROOT / "docs/reference/compatibility.md").read_text()
    marked = set(re.findall(r"# Differs: (.*)", source))
    assert marked
    assert not {name for name in marked if f"\n| {name}" not in page}, "add their rows to compatibility.md"
