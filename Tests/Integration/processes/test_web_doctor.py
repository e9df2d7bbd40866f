# takes: 60 s
# needs: chromium, axe-core-python 0.1.0
"""Now and Cluster show what `serai doctor` finds, and ask for it seldom."""

import json

import pytest
from harness import READER, Interface, elements, eventually, stays

PARTS = "one => [...one.querySelectorAll('b, p + p, pre')].map(part => part.textContent)"
SHOWN = f"{elements('.findings li')}.map({PARTS})"


@pytest.fixture(scope="module")
def operator(cluster):
    return cluster.token(READER + 'operator = "read"')


def looks(page):
    return sum("/v1/operator/doctor" in address for address in page.addresses())


def test_without_the_right_the_page_says_so_and_does_not_ask(browser, cluster):
    browser.expect("403.*/v1/(operator/servers|peerings)$")
    page = Interface(browser, cluster.agent(), "now", cluster.token(READER))
    page.shows("needs a token with the permission operator:read", ".doctor")
    assert looks(page) == 0


def test_what_the_doctor_could_not_see_is_said(browser, cluster):
    page = Interface(browser, cluster.agent(), "cluster", cluster.token('operator = "read"'))
    page.shows("Not seen:", ".unseen")


def test_other_pages_do_not_ask(browser, cluster, operator):
    page = Interface(browser, cluster.agent(), "services", operator)
    page.has("tbody a")
    stays(lambda: looks(page), lambda count: count == 0, seconds=3)
    page.visit("now")
    page.shows("3 servers and 2 agents", ".looked")
    stays(lambda: looks(page), lambda count: count == 1, seconds=5)
    page.click("Check again")
    eventually(lambda: looks(page) == 2)


def test_a_lost_server_is_the_same_finding_as_on_the_command_line(browser, cluster, operator):
    browser.expect("Failed to load resource.* status of 5")
    page = Interface(browser, cluster.agent(), "now", operator, width=360)
    page.has(".looked")
    lost = next(server for server in cluster.servers if server is not cluster.leader())
    lost.kill()
    page.shows("server-unreachable", ".findings", seconds=90)

    def as_on_the_command_line():
        report = json.loads(cluster.agent().serai("doctor", "-format=json", token=operator, check=False).stdout)
        told = [[one["Remedy"], one["Command"]] for one in report["Findings"] if one["Code"] == "server-unreachable"]
        # The summary may have a time in it.
        return [summary for summary, *rest in page.evaluate(SHOWN) if lost.name in summary and rest in told]

    # The two look at different times, and the page may pause for a minute.
    eventually(as_on_the_command_line, seconds=90, pause=1)
    page.evaluate("navigator.clipboard.writeText = async text => { window.copied = text }")
    page.click("Copy", ".findings button")
    page.shows("Copied", ".findings")
    assert page.evaluate("copied") == page.text(".findings pre")
    assert page.barriers_at("cluster", ".findings") == []
    lost.start()
    page.until("!document.querySelector('.doctor').innerText.includes('server-unreachable')", 90)


def test_nodes_and_servers_show_their_own_version_beside_that_of_consul(browser, cluster, operator):
    own = cluster.agent().get("/v1/agent/self")["Config"]
    # As a node of Consul registers itself.
    older = {"Node": "older", "Address": "10.0.0.1", "NodeMeta": {"consul-version": own["Version"]}}
    cluster.any_server().put("/v1/catalog/register", older)
    page = Interface(browser, cluster.agent(), "nodes", operator)
    for name, version in [("agent-1", own["SeraiVersion"]), ("older", "unknown")]:
        row = f"{elements('tbody tr')}.find(one => one.querySelector('a')?.textContent == '{name}')"
        page.until(f"{row}?.textContent.endsWith('{version}{own['Version']}')")
    page.visit("cluster")
    page.shows(own["SeraiVersion"], ".servers")
    page.shows(f"they respond as {own['Version']}", "[aria-labelledby=versions]")
    page.click("5", "[aria-labelledby=versions] a")
    page.has("tbody a", 5)
