"""The container image, made without a daemon. It contains the program, and Debian's glibc, nft and CA certificates.

The archive is an OCI layout, with the list beside it that older versions of `docker load` ask for.
"""

import datetime
import hashlib
import json
import pathlib
import subprocess
import tempfile
from typing import Any

from . import elf, tree
from .binary import Binary
from .deb import ARCHITECTURES, FILES, monitoring_entries
from .source import ROOT, Failure, Source
from .tree import Entry

# The user that owns the data. A volume stores only the number.
USER = 8300
DATA = "var/lib/serai"
PORTS = ["8300/tcp", "8500/tcp", "8501/tcp", "8502/tcp", "8503/tcp", "8600/tcp", "8600/udp"]
PACKAGES = ["base-files", "ca-certificates", "libc6", "libgcc-s1"]
# Transparent proxies need nft.
PACKAGES += ["nftables", "netbase", "libnftables1", "libnftnl11", "libmnl0", "libxtables12", "libjansson4", "libgmp10"]
PACKAGES += ["libedit2", "libtinfo6", "libbsd0", "libmd0"]


def unpacked(packages: list[str]) -> dict[str, pathlib.Path]:
    """Downloads Debian packages once. Files on this machine are not used: somebody may have changed them."""
    apt = ["apt-get", "--quiet=2", "-o", "APT::Sandbox::User=root", "download"]
    cache = ROOT / ".build/image"
    cache.mkdir(parents=True, exist_ok=True)
    try:
        with tempfile.TemporaryDirectory(dir=cache) as work:
            # Each line is: 'ADDRESS' PACKAGE_VERSION_ARCHITECTURE.deb SIZE HASH
            offers = subprocess.check_output([*apt, "--print-uris", *packages], text=True, cwd=work)
            files = sorted(line.split()[1] for line in offers.splitlines())
            roots = {file.partition("_")[0]: cache / file.removesuffix(".deb") for file in files}
            if missing := [package for package in packages if not roots[package].exists()]:
                subprocess.run([*apt, *missing], check=True, cwd=work)
            for name in missing:
                subprocess.run(["dpkg-deb", "--raw-extract", f"{roots[name].name}.deb", name], check=True, cwd=work)
                pathlib.Path(work, name).rename(roots[name])
    except (OSError, LookupError, subprocess.CalledProcessError) as error:
        raise Failure(f"apt can't fetch the packages of the image ({error}); try `apt-get update`") from error
    return roots


def libraries(wanted: list[str], roots: list[pathlib.Path]) -> dict[str, bytes]:
    """These shared libraries, and all that they need, by their paths."""
    offered = {path.name: (root, path) for root in roots for path in sorted(root.glob("**/*-linux-gnu/*.so.*"))}
    found: dict[str, bytes] = {}
    waiting = list(wanted)
    while waiting:
        name = waiting.pop()
        if name not in offered:
            raise Failure(f"the image needs {name}: add its Debian package to PACKAGES in {__file__}")
        root, path = offered[name]
        if (place := str(path.relative_to(root))) not in found:
            found[place] = path.read_bytes()
            waiting += elf.imports(found[place])[0]
    return found


def about(package: str, root: pathlib.Path) -> list[Entry]:
    """The licence of a package, and its version where scanners of images look for it."""
    documents = root / "usr/share/doc" / package
    if documents.is_symlink():
        # Packages from the same source share one file with their licence.
        other = documents.readlink().name
        documents = unpacked([other])[other] / "usr/share/doc" / other
    return [
        Entry(f"usr/share/doc/{package}/copyright", (documents / "copyright").read_bytes()),
        Entry(f"var/lib/dpkg/status.d/{package}", (root / "DEBIAN/control").read_bytes()),
    ]


def base(binary: Binary) -> list[Entry]:
    """The files that the program needs from the system."""
    roots = unpacked(PACKAGES)
    nft = (roots["nftables"] / "usr/sbin/nft").read_bytes()
    loader = pathlib.PurePath(binary.needs.interpreter).name
    shared = libraries([loader, *binary.needs.libraries, *elf.imports(nft)[0]], list(roots.values()))
    found = [Entry(path, data, 0o755) for path, data in {"usr/bin/nft": nft, **shared}.items()]
    found += [Entry(binary.needs.interpreter[1:], target=f"/{path}") for path in shared if path.endswith(loader)]
    # nft looks up words such as `tcp` there.
    found.append(Entry("etc/protocols", (roots["netbase"] / "etc/protocols").read_bytes()))
    # The packages' own files refer to these texts.
    for path in (roots["base-files"] / "usr/share/common-licenses").iterdir():
        found.append(Entry(f"usr/share/common-licenses/{path.name}", path.read_bytes()))
    found.append(Entry("etc/os-release", (roots["base-files"] / "usr/lib/os-release").read_bytes()))
    for package, root in roots.items():
        found += about(package, root)
    authorities = sorted(roots["ca-certificates"].rglob("*.crt"))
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
        Entry("usr/share/doc/serai/copyright", binary.licences),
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
    name = f"serai:{source.tag}"
    # containerd takes only full names. Docker and the kubelet mean this one by `serai`.
    # A second entry in the index would break `skopeo copy oci-archive:FILE`.
    manifest["annotations"] = {
        "org.opencontainers.image.ref.name": name,
        "io.containerd.image.name": f"docker.io/library/{name}",
    }
    layout.entries.append(Entry("index.json", text({"schemaVersion": 2, "manifests": [manifest]})))
    paths = ["blobs/" + blob["digest"].replace(":", "/") for blob in (config, *described)]
    older = [{"Config": paths[0], "RepoTags": [name], "Layers": paths[1:]}]
    layout.entries.append(Entry("manifest.json", text(older)))
    archive = out / f"serai-{source.version}-oci-{ARCHITECTURES[binary.needs.machine]}.tar"
    archive.write_bytes(tree.tar(layout.entries, source.time))
    return archive
