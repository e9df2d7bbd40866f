# takes: 60 s
# needs: consul
"""One machine with a real systemd goes from Consul's service to Serai's."""

import pages
import pytest
from harness import OPEN, eventually
from harness.booted import BootedConsul

SETTING = OPEN
PAGE = pages.read("docs/guides/from-consul.md")
APP = "[Unit]\nBindsTo=consul.service\nAfter=consul.service\n[Service]\nExecStart=/bin/sleep infinity\n"
#: As on a busy machine.
SLOW_SYSTEMCTL = '#!/bin/sh\necho "$*" >>/etc/calls; sleep .02; exec /usr/bin/systemctl "$@"\n'


@pytest.fixture(scope="module")
def node_config():
    return {"default_intention_policy": "allow"}


@pytest.fixture(scope="module")
def consul(cluster):
    with BootedConsul(cluster.folder / "consul", cluster, agents=1) as old:
        old.session = old.agents[0].put("/v1/session/create")["ID"]
        old.agents[0].put("/v1/agent/service/register", {"Name": "db"})
        old.start_migration()
        yield old


def has_everything(consul):
    machine = consul.agents[0]
    return machine.get(f"/v1/session/info/{consul.session}") and "db" in machine.get("/v1/agent/services")


def test_a_service_moves_and_returns_with_its_sessions_its_variables_and_the_units_bound_to_it(consul):
    machine = consul.agents[0]
    machine.write("/etc/systemd/system/app.service", APP)
    machine.write("/etc/systemd/system/consul.service.d/slow.conf", "[Service]\nExecStartPre=/bin/sleep 0.5\n")
    machine.write("/opt/systemctl", SLOW_SYSTEMCTL)
    machine.shell("chmod +x /opt/systemctl; systemctl daemon-reload; systemctl start app")
    forth = f"-retry-join={consul.serai.any_server().host} -join-token-file=agent.token"
    for flags, program in ((forth, "serai"), ("-back", "consul"), (forth, "serai")):
        said = machine.shell(f"rm -f calls; PATH=/opt:$PATH serai migrate node {flags}").stdout
        assert f"consul.service runs /usr/bin/{program}" in said
        assert int(machine.shell("wc -l <calls").stdout) < 100
        eventually(lambda: machine.shell("systemctl is-active app"))
        assert has_everything(consul)
    assert "${ADDRESS}" in machine.shell("cat systemd/system/consul.service.d/zz-serai.conf").stdout


def test_the_change_of_the_service_checks_first_and_returns_from_a_failure(consul):
    machine = consul.agents[0]

    def refusal():
        return machine.shell("serai migrate service", check=False).stderr

    assert "not finished" in refusal()
    machine.shell("serai migrate finish -watch=0s -max-pause=20s")
    assert "would stop with consul.service: app.service" in refusal()
    machine.shell("sed -i s/BindsTo/Wants/ systemd/system/app.service; systemctl daemon-reload")
    machine.write("/etc/systemd/system/serai.service.d/broken.conf", "[Service]\nExecStartPre=/bin/false\n")
    assert "consul.service runs again" in refusal()
    assert has_everything(consul)
    machine.shell("rm systemd/system/serai.service.d/broken.conf")


def test_the_machine_needs_nothing_of_consul_in_the_end(consul):
    machine = consul.agents[0]
    assert "serai.service runs the agent now" in machine.shell(PAGE.block("migrate service").code).stdout
    assert "already" in machine.shell("serai migrate service").stdout
    machine.shell("systemctl restart app")
    assert machine.shell("pgrep -u consul", check=False).stdout == ""
    machine.shell("systemctl stop consul; userdel consul; rm -r /opt/consul consul.d systemd/system/consul.service*")
    assert has_everything(consul)
    machine.kill()
    machine.start()
    assert "db" in machine.get("/v1/agent/services")
    machine.shell("systemctl reload serai")
    eventually(lambda: machine.dig("db.service.consul"))
