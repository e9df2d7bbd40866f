"""The chart's servers join a primary datacenter on a machine. The release is of no use for other tests afterwards."""

import shutil

import kube
import releases
from apps import App
from beside import MANAGEMENT, UPSTREAM, Machine
from harness import eventually, run


def test_resources_and_calls_cross_a_link(usual, vm):
    releases.INSTALLED.unlink()
    releases.upgrade("--set=meshGateway.replicas=1,meshGateway.service.type=NodePort", "--wait")
    shutil.rmtree(kube.STATE / "machines/primary", ignore_errors=True)
    primary = Machine("primary", port=9500).serve("-datacenter=main")
    try:
        token = eventually(lambda: run("serai", "datacenter", "token", "-name=dc1", env=primary.env), pause=1).stdout
        join = ("serai", "datacenter", "join", "-replace", "-")
        run("kubectl", "-n", "serai", "exec", "-i", "serai-server-0", "--", *join, stdin=token)
        kube.call(kube.path("secrets", "serai", "serai-admin"), "PATCH", {"stringData": {"token": MANAGEMENT}})
        usual.stop()

        api = App("api").start()
        kube.resource("ProxyDefaults", "serai", "global", meshGateway={"mode": "remote"})
        redirect = {"service": api.name, "datacenter": "dc1"}
        kube.resource("ServiceResolver", "apps", "apps-far", redirect=redirect)
        sources = [{"name": "web", "action": "allow"}]
        place = kube.resource("ServiceIntentions", "apps", api.name, destination={"name": api.name}, sources=sources)
        entry = f"/v1/config/service-intentions/{api.name}"
        eventually(lambda: primary.call(entry), seconds=60, pause=0.5)
        api.pod()
        with primary.meshed("web", "apps-far") as web:
            eventually(lambda: web.call(UPSTREAM).text, "api".__eq__, seconds=60, pause=0.5)
            kube.call(place, "PATCH", {"spec": {"sources": [{"name": "web", "action": "deny"}]}})
            eventually(lambda: not web.call(UPSTREAM).ok, seconds=10)
        kube.call(place, "DELETE")
        eventually(lambda: primary.ask(entry).status == 404, seconds=10)
        releases.wait()
        eventually(lambda: releases.at_server("members"), what="the pod has the new token", seconds=100, pause=2)
    finally:
        primary.stop()
