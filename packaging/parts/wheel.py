"""The Python wheel. pip installs the program from it into the environment."""

import base64
import datetime
import hashlib
import io
import pathlib
import stat
import zipfile

from .binary import Binary
from .source import ROOT, Source, monitoring


def tag(binary: Binary) -> str:
    return f"py3-none-manylinux_{binary.needs.glibc.replace('.', '_')}_{binary.needs.machine}"


def metadata(source: Source) -> bytes:
    head = f"""\
Metadata-Version: 2.1
Name: serai
Version: {source.version}
Summary: Service catalog, health checks, keys and service mesh, with Consul's API
License: Apache-2.0
License-File: LICENSE
Description-Content-Type: text/markdown

"""
    return head.encode() + (ROOT / "README.md").read_bytes()


def build(binary: Binary, source: Source, out: pathlib.Path) -> pathlib.Path:
    name = f"serai-{source.version}"
    about = f"{name}.dist-info"
    tags = f"Wheel-Version: 1.0\nGenerator: serai\nRoot-Is-Purelib: false\nTag: {tag(binary)}\n"
    files = {
        f"{name}.data/scripts/serai": (binary.data, 0o755),
        **{f"{name}.data/data/share/serai/monitoring/{file}": (data, 0o644) for file, data in monitoring().items()},
        f"{about}/LICENSE": (binary.licences, 0o644),
        f"{about}/METADATA": (metadata(source), 0o644),
        f"{about}/WHEEL": (tags.encode(), 0o644),
    }
    record = "".join(
        f"{path},sha256={base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b'=').decode()},{len(data)}\n"
        for path, (data, _) in files.items()
    )
    files[f"{about}/RECORD"] = (f"{record}{about}/RECORD,,\n".encode(), 0o644)
    # A zip file can't contain times before 1980.
    when = datetime.datetime.fromtimestamp(max(source.time, 315_532_800), datetime.UTC).timetuple()[:6]
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for path, (data, mode) in files.items():
            member = zipfile.ZipInfo(path, when)
            member.create_system = 3  # Unix, so that the mode counts
            member.external_attr = (stat.S_IFREG | mode) << 16
            archive.writestr(member, data, zipfile.ZIP_DEFLATED, 6)
    wheel = out / f"{name}-{tag(binary)}.whl"
    wheel.write_bytes(buffer.getvalue())
    return wheel
