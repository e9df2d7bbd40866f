"""The real rpm installs, upgrades and removes the package, on a Debian system with systemd."""

import pathlib

from machines import Machine, add_agent_unit, check, machine, network

# rpm does not know what dpkg has installed. This package tells it what RHEL 8 has.
SYSTEM = """\
Name: system
Version: 1
Release: 1
Summary: The system
License: none
BuildArch: noarch
Provides: /bin/sh /usr/sbin/groupadd /usr/sbin/useradd coreutils libc.so.6(GLIBC_2.28)(64bit) libgcc_s.so.1()(64bit)
%description
%files
"""
SERVER = 'server = true\nbootstrap_expect = 1\nbind_addr = "127.0.0.1"\n'


def shell(host: Machine, command: str, folder: str = ".") -> str:
    said = host.run("sh", "-ec", f"cd /packages/{folder}; {command}")
    check("scriptlet failed" not in said and "does not exist" not in said, f"`{command}` says:\n{said}")
    return said


def test(packages: pathlib.Path, install: str, remove: str) -> None:
    """The folder has the package, and a later one in `newer`."""
    with network() as net, machine("rpm", "127.0.0.1", net, packages) as host:
        refusal = host.run("sh", "-c", f"cd /packages; {install}", fails=True)
        check("GLIBC_2.28" in refusal, f"it says which glibc it needs:\n{refusal}")
        host.write("/srv/system.spec", SYSTEM)
        shell(host, "rpmbuild -bb --define '_topdir /srv' /srv/system.spec; rpm -i /srv/RPMS/noarch/*.rpm")

        shell(host, install)
        host.run("rpm", "--verify", "serai")
        check(host.run("consul", "version").startswith("Consul v"), "it answers as consul, too")
        check(host.run("/usr/lib/cni/consul-cni").startswith("consul-cni 1."), "and as consul-cni")
        check("SERAI" in host.run("man", "serai-kv"), "the manual is there")
        check("BoringSSL" in shell(host, "cat $(rpm -q --licensefiles serai)"), "so are the licences")
        check(" AND MIT" in host.run("rpm", "-q", "--queryformat=%{LICENSE}", "serai"), "its header names them")
        owners = host.run("stat", "-c", "%U:%G:%a", "/etc/serai.d", "/var/lib/serai").split()
        check(owners == ["root:serai:750", "serai:serai:750"], f"secrets are kept: {owners}")
        check(host.shows("serai", "ActiveState") == "inactive", "the installation starts nothing")
        edited = host.run("cat", "/etc/serai.d/serai.hcl") + SERVER
        host.write("/etc/serai.d/serai.hcl", edited)
        host.run("systemctl", "enable", "--now", "serai")
        host.serai("kv", "put", "colour", "blue")

        before = host.shows("serai", "MainPID")
        check("systemctl restart serai" in shell(host, install, "newer"), "an upgrade says what to do")
        check(host.shows("serai", "MainPID") == before, "it restarts nothing")
        check(host.shows("serai", "UnitFileState") == "enabled", "the unit stays enabled")
        check(host.run("cat", "/etc/serai.d/serai.hcl") == edited, "the configuration stays")
        host.run("systemctl", "restart", "serai")
        check(host.run("consul", "kv", "get", "colour").strip() == "blue", "the data and the name consul stay")

        unit = add_agent_unit(host)
        shell(host, remove)
        check(host.shows("serai", "ActiveState") == "inactive", "removing stops it")
        check(host.shows("serai-agent", "ActiveState") == "inactive", "and the agent beside it")
        host.run("rm", unit)
        left = host.run("find", "/usr", "/etc/systemd", "-name", "*serai*", "-o", "-name", "consul*")
        check(not left, f"these files are left:\n{left}")
        check(host.run("ls", "/var/lib/serai").split(), "the data stays")
        check(host.run("cat", "/etc/serai.d/serai.hcl.rpmsave") == edited, "an edited file is saved")

        host.write("/usr/bin/consul", "another program")
        shell(host, f"{install}; rm /usr/lib/systemd/system/serai.service; systemctl daemon-reload; {remove}")
        check(host.run("cat", "/usr/bin/consul") == "another program", "another consul stays")
