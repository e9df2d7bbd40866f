"""Changes of links and exports, as in docs/guides/datacenters.md and peering.md."""

from harness import eventually, stays

from . import links
from .deployment import Deployment
from .sites import cut_off
from .tables import operation
from .uses_mesh import editing
from .uses_sites import fail_over_to, maintain_store, store_is_at

#: In seconds. A route is away until the operation has seen that, and has brought it back.
AWAY = 60


@operation(roles=("secondary",))
def join(site: Deployment) -> None:
    """Repairs a link that works: a new token for the same name."""
    links.join(site)


@operation(calls=10, far_calls=AWAY, roles=("secondary",))
def leave(site: Deployment) -> None:
    """The datacenter works alone with the shared records. Then it joins again, and gives up what it has written."""
    primary, node = links.other_datacenter(site), site.agent(1)
    node.serai("datacenter", "leave")
    eventually(
        lambda: [one.agent(1).ask(f"/v1/kv/far?dc={one.linked}") for one in (site, primary)],
        lambda responses: all("No path to datacenter" in response.text for response in responses),
        what="both sides have no link",
    )
    site.mesh.write({"Kind": "service-defaults", "Name": "alone"})
    stays(lambda: site.web.call("api").ok, what=f"calls go on in {site}")
    links.join(site, "-replace")
    assert node.ask("/v1/config/service-defaults/alone").status == 404


@operation(roles=("secondary",))
def promote(site: Deployment) -> None:
    """The following operations have the other primary."""
    former = links.other_datacenter(site)
    site.agent(1).serai("datacenter", "promote")
    links.accept(former)
    site.is_secondary, former.is_secondary = False, True


@operation(roles=("dc1", "peer"))
def export(site: Deployment) -> None:
    name = f"report-{next(site.numbers)}"
    site.agent(2).put("/v1/agent/service/register", {"Name": name}, token=site.service_token(name))
    links.export(site, name)


@operation(far_calls=AWAY, roles=("dc1", "peer"))
def withdraw(site: Deployment) -> None:
    """The peer loses `api`, and what `export` has added. Then `api` is exported again."""
    importer, site.exports = links.peer_of(site), ["beacon"]
    with editing(site, "exported-services", "default") as entry:
        entry["Services"] = [one for one in entry["Services"] if one["Name"] in site.exports]
    eventually(lambda: importer.web.call(site.name, timeout=3), lambda got: not got.ok, what="the peer's calls fail")
    eventually(lambda: not importer.agent(2).dig(f"api.service.{site}.peer.consul"), what="the name is gone")
    links.export(site, "api")


@operation(far_calls=AWAY, roles=("dc1", "peer"))
def peer_again(site: Deployment) -> None:
    """The exports and intentions stay, and apply to the new peering."""
    peer = links.peer_of(site)
    links.end_peering(site, peer)
    eventually(lambda: not (site.web.call(peer.name, timeout=3).ok or peer.web.call(site.name, timeout=3).ok))
    links.establish(site, peer)


@operation(far_calls=AWAY, roles=("dc2", "peer"))
def disconnect(site: Deployment) -> None:
    """The line of a site is down. A failover passes it by, and its names still resolve."""
    home = site.sites[0]
    (other,) = (one for one in home.callees if one is not site)
    name = f"api.service.{site}.consul" if site is home.linked else f"api.service.{site}.peer.consul"
    fail_over_to(home, site, other)
    maintain_store(home, "true")
    store_is_at(home, site)
    with cut_off(site):
        store_is_at(home, other)
        assert home.agent(2).dig(name) == [site.api.node.host]
    store_is_at(home, site)
    maintain_store(home, "false")
    fail_over_to(home, *home.callees)
