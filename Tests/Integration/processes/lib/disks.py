"""Disks that can become full. A test file that uses them needs a `# root:` line."""

import contextlib
import pathlib
import subprocess


def mount_small_disk(folder: pathlib.Path, size: str) -> None:
    """Only the test's own processes see the disk, and it ends with them. `size` is like `96M`."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "tmpfs", folder], check=True)


def fill(folder: pathlib.Path) -> pathlib.Path:
    """Uses up all free space. Returns the file that has it."""
    path = folder / "filler"
    with path.open("ab", buffering=0) as filler:
        for size in (65_536, 512, 1):
            with contextlib.suppress(OSError):
                while filler.write(bytes(size)) == size:
                    pass
    return path
