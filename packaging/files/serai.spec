# packaging/parts/rpm.py defines the macros that begin with serai_.
Name: serai
Version: %{serai_version}
Release: 1
Summary: Service catalog, health checks, keys and service mesh
License: %{serai_licences}
AutoReqProv: no
Requires: libc.so.6(GLIBC_%{serai_glibc})(64bit) libgcc_s.so.1()(64bit)
Requires(pre): /usr/sbin/groupadd /usr/sbin/useradd
Requires(post): coreutils
Provides: user(serai) group(serai)
Recommends: ca-certificates
Suggests: nftables

%description
Serai keeps track of which services run where, and whether they are healthy.
Its HTTP API, DNS names, configuration and command line are those of Consul.

%install
cp -a "%{serai_files}/." "%{buildroot}"

%pre
set -e
getent group serai >/dev/null || groupadd --system serai
getent passwd serai >/dev/null || useradd --system --gid serai --home-dir /var/lib/serai --shell /sbin/nologin serai

%post
set -e
[ -d /var/lib/serai ] || install -d -o serai -g serai -m 750 /var/lib/serai
# The link is no file of this package, so that Consul's package can be installed beside it.
[ -e /usr/bin/consul ] || [ -L /usr/bin/consul ] || ln -s serai /usr/bin/consul
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
# Don't restart the agent: if all servers upgraded at the same time, the cluster would lose its majority.
if [ "$1" -gt 1 ] && systemctl --quiet is-active serai.service; then
    echo 'serai: the agent on this machine still runs the version it was started with.'
    echo 'serai: To go over to the new one:  systemctl restart serai'
    echo 'serai: Servers one after another, the leader last; go on when `serai operator autopilot state` shows all as healthy.'
fi

%preun
set -e
# During an upgrade the agent keeps running.
[ "$1" = 0 ] || exit 0
# `serai migrate service` creates the second unit for an agent beside a server.
for unit in serai.service serai-agent.service; do
    # Status 5: there is no such unit.
    [ ! -d /run/systemd/system ] || said=$(systemctl stop $unit 2>&1) || [ $? = 5 ] || { echo "$said" >&2; exit 1; }
    # `systemctl disable` skips a unit that is masked or missing.
    rm -f /etc/systemd/system/*.wants/$unit
done
[ "$(readlink /usr/bin/consul)" != serai ] || rm /usr/bin/consul

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true

%files -f %{serai_list}
# The configuration may contain secrets.
%dir %attr(750, root, serai) /etc/serai.d
