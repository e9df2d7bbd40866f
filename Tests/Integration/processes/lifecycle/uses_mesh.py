"""Uses of the mesh, through real Envoys.

An Envoy keeps its configuration when its agent fails it. So checks also change an entry, and wait for the effect.
"""

import base64
import contextlib
import itertools
import json
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from harness import SERAI, Answer, Failed, eventually, free_port, run, tls_context
from harness.machines import OUTSIDE

from .deployment import Check, Deployment
from .tables import use

#: Several checks edit the intentions of `api`.
EDITING = threading.Lock()


@contextlib.contextmanager
def editing(site: Deployment, kind: str, name: str) -> Iterator[Any]:
    with EDITING:
        entry = site.agent(1).get(f"/v1/config/{kind}/{name}")
        yield entry
        assert site.agent(1).put(f"/v1/config?cas={entry['ModifyIndex']}", entry) is True


def close(site: Deployment, path: str, *, rule: int, peer: str = "") -> None:
    """Denies `web` this path of `api`, in place of the path that the rule had."""

    def is_written() -> bool:
        entry = site.agent(1).get("/v1/config/service-intentions/api")
        (source,) = (one for one in entry["Sources"] if (one["Name"], one.get("Peer", "")) == ("web", peer))
        source["Permissions"][rule]["HTTP"]["PathExact"] = path
        return site.agent(1).put(f"/v1/config?cas={entry['ModifyIndex']}", entry) is True

    # Both datacenters edit this entry. While the secondary's copy lacks the last edit, its check-and-set is refused.
    with EDITING:
        for _ in range(50):
            if is_written():
                return
            time.sleep(0.1)
    raise Failed(f"each check-and-set of the intentions at {site} is refused")


def comes_to(call: Callable[[], Answer], status: int, text: str = "") -> None:
    what = f"a call gets {status} {text}"
    eventually(call, lambda found: found.status == status and found.text.startswith(text), what=what, pause=0.3)


@use("service-intentions", "proxy-defaults")
def allowed_and_denied_call(site: Deployment) -> Check:
    rounds = itertools.count()

    def check() -> None:
        path = f"/closed-{next(rounds)}"
        site.web.reaches("api", path)
        close(site, path, rule=0)
        comes_to(lambda: site.web.call("api", path), 403)

    return check


@use("calls")
def recorded_calls(site: Deployment) -> Check:
    def check() -> None:
        def has_calls(found: Any) -> bool:
            return bool(found["Record"]["Current"] and any(pair["Calls"] > pair["Failed"] for pair in found["Pairs"]))

        # The last release has no such record.
        if site.program != SERAI:
            return
        path = "/v1/connect/calls?since=35d&source=web&destination=api"
        eventually(lambda: site.agent(1).get(path), has_calls, what="the record has the calls of web", pause=0.5)

    return check


@use("service-defaults")
def required_script(site: Deployment) -> Check:
    """The script guards the calls that run throughout, and its changes must fail none of them."""
    rounds = itertools.count()

    def guarding(path: str) -> list[Any]:
        refusal = f"if call:headers():get(':path') == '{path}' then call:respond({{[':status'] = '418'}}, '') end"
        arguments = {"Listener": "inbound", "Script": f"function envoy_on_request(call) {refusal} end"}
        return [{"Name": "builtin/lua", "Required": True, "Arguments": arguments}]

    defaults = {"Kind": "service-defaults", "Name": "api", "Protocol": "http"}
    site.mesh.write({**defaults, "EnvoyExtensions": guarding("/guarded")})

    def check() -> None:
        path = f"/guarded-{next(rounds)}"
        site.web.reaches("api", path)
        with editing(site, "service-defaults", "api") as entry:
            entry["EnvoyExtensions"] = guarding(path)
        comes_to(lambda: site.web.call("api", path), 418)

    return check


@use("connect-ca", "mesh")
def new_certificate(site: Deployment) -> Check:
    """A sidecar trusts a certificate that was just signed, but only with TLS 1.3. No intention allows the call."""
    versions = {"TLSMinVersion": "TLSv1_3", "TLSMaxVersion": "TLSv1_3"}
    site.mesh.write({"Kind": "mesh", "TLS": {"Incoming": versions, "Outgoing": versions}})
    token, rounds = site.token('service_prefix "native-" { policy = "write" }'), itertools.count()

    def check() -> None:
        leaf = site.agent(1).get(f"/v1/agent/connect/ca/leaf/native-{next(rounds)}", token=token)
        client = site.mesh.client(leaf["CertPEM"] + leaf["PrivateKeyPEM"])
        comes_to(lambda: site.mesh.call(site.web, site.api.sidecar_url, tls=client), 403)
        client.maximum_version = ssl.TLSVersion.TLSv1_2
        comes_to(lambda: site.mesh.call(site.web, site.api.sidecar_url, tls=client), 0, "SSLError")

    return check


