"""The container image, made without a daemon. It contains the program, and glibc and the CA certificates from Debian.

The archive is an OCI layout, with the list beside it that older versions of `docker load` ask for.
"""

import datetime
import hashlib
import json
import pathlib
import subprocess
from typing import Any

from . import tree
from .binary import Binary
from .deb import ARCHITECTURES, FILES, LIBRARIES, monitoring_entries
from .source import ROOT, Failure, Source, licences
from .tree import Entry

# The user that owns the data. A volume stores only the number.
USER = 8300
DATA = "var/lib/serai"
PORTS = ["8300/tcp", "8500/tcp", "8501/tcp", "8502/tcp", "8503/tcp", "8600/tcp", "8600/udp"]


def unpacked(package: str) -> pathlib.Path:
    """Downloads a Debian package once. Files on this machine are not used: somebody may have changed them."""
    apt = ["apt-get", "--quiet=2", "-o", "APT::Sandbox::User=root", "download", package]
    cache = ROOT / ".build/debian"
    cache.mkdir(parents=True, exist_ok=True)
    try:
        # 'ADDRESS' FILE SIZE HASH
        offer = subprocess.run([*apt, "--print-uris"], check=True, stdout=subprocess.PIPE, text=True, cwd=cache).stdout
        file = cache / offer.split()[1]
        folder = file.with_suffix("")
        if not folder.exists():
            subprocess.run(apt, check=True, cwd=cache)
            subprocess.run(["dpkg-deb", "--extract", file, folder], check=True)
            file.unlink()
    except (OSError, IndexError, subprocess.CalledProcessError) as error:
        raise Failure(f"apt can't fetch {package} for the image, see above; try `apt-get update`") from error
    return folder


def base(binary: Binary) -> list[Entry]:
    """The files that the program needs from the system."""
    found = []
    wanted = {pathlib.PurePath(binary.needs.interpreter).name, *binary.needs.libraries}
    for package in sorted({LIBRARIES.get(name, "libc6") for name in wanted}):
        root = unpacked(package)
        for path in sorted(root.rglob("*.so.*")):
            if path.name in wanted and path.parent.name != "lib64":
                found.append(Entry(str(path.relative_to(root)), path.read_bytes(), 0o755))
                wanted.remove(path.name)
                if path.name in binary.needs.interpreter:
                    found.append(Entry(binary.needs.interpreter.lstrip("/"), target=f"/{path.relative_to(root)}"))
        documents = root / "usr/share/doc" / package
        if documents.is_symlink():
            # Packages from the same source share one file with their licence.
            other = documents.readlink().name
            documents = unpacked(other) / "usr/share/doc" / other
        found.append(Entry(f"usr/share/doc/{package}/copyright", (documents / "copyright").read_bytes()))
    if wanted:
        raise Failure(f"Debian's packages hold no {', '.join(sorted(wanted))} for the image")
    authorities = sorted(unpacked("ca-certificates").rglob("*.crt"))
    users = f"root:x:0:0:root:/:/sbin/nologin\nserai:x:{USER}:{USER}::/{DATA}:/sbin/nologin\n"
    return [
        *found,
        Entry("etc/ssl/certs/ca-certificates.crt", b"".join(path.read_bytes() for path in authorities)),
        Entry("etc/passwd", users.encode()),
        Entry("etc/group", f"root:x:0:\nserai:x:{USER}:\n".encode()),
        Entry("etc/nsswitch.conf", b"hosts: files dns\n"),
        tree.folder("tmp", 0o1777),
    ]


def own(binary: Binary) -> list[Entry]:
    return [
        Entry("usr/bin/serai", binary.data, 0o755),
        Entry("usr/bin/consul", target="serai"),
        Entry("usr/share/doc/serai/copyright", licences()),
        Entry("etc/serai.d/serai.hcl", (FILES / "serai.hcl").read_bytes()),
        *monitoring_entries(),
        tree.folder(DATA, 0o750, USER),
    ]


class Layout:
    """The files of the image: blobs, named by their hashes, and the index."""

    def __init__(self) -> None:
        self.entries = [Entry("oci-layout", b'{"imageLayoutVersion":"1.0.0"}')]

    def add(self, kind: str, data: bytes) -> dict[str, Any]:
        digest = hashlib.sha256(data).hexdigest()
        self.entries.append(Entry(f"blobs/sha256/{digest}", data))
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(data)}


def text(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), sort_keys=True).encode()


def build(binary: Binary, source: Source, out: pathlib.Path) -> pathlib.Path:
    layout = Layout()
    layers = [tree.tar(entries, source.time) for entries in (base(binary), own(binary))]
    created = datetime.datetime.fromtimestamp(source.time, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    labels = {"title": "serai", "version": source.version, "licenses": "Apache-2.0"}
    configuration = {
        "architecture": ARCHITECTURES[binary.needs.machine],
        "os": "linux",
        "created": created,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}" for layer in layers]},
        "config": {
            "User": f"{USER}:{USER}",
            "Env": ["PATH=/usr/bin"],
            # Arguments after the image's name are flags of the agent. Use `exec` for other commands.
            "Entrypoint": ["/usr/bin/serai", "agent", "-config-dir", "/etc/serai.d"],
            "WorkingDir": f"/{DATA}",
            "ExposedPorts": {port: {} for port in PORTS},
            "Volumes": {f"/{DATA}": {}},
            "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()},
        },
    }
    described = [layout.add("layer.v1.tar+gzip", tree.compressed(layer)) for layer in layers]
    config = layout.add("config.v1+json", text(configuration))
    manifest = layout.add("manifest.v1+json", text({"schemaVersion": 2, "config": config, "layers": described}))
    name = f"serai:{source.version.replace('+', '-')}"
    manifest["annotations"] = {"org.opencontainers.image.ref.name": name}
    layout.entries.append(Entry("index.json", text({"schemaVersion": 2, "manifests": [manifest]})))
    paths = ["blobs/" + blob["digest"].replace(":", "/") for blob in (config, *described)]
    older = [{"Config": paths[0], "RepoTags": [name], "Layers": paths[1:]}]
    layout.entries.append(Entry("manifest.json", text(older)))
    archive = out / f"serai-{source.version}-oci-{ARCHITECTURES[binary.needs.machine]}.tar"
    archive.write_bytes(tree.tar(layout.entries, source.time))
    return archive
