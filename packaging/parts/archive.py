"""The archive for systems without a package. It can be unpacked into any folder, or into /usr/local."""

import dataclasses
import pathlib

from . import tree
from .binary import Binary
from .source import ROOT, Source, monitoring
from .tree import Entry

README = """\
Serai {version} for Linux on {machine} with glibc {glibc} or newer.

Install the program and start a cluster of one server for tests:

    sudo install bin/serai /usr/local/bin/
    serai agent -server -bootstrap-expect 1 -data-dir data

cni/          the plugin consul-cni for Nomad's transparent proxies: a link to bin/serai
man/          the manual: man man/serai.1
completions/  completion scripts for bash, zsh and fish
monitoring/   alerts and a configuration for Prometheus, and dashboards for Grafana
systemd/      the unit and configuration of the Debian package
LICENSE       the licence of Serai, and the versions and licences of all libraries in the program

To run Serai as a systemd service, as user serai and with the configuration in /etc/serai.d:

    sudo useradd --system --user-group --home-dir /var/lib/serai serai
    sudo install -d -g serai -m 750 /etc/serai.d
    sudo install -m 644 -t /etc/serai.d systemd/00-defaults.hcl systemd/serai.hcl
    sudo systemctl unmask serai
    sed 's,/usr/bin/serai,/usr/local/bin/serai,' systemd/serai.service | sudo tee /etc/systemd/system/serai.service
    sudo systemctl daemon-reload

Nomad runs the program under two other names:

    sudo ln -s /usr/local/bin/serai /usr/local/bin/consul
    sudo mkdir -p /opt/cni/bin
    sudo ln -s /usr/local/bin/serai /opt/cni/bin/consul-cni

Remove the program, the unit and these links before you install a package: they would hide its files.
"""


def build(binary: Binary, source: Source, out: pathlib.Path) -> pathlib.Path:
    name = f"serai-{source.version}-linux-{binary.needs.machine}"
    readme = README.format(version=source.version, machine=binary.needs.machine, glibc=binary.needs.glibc)
    entries = [
        Entry("bin/serai", binary.data, 0o755),
        Entry("cni/consul-cni", target="../bin/serai"),
        Entry("LICENSE", binary.licences),
        Entry("README", readme.encode()),
        Entry("systemd/serai.service", (ROOT / "packaging/files/serai.service").read_bytes()),
        Entry("systemd/00-defaults.hcl", (ROOT / "packaging/files/00-defaults.hcl").read_bytes()),
        Entry("systemd/serai.hcl", (ROOT / "packaging/files/serai.hcl").read_bytes()),
        Entry("completions/serai.bash", binary.completions("bash")),
        Entry("completions/_serai", binary.completions("zsh")),
        Entry("completions/serai.fish", binary.completions("fish")),
    ]
    entries += [Entry(f"man/{page.path}", page.data) for page in binary.manual(source)]
    entries += [Entry(f"monitoring/{file}", data) for file, data in monitoring().items()]
    archive = out / f"{name}.tar.gz"
    inside = [dataclasses.replace(entry, path=f"{name}/{entry.path}") for entry in entries]
    archive.write_bytes(tree.compressed(tree.tar(inside, source.time)))
    return archive
