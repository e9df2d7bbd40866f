# takes: 10 s
"""Logins of Nomad's jobs: the requests that Nomad sends, in the same order, to a server and to a client agent.

First what `nomad setup consul` asks, then for each service and task: login with a JWT, token/self until it answers,
the registration with that token, logout. The keys come from an address on loopback, as Nomad's do.
"""

import json

import pytest
from commands import containing, said
from harness import SERAI, Setting, Token, Workload, eventually, free_port, run
from logins import login
from workloads import Signer

SETTING = Setting("plain", servers=1, agents=1, tls=False)
METHOD = "nomad-workloads"
POLICY = "".join(f'{kind}_prefix "" {{ policy = "read" }}\n' for kind in ("service", "node", "key"))


@pytest.fixture(scope="module")
def node_config():
    """An agent that is not told of a change would keep the old rights for an hour."""
    return {"acl": {"token_ttl": "1h"}}


def set_up(node, keys):
    """`nomad setup consul`"""
    # Otherwise Nomad takes this for Consul Enterprise.
    assert node.ask("/v1/operator/license").status not in (0, 200)
    assert node.get("/v1/acl/auth-methods") == []
    claims = ["nomad_namespace", "nomad_job_id", "nomad_task", "nomad_service", "consul_namespace"]
    config = {
        "JWKSURL": keys,
        "JWTSupportedAlgs": ["RS256"],
        "BoundAudiences": ["consul.io"],
        "ClaimMappings": {name: name for name in claims},
    }
    method = {"Name": METHOD, "Type": "jwt", "TokenLocality": "local", "Config": config}
    assert node.put("/v1/acl/auth-method", method)["Config"] == config
    assert node.get(f"/v1/acl/binding-rules?authmethod={METHOD}") == []
    for kind, name, selector in (
        ("service", "${value.nomad_service}", '"nomad_service" in value'),
        ("role", "nomad-${value.nomad_namespace}-tasks", '"nomad_service" not in value'),
    ):
        rule = {"AuthMethod": METHOD, "BindType": kind, "BindName": name, "Selector": selector}
        node.put("/v1/acl/binding-rule", rule)
    node.get("/v1/acl/roles")
    node.get("/v1/acl/policies")
    node.put("/v1/acl/policy", {"Name": "policy-nomad-tasks", "Rules": POLICY})
    node.put("/v1/acl/role", {"Name": "nomad-default-tasks", "Policies": [{"Name": "policy-nomad-tasks"}]})


@pytest.fixture(scope="module")
def nomad(cluster):
    """Signs the identities of workloads. The cluster is set up for it."""
    signer = Signer(cluster.folder)
    keys = json.dumps(signer.jwks)
    with Workload(free_port(), lambda _: keys) as server:
        set_up(cluster.agent(), f"http://127.0.0.1:{server.port}/.well-known/jwks.json")
        cluster.servers[0].put("/v1/kv/greeting", "hello")
        yield signer


def log_in(node, jwt, **meta):
    """Nomad would wait ten seconds for the token to answer. It answers at once."""
    made = node.post("/v1/acl/login", {"AuthMethod": METHOD, "BearerToken": jwt, "Meta": meta}, token=Token())
    assert made["AuthMethod"] == METHOD and made["Local"]
    token = Token(made["SecretID"])
    assert node.get("/v1/acl/token/self?stale", token=token)
    return token


def test_the_life_of_an_allocation(node, nomad):
    name = f"shop-{node}"
    service = log_in(node, nomad.workload(nomad_service=name), requested_by=f"nomad_service_{name}")
    node.put("/v1/agent/service/register", {"ID": f"_nomad-task-1-{name}", "Name": name, "Port": 8080}, token=service)
    other = {"ID": "db", "Name": "db", "Port": 8080}
    assert node.ask("/v1/agent/service/register", "PUT", other, token=service).status == 403
    # A template reads keys and finds services.
    task = log_in(node, nomad.workload(nomad_task="web"), requested_by="nomad_task_web")
    assert node.get("/v1/kv/greeting", token=task)
    assert node.ask("/v1/kv/greeting", "PUT", "x", token=task).status == 403
    assert len(node.get(f"/v1/health/service/{name}", token=task)) == 1

    node.put(f"/v1/agent/service/deregister/_nomad-task-1-{name}", token=service)
    for token in (service, task):
        assert node.post("/v1/acl/logout", token=token) is True
        again = node.ask("/v1/acl/logout", "POST", token=token)
        assert (again.status, again.text) == (403, "ACL not found")
    assert node.get("/v1/acl/auth-methods")[0]["TokenCount"] == 0


def test_wrong_credentials_get_no_token(node, nomad):
    jwt = nomad.workload(nomad_service="web")
    for what, credential in {
        "another audience": nomad.workload("vault.io", nomad_service="web"),
        "expired": nomad.workload(life=-3600, nomad_service="web"),
        "a wrong signature": jwt[:-10] + ("B" * 10 if jwt.endswith("A" * 10) else "A" * 10),
        "no JWT": "nonsense",
        "nothing": "",
    }.items():
        answer = login(node, METHOD, credential)
        assert answer.status >= 400 and "SecretID" not in answer.text, what


def test_the_command_line_logs_in_and_the_end_of_a_method_ends_its_tokens(cluster, nomad, folder):
    def serai(*words, token):
        variables = {"CONSUL_HTTP_ADDR": f"{agent.host}:{agent.port('http')}", "CONSUL_HTTP_TOKEN_FILE": str(token)}
        return run(SERAI, *words, env=variables, check=False)

    agent, sink = cluster.agent(), folder / "tokens/web"
    (folder / "jwt").write_text(nomad.workload(nomad_task="web") + "\n")
    words = ["login", "-method", METHOD, "-bearer-token-file", folder / "jwt", "-token-sink-file", sink]
    # A login needs no token, so a missing file with one is no obstacle.
    said(serai(*words, "-meta", "pod=x", token=sink), "", "")
    assert sink.stat().st_mode & 0o777 == 0o600 and len(sink.read_text()) == 36
    said(serai("acl", "token", "read", "-self", token=sink), containing('token created via login: {"pod":"x"}'))
    said(serai("logout", token=sink))
    said(serai("logout", token=sink), code=1)

    said(serai(*words, token=sink))
    deleted = serai("acl", "auth-method", "delete", "-name", METHOD, token=cluster.operator.file)
    said(deleted, f'Auth method "{METHOD}" deleted successfully\n')
    eventually(lambda: agent.ask("/v1/kv/greeting", token=Token(sink.read_text())).status == 403)
