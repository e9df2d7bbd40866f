"""The operator's steps between sites, as in docs/guides/datacenters.md and peering.md."""

from typing import Any

from harness import Node, Token, eventually

from .deployment import SERVER_PORT, Deployment

#: What a node logs when `comes_to_refuse` asks it.
REFUSED_TOKEN = ("/v1/acl/token/self",)


def other_datacenter(site: Deployment) -> Deployment:
    assert site.linked, f"{site} has no link"
    return site.linked


def peer_of(site: Deployment) -> Deployment:
    assert site.peer, f"{site} has no peer"
    return site.peer


def comes_to_refuse(node: Node, token: Token) -> None:
    what = f"{node} refuses a revoked token"
    eventually(lambda: node.ask("/v1/acl/token/self?stale", token=token), lambda got: got.status == 403, what=what)


# Federation


def wait_for_copy(site: Deployment, state: str) -> None:
    def copies() -> list[Any]:
        return [server.get("/v1/operator/datacenters")[0].get("Copy", {}) for server in site.servers]

    what = f"the copy in {site} is {state}"
    eventually(copies, lambda found: all(copy.get("State") == state for copy in found), what=what, pause=0.3)


def join(site: Deployment, *flags: str) -> None:
    primary = other_datacenter(site)
    # New servers need a moment until they know each other's versions.
    token = eventually(lambda: primary.agent(1).serai("datacenter", "token", "-name", site), pause=1).stdout
    site.agent(1).serai("datacenter", "join", *flags, "-", stdin=token)
    site.operate_with(primary.operator)
    site.is_secondary = True
    wait_for_copy(site, "current")


def accept(site: Deployment) -> None:
    wait_for_copy(site, "held")
    site.agent(1).serai("datacenter", "accept", "-dry-run")
    site.agent(1).serai("datacenter", "accept")
    wait_for_copy(site, "current")


# Peering


def wait_for_peering(site: Deployment, peer: Deployment, state: str) -> None:
    what = f"{site} shows its peering with {peer} as {state}"
    eventually(lambda: site.agent(1).get(f"/v1/peering/{peer}"), lambda found: found["State"] == state, what=what)


def establish(site: Deployment, other: Deployment) -> None:
    """The seed decides which side dials."""
    dial(*site.dice.sample([site, other], 2))


def dial(dialer: Deployment, acceptor: Deployment) -> None:
    """Peers that call each other's services use the name of the servers. Others know only their addresses."""
    words = ["peering", "generate-token", "-name", dialer.name]
    if dialer is acceptor.peer:
        words += ["-server-external-addresses", f"{acceptor.servers_name}:{SERVER_PORT}"]
    else:
        acceptor.dialed_by_address.add(dialer)
        dialer.dialed_by_address.discard(acceptor)
    file = dialer.folder / f"keys/{acceptor}.token"
    file.write_text(eventually(lambda: acceptor.agent(1).serai(*words), pause=1).stdout)
    dialer.agent(1).serai("peering", "establish", "-name", acceptor, "-peering-token-file", file)
    wait_for_peering(dialer, acceptor, "ACTIVE")
    wait_for_peering(acceptor, dialer, "ACTIVE")


def announce_addresses(site: Deployment) -> None:
    """After all servers have got new addresses, a peer that dials the old ones needs a new token."""
    for dialer in list(site.dialed_by_address):
        dial(dialer, site)


def end_peering(site: Deployment, other: Deployment) -> None:
    """`site` deletes it, and `other` must learn of that."""
    site.agent(1).serai("peering", "delete", "-name", other)
    wait_for_peering(other, site, "TERMINATED")
    other.agent(1).serai("peering", "delete", "-name", site)


def export(site: Deployment, service: str) -> None:
    token = site.token('mesh = "write"')
    site.agent(1).serai("services", "export", "-name", service, "-consumer-peers", peer_of(site), token=token)
    site.exports.append(service)


def resume(site: Deployment) -> None:
    """Follows a restore into new servers: see "Other datacenters and peers" in backups.md."""
    server = site.any_server()
    if site.linked:
        server.serai("datacenter", "resume", site.linked)
    for peering in server.get("/v1/peerings"):
        server.serai("peering", "resume", "-name", peering["Name"])
    if site.is_secondary:
        accept(site)
    announce_addresses(site)
