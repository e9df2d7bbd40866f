"""Reads the code blocks of a page of the manual, so that a test can run them."""

import dataclasses
import pathlib
import re
import textwrap

BLOCK = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


@dataclasses.dataclass(frozen=True)
class Example:
    """A `console` block: the lines that begin with `$ `, and what they print."""

    command: str
    output: str


@dataclasses.dataclass
class Section:
    text: str
    #: The `hcl` blocks whose first line is a comment with a file name.
    files: dict[str, str] = dataclasses.field(default_factory=dict)
    #: The `sh` blocks, in order.
    commands: list[str] = dataclasses.field(default_factory=list)
    examples: list[Example] = dataclasses.field(default_factory=list)
    #: All other blocks.
    others: list[str] = dataclasses.field(default_factory=list)

    def add(self, language: str, code: str) -> None:
        lines = code.splitlines()
        if language == "sh":
            self.commands.append(code)
        elif language == "console":
            command = "\n".join(line.removeprefix("$ ") for line in lines if line.startswith("$ "))
            self.examples.append(Example(command, "\n".join(line for line in lines if not line.startswith("$ "))))
        elif name := re.fullmatch(r"# (\S+\.hcl)", lines[0]):
            self.files[name[1]] = code
        else:
            self.others.append(code)


def read(path: pathlib.Path) -> dict[str, Section]:
    """The sections by their headings."""
    sections = {}
    for part in path.read_text().split("\n## ")[1:]:
        title, _, text = part.partition("\n")
        sections[title] = Section(text)
        for _, language, code in BLOCK.findall(text):
            sections[title].add(language, textwrap.dedent(code))
    return sections