@use("service-router", "service-splitter", "service-resolver")
def routing(site: Deployment) -> Check:
    """Only all three entries together lead from `shop` to `api`."""
    site.mesh.write(
        {"Kind": "service-resolver", "Name": "redirected", "Redirect": {"Service": "api"}},
        {"Kind": "service-splitter", "Name": "shop", "Splits": [{"Weight": 100, "Service": "redirected"}]},
        {"Kind": "service-router", "Name": "shop", "Routes": [{"Match": {"HTTP": {"PathPrefix": "/"}}}]},
    )
    rounds = itertools.count()

    def check() -> None:
        path = f"/round-{next(rounds)}"
        with editing(site, "service-router", "shop") as entry:
            entry["Routes"][0]["Destination"] = {"PrefixRewrite": path}
        comes_to(lambda: site.web.call("shop"), 200, f"api {path}")

    return check


@use("virtual-address")
def virtual_address(site: Deployment) -> Check:
    first = eventually(lambda: site.agent(1).dig("api.virtual.consul"))

    def check() -> None:
        assert [node.dig("api.virtual.consul") for node in (site.agent(2), site.servers[-1])] == [first, first]

    return check


@use("terminating-gateway", "service-defaults")
def terminating_gateway(site: Deployment) -> Check:
    """Both services speak TCP, so each call has a handshake, and a denied one gets no response."""
    names, port = ["ledger", "vault"], site.mesh.workload(lambda _: "outside").port
    for name in names:
        site.mesh.write({"Kind": "service-defaults", "Name": name, "Protocol": "tcp"})
        service = {"Service": name, "Port": port}
        site.agent(1).put("/v1/catalog/register", {"Node": "outside", "Address": OUTSIDE, "Service": service})
    site.mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": name} for name in names]})
    site.mesh.allow("web", "ledger")
    site.mesh.gateway("terminating", "exit", services=names)

    def check() -> None:
        comes_to(lambda: site.web.call("ledger"), 200, "outside")
        assert site.web.call("vault").status == 0
        site.mesh.allow("web", "vault")
        comes_to(lambda: site.web.call("vault"), 200, "outside")
        site.mesh.delete("service-intentions", "vault")
        comes_to(lambda: site.web.call("vault"), 0)

    return check


@use("ingress-gateway")
def ingress_gateway(site: Deployment) -> Check:
    port, rounds = free_port(), itertools.count()
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["shop.test"]}]}
    site.mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
    site.mesh.allow("edge", "api")
    url = f"http://{site.mesh.gateway('ingress', 'edge').node.host}:{port}/"

    def check() -> None:
        mark = str(next(rounds))
        with editing(site, "ingress-gateway", "edge") as entry:
            entry["Listeners"][0]["Services"][0]["RequestHeaders"] = {"Set": {"X-Round": mark}}
        comes_to(lambda: site.mesh.call(site.web, url, headers={"Host": "shop.test"}), 200, f"api / {mark}")

    return check


@use("api-gateway", "http-route", "tcp-route", "jwt-provider", "inline-certificate", "file-system-certificate")
def api_gateway_with_jwt(site: Deployment) -> Check:
    certificate, key, host = site.folder / "front.pem", site.folder / "front.key", site.agent(1).host
    files = ["-keyout", key, "-out", certificate]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=front", *files)
    browser, ports = tls_context(certificate.read_text(), checks_name=False), {"http": free_port(), "tcp": free_port()}
    front, keys = {"Kind": "api-gateway", "Name": "front"}, base64.b64encode(json.dumps(site.signer.jwks).encode())
    stored, file = {"Kind": "inline-certificate", "Name": "stored"}, {"Kind": "file-system-certificate", "Name": "file"}
    listeners = [
        {"Name": name, "Protocol": name, "Port": ports[name], "TLS": {"Certificates": [source]}}
        for name, source in (("http", stored), ("tcp", file))
    ]
    parents = {name: {"Name": name, "Parents": [{**front, "SectionName": name}]} for name in ports}
    rule = {"Filters": {"JWT": {"Providers": [{"Name": "staff"}]}}, "Services": [{"Name": "api"}]}
    site.mesh.write(
        {"Kind": "jwt-provider", "Name": "staff", "Issuer": "us", "JSONWebKeySet": {"Local": {"JWKS": keys.decode()}}},
        {**stored, "Certificate": certificate.read_text(), "PrivateKey": key.read_text()},
        {**file, "Certificate": str(certificate), "PrivateKey": str(key)},
        {**front, "Listeners": listeners},
        {"Kind": "http-route", **parents["http"], "Rules": [rule]},
        {"Kind": "tcp-route", **parents["tcp"], "Services": [{"Name": "ledger"}]},
    )
    for service in ("api", "ledger"):
        site.mesh.allow("front", service)
    site.mesh.gateway("api", "front")
    rounds = itertools.count()

    def visit(listener: str, **headers: str) -> Answer:
        return site.mesh.call(site.web, f"https://{host}:{ports[listener]}/", tls=browser, headers=headers)

    def check() -> None:
        issuer = f"issuer-{next(rounds)}"
        with editing(site, "jwt-provider", "staff") as entry:
            entry["Issuer"] = issuer
        token = site.signer.workload(iss=issuer)
        comes_to(lambda: visit("http", Authorization=f"Bearer {token}"), 200, "api")
        assert visit("http").status == 401
        comes_to(lambda: visit("tcp"), 200, "outside")

    return check
