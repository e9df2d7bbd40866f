"""Reads the code of a page of the manual, so that a test can run it. `terminal.Terminal` runs commands.

A block's language says what it is: `sh` has commands, and `console` has lines that begin with `$ ` and their output.
A test takes such a block with `PAGE.block("phrase")`. test_guide_blocks.py looks for these calls.
"""

import dataclasses
import pathlib
import re
import textwrap
from collections.abc import Mapping

ROOT = pathlib.Path(__file__).resolve().parents[4]
BLOCK = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


@dataclasses.dataclass(frozen=True)
class Example:
    """Commands, and what they print."""

    command: str
    output: str


@dataclasses.dataclass(frozen=True)
class Block:
    language: str
    code: str

    def replacing(self, values: Mapping[str, object]) -> "Block":
        """With the test's own addresses, paths and names. The block must contain each text that is replaced."""
        code = self.code
        for shown, own in values.items():
            if shown not in code:
                raise LookupError(f"this block does not contain {shown!r}; change the page or its test:\n{self.code}")
            code = code.replace(shown, str(own))
        return Block(self.language, code)

    @property
    def lines(self) -> list[str]:
        return self.code.splitlines()

    @property
    def file(self) -> str:
        """The name in the first line, if that is a comment like `# web.hcl`."""
        name = re.match(r"# (\S+\.hcl)\n", self.code)
        return name[1] if name else ""

    @property
    def steps(self) -> list[Example]:
        """Each line that begins with `$ `, with the lines below it."""
        parts = [part.partition("\n") for part in re.split(r"(?m)^\$ ", self.code)[1:]]
        return [Example(command, output.strip("\n")) for command, _, output in parts]


class Text:
    """A page, or a section of one."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.blocks = [Block(language, textwrap.dedent(code)) for _, language, code in BLOCK.findall(text)]

    @property
    def sections(self) -> dict[str, "Text"]:
        """By their headings."""
        return {title: Text(text) for title, _, text in (part.partition("\n") for part in self.text.split("\n## ")[1:])}

    def __getitem__(self, title: str) -> "Text":
        return self.sections[title]

    def codes(self, language: str) -> list[str]:
        return [block.code for block in self.blocks if block.language == language]

    @property
    def entries(self) -> list[str]:
        """The `hcl` blocks that are config entries."""
        return [code for code in self.codes("hcl") if code.startswith("Kind ")]

    def block(self, phrase: str) -> Block:
        """The only block that contains the phrase."""
        found = [block for block in self.blocks if phrase in block.code]
        if len(found) != 1:
            raise LookupError(f"{len(found)} blocks of the page contain {phrase!r}; change the page or its test")
        return found[0]

    @property
    def spans(self) -> list[str]:
        """The code within sentences and tables."""
        return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", BLOCK.sub("", self.text))]

    def span(self, beginning: str) -> str:
        """The first of `spans` that begins so."""
        for span in self.spans:
            if span.startswith(beginning):
                return span
        raise LookupError(f"the page has no code that begins with {beginning!r}; change the page or its test")

    @property
    def files(self) -> dict[str, str]:
        return {block.file: block.code for block in self.blocks if block.file}

    @property
    def commands(self) -> list[str]:
        return self.codes("sh")

    @property
    def examples(self) -> list[Example]:
        """One for each `console` block, with all its commands."""
        blocks = [block.steps for block in self.blocks if block.language == "console"]
        return [
            Example("\n".join(one.command for one in steps), "\n".join(one.output for one in steps if one.output))
            for steps in blocks
        ]

    @property
    def others(self) -> list[str]:
        """The blocks that are no files, commands or examples."""
        return [block.code for block in self.blocks if block.language not in ("sh", "console") and not block.file]


def read(name: str) -> Text:
    """`name` is like `docs/guides/access.md`."""
    return Text((ROOT / name).read_text())
