"""Uses of admission, backups and the servers' settings."""

import re

import backups
from harness import SERAI, eventually, run
from newcomers import REFUSALS, catalog_id, enter

from .deployment import Check, Deployment, Host
from .tables import Where, use

#: After a key rotation, the servers refuse the old CA before they look at a ban.
OLD_KEY = "key was replaced|key that was replaced|can't join with the cluster's new key"


def is_refused(site: Deployment, host: Host, reason: str) -> None:
    def refusals() -> int:
        return len(re.findall(f"{reason}|{OLD_KEY}", host.log.read_text()))

    host.log.touch()
    before = refusals()
    host.start(wait=False)
    eventually(lambda: refusals() > before, what=f"{host} logs '{reason}'")
    host.kill()
    assert not catalog_id(site, host.name)


@use("join-token", "join", where=Where.EACH_SITE)
def join(site: Deployment) -> Check:
    host, token = site.add_guest("agent"), site.token('operator = "write"')

    def check() -> None:
        limits = {"Role": "agent", "Node": host.name, "Once": True}
        host.join_token.write_text(site.agent(1).put("/v1/operator/join-token", limits, token=token)["Token"])
        host.installed = site.program
        enter(site, host)
        eventually(lambda: host.dig("api.service.consul"))
        host.serai("leave")
        host.wipe()

    return check


@use("join-revocation", logs=(*REFUSALS, OLD_KEY))
def revoked_join_token(site: Deployment) -> Check:
    host = site.add_guest("agent")
    site.agent(1).serai("cluster", "revoke-token", "-all")
    return lambda: is_refused(site, host, "revoked")


@use("shut-out", logs=(*REFUSALS, OLD_KEY))
def shut_out_node(site: Deployment) -> Check:
    host = site.add_guest("agent")
    host.join_token.write_text(site.agent(1).put("/v1/operator/join-token", {"Role": "agent"})["Token"])
    enter(site, host)
    host.join_token.unlink()
    site.agent(1).serai("cluster", "shut-out", host)
    host.kill()
    return lambda: is_refused(site, host, "shut out")


@use("backups", where=Where.EACH_SITE)
def scheduled_backup(site: Deployment) -> Check:
    node = site.agent(1)

    def check() -> None:
        backups.wait_for_more(node)
        # Retention soon deletes a backup.
        eventually(lambda: run(SERAI, "snapshot", "inspect", site.store / backups.status(node)["Last"]["Name"]))

    return check


@use("autopilot", "voters", where=Where.EACH_SITE)
def autopilot_settings(site: Deployment) -> Check:
    """The thresholds suit a busy machine."""
    settings = ["-last-contact-threshold=2s", "-server-stabilization-time=3s"]
    site.agent(1).serai("operator", "autopilot", "set-config", *settings)

    def check() -> None:
        assert site.agent(1).get("/v1/operator/autopilot/configuration")["ServerStabilizationTime"] == "3s"
        site.wait_until_healthy()
        assert site.agent(1).get("/v1/operator/autopilot/health")["FailureTolerance"] == len(site.servers) // 2

    return check
