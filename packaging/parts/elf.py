"""Reads from an ELF file which libraries it needs, and which version of glibc."""

import dataclasses
import re
import struct

MACHINES = {62: "x86_64", 183: "aarch64"}
DYNAMIC, STRINGS, VERSIONS_NEEDED = 6, 3, 0x6FFFFFFE
NEEDED = 1


@dataclasses.dataclass(frozen=True)
class Needs:
    machine: str
    interpreter: str
    libraries: list[str]
    # For example 2.34.
    glibc: str


def headers(data: bytes) -> list[tuple[int, ...]]:
    """For each section: name, type, flags, address, offset, size, link, info."""
    start = struct.unpack_from("<Q", data, 40)[0]
    size, count = struct.unpack_from("<HH", data, 58)
    return [struct.unpack_from("<IIQQQQII", data, start + index * size) for index in range(count)]


def section(data: bytes, wanted: str) -> bytes | None:
    sections = headers(data)
    names = sections[struct.unpack_from("<H", data, 62)[0]][4]
    for name, _, _, _, offset, size, _, _ in sections:
        if data.startswith(f"{wanted}\0".encode(), names + name):
            return data[offset : offset + size]
    return None


def imports(data: bytes) -> tuple[list[str], list[str]]:
    """The libraries that a program or library needs, and the versions of symbols, such as GLIBC_2.28."""
    sections = headers(data)

    def name(table: int, offset: int) -> str:
        begin = sections[table][4] + offset
        return data[begin : data.index(0, begin)].decode()

    libraries: list[str] = []
    versions: list[str] = []
    for _, kind, _, _, offset, length, link, entries in sections:
        if kind == DYNAMIC:
            pairs = struct.iter_unpack("<QQ", data[offset : offset + length])
            libraries += [name(link, value) for tag, value in pairs if tag == NEEDED]
        elif kind == VERSIONS_NEEDED:
            # `entries` libraries, each with a list of the versions that the program needs.
            library = offset
            for _ in range(entries):
                _, wanted, _, first, following = struct.unpack_from("<HHIII", data, library)
                place = library + first
                for _ in range(wanted):
                    _, _, _, text, step = struct.unpack_from("<IHHII", data, place)
                    versions.append(name(link, text))
                    place += step
                library += following
    return libraries, versions


def read(data: bytes) -> Needs:
    """Raises ValueError if this is not a 64-bit little-endian program for a known machine."""
    if data[:6] != b"\x7fELF\x02\x01":
        raise ValueError("this is no 64-bit ELF file")
    machine = struct.unpack_from("<H", data, 18)[0]
    if machine not in MACHINES:
        raise ValueError(f"its machine, {machine}, is none of {', '.join(MACHINES.values())}")
    libraries, versions = imports(data)
    glibc = [match[1] for version in versions if (match := re.fullmatch(r"GLIBC_([\d.]+)", version))]
    if not glibc:
        raise ValueError("it does not use glibc")
    newest = max(glibc, key=lambda version: [int(part) for part in version.split(".")])
    interpreter = re.search(rb"/lib[\w/]*/ld-linux[\w.-]+", data)
    if not interpreter:
        raise ValueError("it names no interpreter")
    return Needs(MACHINES[machine], interpreter[0].decode(), libraries, ".".join(newest.split(".")[:2]))
