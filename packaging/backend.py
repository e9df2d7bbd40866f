"""pip calls these functions to make a wheel from a checkout (PEP 517).

The program is built with Swift, unless SERAI_BINARY names one that `packaging/build` has made.
"""

import os
import pathlib
import sys

if sys.hexversion < 0x030B0000:
    sys.exit("serai: a build from source needs Python 3.11 or newer. A wheel also works with an older one")

from parts import binary, source, wheel


class UnsupportedOperation(Exception):
    """PEP 517 defines this name."""


def get_requires_for_build_wheel(config_settings: object = None) -> list[str]:
    return []


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None) -> str:
    out = pathlib.Path(wheel_directory)
    try:
        if given := os.environ.get("SERAI_BINARY"):
            program = binary.Binary(pathlib.Path(given))
        else:
            # Report missing libraries before the build, which takes half an hour the first time.
            binary.archives()
            binary.run(source.ROOT / ".ci/swift", "build", "-c", "release", "--product", "serai")
            made = source.ROOT / ".build/dist"
            made.mkdir(parents=True, exist_ok=True)
            program = binary.link(source.ROOT / ".build/release", made)
        return wheel.build(program, source.read_source(), out).name
    except source.Failure as failure:
        print(f"serai: {failure}", file=sys.stderr)
        raise SystemExit(1) from None


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("Serai's source is its git repository")
