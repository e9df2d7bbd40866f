"""The Debian package, made with dpkg-deb."""

import hashlib
import os
import pathlib
import subprocess
import tempfile

from . import tree
from .binary import Binary
from .source import ROOT, Source, monitoring
from .tree import Entry

FILES = ROOT / "packaging/files"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}

DESCRIPTION = """\
Description: service catalog, health checks, keys and service mesh
 Serai keeps track of which services run where, whether they are healthy and
 what they should know, replicated over three or five servers. Its HTTP API,
 DNS names, configuration and command line are those of Consul.
 .
 A server and the agent of every other machine are the same program. Nothing
 is started before /etc/serai.d says which of them this machine is.
"""


def monitoring_entries() -> list[Entry]:
    """Not below /usr/share/doc, which small systems leave out."""
    return [Entry(f"usr/share/serai/monitoring/{name}", data) for name, data in monitoring().items()]


def entries(binary: Binary, source: Source) -> list[Entry]:
    documents = "usr/share/doc/serai"
    found = [
        Entry("usr/bin/serai", binary.data, 0o755),
        # Debian's folder for CNI plugins. Nomad runs this one for transparent proxies.
        Entry("usr/lib/cni/consul-cni", target="../../bin/serai"),
        Entry("lib/systemd/system/serai.service", (FILES / "serai.service").read_bytes()),
        Entry("etc/serai.d/00-defaults.hcl", (FILES / "00-defaults.hcl").read_bytes()),
        Entry("etc/serai.d/serai.hcl", (FILES / "serai.hcl").read_bytes()),
        Entry("etc/needrestart/conf.d/serai.conf", (FILES / "needrestart.conf").read_bytes()),
        Entry(f"{documents}/copyright", binary.licences),
        Entry(f"{documents}/changelog.gz", tree.compressed((ROOT / "CHANGELOG.md").read_bytes())),
        *monitoring_entries(),
    ]
    for page in binary.manual(source):
        found.append(Entry(f"usr/share/man/man1/{page.path}.gz", tree.compressed(page.data)))
    for shell, path in {
        "bash": "usr/share/bash-completion/completions/serai",
        "zsh": "usr/share/zsh/vendor-completions/_serai",
        "fish": "usr/share/fish/vendor_completions.d/serai.fish",
    }.items():
        found.append(Entry(path, binary.completions(shell)))
    return found


def control(binary: Binary, source: Source, size: int) -> str:
    return f"""\
Package: serai
Version: {source.version}
Architecture: {ARCHITECTURES[binary.needs.machine]}
Maintainer: Serai <serai@localhost>
Installed-Size: {(size + 1023) // 1024}
Depends: libc6 (>= {binary.needs.glibc}), libgcc-s1 | libgcc1, adduser
Recommends: ca-certificates
Suggests: nftables
Section: admin
Priority: optional
{DESCRIPTION}"""


def build(binary: Binary, source: Source, out: pathlib.Path) -> pathlib.Path:
    files = tree.with_folders(entries(binary, source))
    package = out / f"serai_{source.version}_{ARCHITECTURES[binary.needs.machine]}.deb"
    size = sum(len(entry.data) for entry in files)
    sums = "".join(f"{hashlib.md5(e.data).hexdigest()}  {e.path}\n" for e in files if not e.is_folder and not e.target)
    conffiles = "".join(f"/{entry.path}\n" for entry in files if entry.path.startswith("etc/") and not entry.is_folder)
    about = [
        Entry("DEBIAN/control", control(binary, source, size).encode()),
        Entry("DEBIAN/md5sums", sums.encode()),
        Entry("DEBIAN/conffiles", conffiles.encode()),
    ]
    for script in ("postinst", "prerm", "postrm"):
        about.append(Entry(f"DEBIAN/{script}", (FILES / "debian" / script).read_bytes(), 0o755))
    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder) / "serai"
        root.mkdir()
        root.chmod(0o755)
        tree.write([*files, *about], root, source.time)
        # Debian 11 can't read zstd. xz would be smaller, but take a minute.
        compression = ["-Zgzip", "-z6"]
        command = ["dpkg-deb", "--root-owner-group", *compression, "--build", str(root), str(package)]
        environment = os.environ | {"SOURCE_DATE_EPOCH": str(source.time)}
        subprocess.run(command, check=True, env=environment, stdout=subprocess.DEVNULL)
    return package
