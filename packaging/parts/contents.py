"""The versions and licences of all that is linked into the program."""

import dataclasses
import json
import pathlib
import re
import shlex
import shutil
import subprocess

from .source import ROOT, Failure

GCC = "GPL-3.0-or-later WITH GCC-exception-3.1"
SWIFT = "Apache-2.0 WITH Swift-exception"
BSD = "BSD-3-Clause"
# The static libraries that don't belong to Swift: name, licence, and the Debian package to install.
ARCHIVES = {
    "libsqlite3.a": ("SQLite", "blessing", "libsqlite3-dev"),
    "libcrypto.a": ("OpenSSL", "Apache-2.0", "libssl-dev"),
    "libz.a": ("zlib", "Zlib", "zlib1g-dev"),
    "libjemalloc_pic.a": ("jemalloc", "BSD-2-Clause", "libjemalloc-dev"),
    "libstdc++.a": ("libstdc++", GCC, "g++"),
    "libgcc.a": ("libgcc", GCC, "gcc"),
}
# Words that identify the licence of a Swift package. The first match counts.
WORDS = {"Runtime Library Exception": SWIFT, "Apache License": "Apache-2.0", "free of charge": "MIT"}
UNKNOWN = "unknown"
RULE = f"\n{'=' * 80}\n"


@dataclasses.dataclass(frozen=True)
class Component:
    name: str
    version: str
    # An SPDX expression.
    licence: str
    text: str


def notices(folder: pathlib.Path) -> str:
    names = re.compile(r"(licen[cs]e|notice|copying|copyright)\b", re.IGNORECASE)
    files = [file for file in sorted(folder.glob("*")) if file.is_file() and names.match(file.name)]
    return "\n".join(file.read_text("utf-8", "replace") for file in files)


def identified(name: str, version: str, text: str) -> Component:
    licence = next((licence for words, licence in WORDS.items() if words in text), UNKNOWN)
    return Component(name, version or UNKNOWN, licence, text)


def head(source: pathlib.Path) -> str:
    """The first comments of a file. Some libraries have their licence only there."""
    return source.read_text("utf-8").partition("#if")[0]


def vendored(sources: pathlib.Path, version: str) -> list[Component]:
    """The code of other authors in a Swift package of this version."""
    found = []
    if (folder := sources / "CNIOBoringSSL").exists():
        commit = "".join(re.findall(r"\b[0-9a-f]{40}\b", (folder / "hash.txt").read_text()))
        found.append(identified("BoringSSL", commit[:12], head(folder / "include/CNIOBoringSSL_ssl.h")))
    if (folder := sources / "CNIOLLHTTP").exists():
        numbers = re.findall(r"#define LLHTTP_VERSION_\w+ (\d+)", (folder / "include/c_nio_llhttp.h").read_text())
        found.append(identified("llhttp", ".".join(numbers), notices(folder)))
    if (folder := sources / "SwiftProtobuf").exists():
        found.append(Component("protobuf-types", version, BSD, head(folder / "any.pb.swift")))
    return found


def swift_packages(objects: pathlib.Path) -> list[Component]:
    """The packages with a module in this list of objects. The others serve only tests and tools."""
    built, scratch = objects.resolve().parents[1], objects.resolve().parents[3]
    paths = [pathlib.Path(path).resolve().relative_to(built) for path in shlex.split(objects.read_text())]
    modules = {path.parts[0].removesuffix(".build") for path in paths}
    # Only Swift modules have a list of sources.
    sources = "".join(file.read_text() for name in modules for file in built.glob(f"{name}.build/sources"))
    found = []
    for package in json.loads((scratch / "workspace-state.json").read_text())["object"]["dependencies"]:
        folder = scratch / "checkouts" / package["subpath"]
        if f"/checkouts/{folder.name}/" in sources or any((folder / "Sources" / name).exists() for name in modules):
            state = package["state"].get("checkoutState", {})
            found.append(identified(folder.name, state.get("version") or state.get("revision"), notices(folder)))
            found += vendored(folder / "Sources", found[-1].version)
    return found


def dpkg(*words: str) -> str:
    """Empty on other systems, and for a file of no package."""
    if not shutil.which("dpkg-query"):
        return ""
    return subprocess.run(["dpkg-query", *words], capture_output=True, text=True, check=False).stdout


def library(archive: pathlib.Path) -> Component:
    name, licence, _ = ARCHIVES[archive.name]
    package = dpkg("--search", str(archive.resolve())).partition(": ")[0]
    if not package:
        return Component(name, UNKNOWN, licence, "")
    text = notices(pathlib.Path("/usr/share/doc", package.partition(":")[0]))
    return Component(name, dpkg("--show", "--showformat=${Version}", package), licence, text)


def describe(objects: pathlib.Path, archives: list[pathlib.Path], swift: str, toolchain: pathlib.Path) -> str:
    """A table of the components, then the text of each licence. RULE separates these parts."""
    try:
        parts = [*swift_packages(objects), *map(library, archives)]
        parts.append(Component("Foundation-uuid", swift, BSD, head(toolchain / "lib/swift/_FoundationCShims/uuid.h")))
    except (OSError, ValueError, KeyError) as error:
        raise Failure(f"the libraries of the build can't be listed ({error}): run `make build`") from error
    parts.append(Component("Swift", swift, SWIFT, notices(toolchain / "share/swift")))
    parts.sort(key=lambda part: part.name.lower())
    table = "".join(f"{part.name:<23} {part.version:<23} {part.licence}\n" for part in parts)
    owners = {notices(ROOT): ["Serai"]}
    for part in parts:
        owners.setdefault(part.text, []).append(part.name)
    texts = [f"{', '.join(names)}:\n\n{text}" for text, names in owners.items() if text]
    return RULE.join([f"Serai has the licence Apache-2.0. These libraries are linked into it:\n\n{table}", *texts])


def expression(description: bytes) -> str:
    """All licences in the result of `describe`, as one SPDX expression."""
    rows = description.decode().partition(RULE)[0].splitlines()[2:]
    return " AND ".join(sorted({"Apache-2.0", *(row.split(maxsplit=2)[2] for row in rows)}))
