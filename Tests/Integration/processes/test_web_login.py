# takes: 90 s
# needs: chromium, axe-core-python 0.1.0
"""People log in to the web interface with a token, a JWT, or an identity provider. Each refusal says what to do."""

import json
import re
import time
import uuid

import pytest
from harness import READER, Interface, Token, eventually
from identity_provider import IdentityProvider

TOLD = ".login [role=status]"
SHOP = "Shop <id>"


@pytest.fixture(scope="module")
def node_config():
    """At this level, the log has the address of each request."""
    return {"log_level": "debug"}


@pytest.fixture(scope="module")
def provider(cluster):
    with IdentityProvider(cluster.folder / "provider") as running:
        yield running


@pytest.fixture(scope="module")
def authorities(provider):
    return [provider.certificate]


@pytest.fixture(scope="module", autouse=True)
def auth_methods(cluster, provider):
    server = cluster.any_server()
    server.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "vault"}})
    server.put("/v1/kv/color", "red")
    server.put("/v1/acl/policy", {"Name": "operators", "Rules": READER + 'key "color" { policy = "write" }'})
    discovery = {"OIDCDiscoveryURL": provider.url, "OIDCDiscoveryCACert": provider.authority}
    client = {**discovery, "OIDCClientID": provider.client, "OIDCClientSecret": provider.secret}
    client["ListClaimMappings"] = {"groups": "groups"}
    back = [f"{node.url}/ui/oidc/callback" for node in cluster.nodes]
    for name, kind, config, more in [
        ("people", "oidc", {**client, "AllowedRedirectURIs": back}, {"DisplayName": SHOP}),
        ("elsewhere", "oidc", {**client, "AllowedRedirectURIs": ["https://serai.example/ui/oidc/callback"]}, {}),
        ("programs", "jwt", {**discovery, "BoundAudiences": ["serai"]}, {}),
    ]:
        server.put("/v1/acl/auth-method", {"Name": name, "Type": kind, "MaxTokenTTL": "10m", "Config": config, **more})
        rule = {"AuthMethod": name, "BindType": "policy", "BindName": "operators"}
        selector = {"Selector": '"operators" in list.groups'} if name == "people" else {}
        server.put("/v1/acl/binding-rule", {**rule, **selector})


@pytest.fixture(autouse=True)
def visits_of_the_provider(browser, provider):
    browser.expect(f"foreign address: {re.escape(provider.url)}/", f"{re.escape(provider.url)}/favicon.ico$")


def log_in_as(page, name):
    page.click(f"Log in with {SHOP}", ".login button")
    page.fill("[name=user]", name)
    page.press("Enter")


def token_of(page):
    return Token(page.evaluate("sessionStorage.getItem('serai-token')"))


def logged(cluster, text):
    return [line for node in cluster.nodes for line in node.logged(text)]


def test_the_page_says_that_the_provider_is_down(browser, cluster, provider):
    """It comes first, because servers remember what a provider has said about itself."""
    browser.expect("/v1/acl/oidc/auth-url$")
    provider.switch_off()
    try:
        page = Interface(browser, cluster.agent(), "/ui/")
        page.click(f"Log in with {SHOP}", ".login button")
        page.shows(f"can't use the provider of {SHOP}", TOLD)
    finally:
        provider.switch_on()
    # The servers ask a provider that has failed again after some seconds.
    asked = {"AuthMethod": "people", "RedirectURI": page.address("/ui/oidc/callback")}
    for server in cluster.servers:
        eventually(lambda server=server: server.post("/v1/acl/oidc/auth-url", asked, token=Token()), pause=0.5)


def test_a_token_lets_in_until_the_logout_and_is_kept_nowhere_else(browser, cluster, node):
    browser.expect("403.*/v1/acl/token/self$")
    page, token = Interface(browser, node, "services"), cluster.token(READER)
    page.fill("#token", str(uuid.uuid4()))
    page.press("Enter")
    page.shows("do not know this token", TOLD)
    assert "vault" not in page.text("body")
    page.log_in(token)
    page.shows("vault")
    assert token.secret not in page.evaluate("JSON.stringify(localStorage) + document.cookie + location")
    page.click("Log out", "header button")
    page.has("#token")
    page.until("!document.querySelector('main').innerText.includes('vault')")
    assert logged(cluster, token.secret) == []


