# takes: 35 s
# needs: envoy 1.36.4
"""A stopped agent leaves the cluster with its services. Its Envoys keep what they have until it is back."""

import time

import pytest
from harness import Load

ENVOY_VERSION = "1.36.4"


@pytest.mark.parametrize("pauses", [[4], [0, 0]], ids=["for 4 s", "twice without a pause"])
def test_no_call_between_its_services_fails_while_an_agent_is_stopped(cluster, mesh, pauses):
    agent = cluster.agent()
    mesh.use_http()
    mesh.service("api", agent)
    web = mesh.service("web", agent, upstreams=["api"])
    mesh.allow("web", "api")
    web.reaches("api")
    mesh.healthy("api")
    with Load(lambda: web.call("api")):
        for pause in pauses:
            agent.stop()
            time.sleep(pause)
            agent.start()
            web.envoy.wait()
        mesh.healthy("api")
        # A wrong configuration may still be on its way to Envoy.
        time.sleep(3)
