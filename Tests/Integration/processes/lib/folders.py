"""Reads the folders of running nodes."""

import contextlib
import dataclasses
import pathlib
from collections.abc import Iterator


@dataclasses.dataclass(frozen=True)
class File:
    path: pathlib.Path
    #: True if only its owner has rights.
    is_private: bool
    content: bytes = dataclasses.field(repr=False)


def files_in(folder: pathlib.Path) -> Iterator[File]:
    """Leaves out the files that are gone when their turn comes: a node writes temporary ones and renames them."""
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            if path.is_file():
                yield File(path, not path.stat().st_mode & 0o077, path.read_bytes())