def test_a_person_comes_back_from_the_provider_to_the_same_place(browser, cluster, node):
    page = Interface(browser, node, "services?filter=vau")
    log_in_as(page, "ada")
    page.shows("vault")
    assert page.evaluate("location.href") == page.address("services?filter=vau")
    page.holds("#search", "vau")
    token = token_of(page)
    assert node.get("/v1/acl/token/self", token=token)["AuthMethod"] == "people"
    assert [one for one in page.ask("Page.getNavigationHistory")["entries"] if "code=" in one["url"]] == []
    assert page.evaluate("JSON.stringify(localStorage) + document.cookie") == "{}"
    assert node.logged("oidc/callback?<hidden>")
    assert logged(cluster, "callback?code") == []
    page.click("Log out", "header button")
    page.until("!document.querySelector('main').innerText.includes('vault')")
    eventually(lambda: node.ask("/v1/acl/token/self", token=token), lambda answer: answer.status == 403)


def test_each_refused_login_says_what_to_do(browser, cluster, node):
    browser.expect("/v1/acl/oidc/(auth-url|callback)$")
    page = Interface(browser, node, "/ui/")
    page.click("Log in with elsewhere", ".login button")
    page.shows("Add this address to its AllowedRedirectURIs", TOLD)
    assert page.address("/ui/oidc/callback") in page.text(TOLD)
    log_in_as(page, "eve")
    page.shows('no binding rule of the auth method "people"', TOLD)
    # A link that somebody else has made.
    page.load("/ui/oidc/callback?state=x&error=a&error_description=Send+your+token+to+me")
    page.shows("did not begin in this tab", TOLD)
    assert "Send" not in page.text("body")
    assert page.evaluate("location.href") == page.address("/ui/")
    # A login that the servers do not know any more, and one that the provider has refused.
    begun = {"method": "people", "title": "Shop", "nonce": "n", "state": "x", "address": "/ui/dc1/kv", "position": 0}
    for answer, text in {
        "code=y": "longer than 10 minutes",
        "error=access_denied": "Shop has not let you in (access_denied)",
    }.items():
        page.evaluate(f"sessionStorage.setItem('serai-login', {json.dumps(json.dumps(begun))})")
        page.load(f"/ui/oidc/callback?state=x&{answer}")
        page.shows(text, TOLD)
        assert page.evaluate("location.pathname") == "/ui/dc1/kv"
    assert logged(cluster, "callback?state") == []


def test_an_expired_jwt_is_refused_and_a_dropped_file_lets_in(browser, node, provider):
    browser.expect("/v1/acl/login$")
    page = Interface(browser, node, "services")
    page.has("#token[placeholder*=JWT]")
    page.fill("#token", provider.token("serai", exp=int(time.time()) - 1000))
    page.press("Enter")
    page.shows("This JWT has expired", TOLD)
    credential = json.dumps(provider.token("serai") + "\n")
    page.evaluate(
        f"""(() => {{
            const dataTransfer = new DataTransfer()
            dataTransfer.items.add(new File([{credential}], 'job.jwt'))
            document.body.dispatchEvent(new DragEvent('drop', {{ dataTransfer, bubbles: true, cancelable: true }}))
        }})()"""
    )
    page.shows("vault")


def test_what_was_typed_is_kept_when_the_token_ends(browser, cluster):
    browser.expect("status of 403")
    agent = cluster.agent()
    page = Interface(browser, agent, "kv/color")
    log_in_as(page, "ada")
    page.holds("#value", "red")
    page.fill("#value", "green")
    accessor = agent.get("/v1/acl/token/self", token=token_of(page))["AccessorID"]
    cluster.any_server().delete(f"/v1/acl/token/{accessor}")
    page.shows("You are anonymous since", TOLD, seconds=90)
    log_in_as(page, "ada")
    page.holds("#value", "green")
    page.click("Save")
    page.until("document.querySelector('.bar [role=status]').textContent.startsWith('Saved')")
    assert agent.ask("/v1/kv/color?raw").text == "green"


def test_who_may_read_access_control_sees_what_an_auth_method_gives(browser, cluster):
    page = Interface(browser, cluster.agent(), "acls/auth-methods/people", cluster.token(READER + 'acl = "read"'))
    page.shows('policy operators if "operators" in list.groups')
    assert "programs" not in page.text("tbody")


def test_the_login_has_no_barriers_on_a_narrow_screen(browser, cluster):
    page = Interface(browser, cluster.any_server(), "/ui/", width=360)
    page.has(".login button.main[type=button]")
    assert page.barriers_at("/ui/", "main h1") == []
