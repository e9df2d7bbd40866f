"""Uses of the link between the datacenters, and of the peerings."""

import functools
import itertools

from harness import PRODUCTION, SERAI, Failed, Token, eventually

from . import links
from .deployment import Check, Deployment
from .sites import cut_off, with_role
from .tables import Where, use
from .uses_mesh import close, comes_to, editing

#: The size of a policy's rules. Five of them are more than one log entry of a copy holds.
LARGE = 250_000


def routes(home: Deployment) -> list[tuple[Deployment, Deployment]]:
    """The caller and the callee, in each direction."""
    return [(site, other) for site in home.sites for other in site.callees]


def store_is_at(home: Deployment, site: Deployment) -> None:
    """Waits until the calls of `store` end there."""
    comes_to(lambda: home.web.call("store", timeout=3), 200, f"{'store' if site is home else 'api'} / None {site}")


def fail_over_to(home: Deployment, *sites: Deployment) -> None:
    targets = [{"Service": "api", "Datacenter" if site is home.linked else "Peer": site.name} for site in sites]
    with editing(home, "service-resolver", "store") as entry:
        entry["Failover"] = {"*": {"Targets": targets}}


def maintain_store(home: Deployment, enable: str) -> None:
    home.agent(1).put(f"/v1/agent/service/maintenance/store?enable={enable}", token=home.service_token("store"))


@use("links", "peering", "service-intentions", where=Where.BETWEEN_SITES)
def call_in_each_direction(home: Deployment) -> Check:
    """Each call passes two mesh gateways. The caller's side revokes an intention, or else the peer that has it."""
    rounds = itertools.count()

    def check() -> None:
        for site, other in routes(home):
            path = f"/revoked-{next(rounds)}"
            call = functools.partial(site.web.call, other.name, path, timeout=5)
            comes_to(call, 200, f"api {path} None {other}")
            if other is site.linked:
                close(site, path, rule=1)
            else:
                close(other, path, rule=1, peer=site.name)
            comes_to(call, 403)

    return check


@use("service-resolver", where=Where.BETWEEN_SITES)
def failover(home: Deployment) -> Check:
    """While `store` is in maintenance, its calls go to the first of the other sites."""
    home.service("store", home.agent(1))
    home.mesh.write({"Kind": "service-resolver", "Name": "store"})
    home.mesh.allow("web", "store")
    fail_over_to(home, *home.callees)

    def check() -> None:
        store_is_at(home, home)
        maintain_store(home, "true")
        store_is_at(home, home.callees[0])
        fail_over_to(home, *reversed(home.callees))
        store_is_at(home, home.callees[1])
        maintain_store(home, "false")
        fail_over_to(home, *home.callees)
        store_is_at(home, home)

    return check


@use("copy", "revoked-token", where=Where.BETWEEN_SITES, logs=links.REFUSED_TOKEN)
def revocation_arrives(home: Deployment) -> Check:
    """Each datacenter deletes a token from before the operation, which an agent of the other has cached."""
    both = [home, links.other_datacenter(home)]
    valid = {site: site.token() for site in both}
    revoked: list[Token] = []

    def check() -> None:
        for site, token in itertools.product(both, revoked):
            assert site.agent(2).ask("/v1/acl/token/self", token=token).status == 403, f"{site} has a revoked token"
        revoked.clear()
        for site in both:
            far = links.other_datacenter(site).agent(2)
            far.get("/v1/acl/token/self?stale", token=valid[site])
            site.agent(1).delete(f"/v1/acl/token/{valid[site].accessor}")
            links.comes_to_refuse(far, valid[site])
            revoked.append(valid[site])
            valid[site] = site.token()

    return check


@use("copy-page", where=Where.BETWEEN_SITES)
def large_difference(home: Deployment) -> Check:
    """The primary gets large policies during a cut, so the secondary stores them in pages.

    They would make each backup slow, and so are deleted. No old page may bring them back.
    """
    primary, secondary = (with_role(home.sites, role) for role in ("primary", "secondary"))
    rules = {f"large-{number}": f"# {str(number) * LARGE}\n" for number in range(7)}
    with cut_off(secondary):
        for name, text in rules.items():
            primary.agent(1).put("/v1/acl/policy", {"Name": name, "Rules": text})
    for name, text in rules.items():
        policy = eventually(functools.partial(secondary.agent(1).get, f"/v1/acl/policy/name/{name}"))
        if policy["Rules"] != text:
            raise Failed(f"{secondary} has other rules in {name}")
        secondary.agent(1).delete(f"/v1/acl/policy/{policy['ID']}")

    def check() -> None:
        for site in (primary, secondary):
            assert not rules.keys() & {policy["Name"] for policy in site.agent(1).get("/v1/acl/policies")}

    return check


@use("links", where=Where.BETWEEN_SITES)
def request_to_other_datacenter(home: Deployment) -> Check:
    token, rounds = home.token('key "far" { policy = "write" }'), itertools.count()

    def check() -> None:
        for site in (home, links.other_datacenter(home)):
            other, value = links.other_datacenter(site), next(rounds)
            site.agent(1).put(f"/v1/kv/far?dc={other}", value, token=token)
            assert other.agent(1).get("/v1/kv/far?raw", token=token) == value

    return check


@use("exported-services", where=Where.BETWEEN_SITES)
def names_of_other_sites(home: Deployment) -> Check:
    """A peer sees the exported services, and no others. DNS follows a change of the far instances."""
    rounds = itertools.count(1)
    for site in home.sites:
        if site.peer:
            links.export(site, "beacon")

    def resolves(site: Deployment, name: str, address: str) -> None:
        eventually(lambda: site.agent(2).dig(name), [address].__eq__, what=f"{site} resolves {name} to {address}")

    def imports(site: Deployment, exporter: Deployment) -> None:
        path = f"/v1/catalog/services?peer={exporter}"
        eventually(
            lambda: {name for name in site.agent(1).get(path) if not name.endswith("-sidecar-proxy")},
            set(exporter.exports).__eq__,
            what=f"{site} imports {exporter.exports}",
        )

    def check() -> None:
        address = f"192.0.2.{next(rounds)}"
        for site in home.sites:
            service = {"Name": "beacon", "Address": address}
            site.agent(2).put("/v1/agent/service/register", service, token=site.service_token("beacon"))
        for site, other in routes(home):
            domain = f"service.{other}.consul" if other is site.linked else f"service.{other}.peer.consul"
            resolves(site, f"beacon.{domain}", address)
            resolves(site, f"api.{domain}", other.api.node.host)
            if other is site.peer:
                imports(site, other)

    return check


@use("peering", "peering-deletion", where=Where.BETWEEN_SITES)
def deletion_of_peering_arrives(home: Deployment) -> Check:
    """dc2 and the peer also peer with a small fourth cluster. In turn, each side deletes a peering."""
    lab = Deployment(home.folder / "lab", "10.7.3", "dc1", 0, SERAI, PRODUCTION.sized(servers=1))
    lab.servers[0].config["retry_join"] = []
    home.extras.enter_context(lab)
    for site in home.callees:
        links.establish(site, lab)
    turns = itertools.cycle([*((site, lab) for site in home.callees), *((lab, site) for site in home.callees)])

    def check() -> None:
        for site in home.callees:
            links.wait_for_peering(site, lab, "ACTIVE")
        pair = next(turns)
        links.end_peering(*pair)
        links.establish(*pair)

    return check
