"""Starts the sites, the router between them, and their links."""

import contextlib
import pathlib
from collections.abc import Iterator, Sequence

from harness import run

from . import links
from .deployment import GATEWAY_PORT, PEERS_PORT, SERVER_PORT, Deployment
from .tables import ALONE

#: The name, the network and the datacenter of each. A peer may have the same datacenter as we.
PLACES = [("dc1", "10.7.0", "dc1"), ("dc2", "10.7.1", "dc2"), ("acme", "10.7.2", "dc1")]
#: The services that uses call in dc1, beside `api`.
UPSTREAMS = ("shop", "ledger", "vault")


def with_role(sites: Sequence[Deployment], role: str) -> Deployment:
    if role == ALONE:
        return sites[0]
    home, second, peer = sites
    primary, secondary = (second, home) if home.is_secondary else (home, second)
    return {"primary": primary, "secondary": secondary, "peer": peer, "dc1": home, "dc2": second}[role]


@contextlib.contextmanager
def router(sites: Sequence[Deployment]) -> Iterator[None]:
    """Other sites reach only the servers' port, and their own port of the mesh gateway."""
    rules = ["ct state established accept", f"tcp dport {SERVER_PORT} accept"]
    for site in sites:
        rules.append(f"ip saddr {site.network}.0/24 ip daddr {site.network}.0/24 accept")
        for other in site.callees:
            port = GATEWAY_PORT if other is site.linked else PEERS_PORT
            rules.append(f"ip saddr {site.network}.0/24 ip daddr {other.network}.0/24 tcp dport {port} accept")
    pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    hook = "type filter hook forward priority 0; policy drop"
    run("nft", f"table ip router {{ chain through {{ {hook}; {'; '.join(rules)}; }}; }}")
    try:
        yield
    finally:
        run("nft", "delete table ip router")


@contextlib.contextmanager
def cut_off(site: Deployment) -> Iterator[None]:
    """During the block, the router drops all packets between this site and the others."""
    own = f"{site.network}.0/24"
    rules = f"ip saddr {own} ip daddr != {own} drop; ip daddr {own} ip saddr != {own} drop"
    run("nft", f"table ip cut {{ chain through {{ type filter hook forward priority -1; {rules}; }}; }}")
    try:
        yield
    finally:
        run("nft", "delete table ip cut")


def write_entries(site: Deployment) -> None:
    """`web` may call `api`, also from the peer. Uses change the paths of the rules that deny."""
    rules = [{"Action": "deny", "HTTP": {"PathExact": f"/unused-{number}"}} for number in range(2)]
    web = {"Name": "web", "Permissions": [*rules, {"Action": "allow", "HTTP": {"PathPrefix": "/"}}]}
    sources = [web, {**web, "Peer": site.peer.name}] if site.peer else [web]
    site.mesh.write(
        {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}, "MeshGateway": {"Mode": "local"}},
        {"Kind": "service-intentions", "Name": "api", "Sources": sources},
    )


def connect(home: Deployment, second: Deployment, peer: Deployment) -> None:
    links.join(second, "-replace")
    links.establish(home, peer)
    for site in (home, peer):
        write_entries(site)
        links.export(site, "api")
    home.start_services(*UPSTREAMS, "store")
    second.start_services()
    peer.start_services()


@contextlib.contextmanager
def running(folder: pathlib.Path, seed: int, program: str, *, alone: bool) -> Iterator[Sequence[Deployment]]:
    """dc1 is the primary of dc2, and a peer of acme. Each site has `web`, `api` and a mesh gateway."""
    with contextlib.ExitStack() as stack:
        places = PLACES[:1] if alone else PLACES
        sites = [Deployment(folder / name, network, datacenter, seed, program) for name, network, datacenter in places]
        home = sites[0]
        if not alone:
            home.linked, home.peer = sites[1:]
            sites[1].linked = sites[2].peer = home
        (folder / "hosts").touch()
        run("mount", "--bind", folder / "hosts", "/etc/hosts")
        stack.callback(run, "umount", "/etc/hosts")
        stack.enter_context(router(sites))
        for site in sites:
            site.sites = sites
        home.publish_servers()
        for server in (server for site in sites for server in site.servers):
            stack.callback(server.kill)
            server.start(wait=False)
        for site in sites:
            stack.enter_context(site)
        if alone:
            write_entries(home)
            home.start_services(*UPSTREAMS)
        else:
            connect(*sites)
        yield sites
