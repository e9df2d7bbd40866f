"""Uses of tokens and logins."""

import logins
from harness import Token, eventually

from .deployment import Check, Deployment
from .tables import Where, use


@use("acl-auth-method", "acl-binding-rule", "acl-role", "acl-policy", "acl-token", where=Where.EACH_SITE)
def login(site: Deployment) -> Check:
    """A new login works, and so does that of the round before."""
    node, name = site.agent(1), f"jobs-{site}"
    policy = node.put("/v1/acl/policy", {"Name": name, "Rules": 'key_prefix "jobs/" { policy = "write" }'})
    node.put("/v1/acl/role", {"Name": name, "Policies": [{"ID": policy["ID"]}]})
    config = {"JWTValidationPubKeys": [site.signer.pem], "BoundAudiences": ["consul.io"]}
    logins.add_method(node, name, "jwt", config, "job")
    node.put("/v1/acl/binding-rule", {"AuthMethod": name, "BindType": "role", "BindName": name})
    tokens: list[Token] = []

    def check() -> None:
        response = logins.login(node, name, site.signer.workload())
        assert logins.services(response) == ["job"]
        tokens.append(Token(response.json()["SecretID"]))
        for token in tokens:
            assert node.put("/v1/kv/jobs/state", token=token) is True
        if len(tokens) > 1:
            node.post("/v1/acl/logout", token=tokens.pop(0))

    return check


@use("acl-token", logs=("/v1/kv/private",))
def revoked_token(site: Deployment) -> Check:
    """A token from before the operation is deleted, while an agent has it cached. The one before it stays refused."""
    node = site.agent(2)
    node.put("/v1/kv/private")
    policy = node.put("/v1/acl/policy", {"Name": "private", "Rules": 'key "private" { policy = "read" }'})
    tokens = [Token(), site.token(Policies=[{"ID": policy["ID"]}])]

    def check() -> None:
        refused, valid = tokens[-2:]
        assert [node.ask("/v1/kv/private?stale", token=token).status for token in (refused, valid)] == [403, 200]
        site.any_server().delete(f"/v1/acl/token/{valid.accessor}")
        eventually(lambda: node.ask("/v1/kv/private?stale", token=valid), lambda response: response.status == 403)
        tokens.append(site.token(Policies=[{"ID": policy["ID"]}]))

    return check


@use("acl-state", logs=("bootstrap no longer allowed",))
def closed_bootstrap(site: Deployment) -> Check:
    def check() -> None:
        assert site.agent(1).ask("/v1/acl/bootstrap", "PUT", token=Token()).status == 403

    return check
