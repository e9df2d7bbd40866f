"""A configuration with all resources and data sources of the provider, except config entries and the mesh's CA.

Most types have three resources: `fewest` has only what is required, `full` has what an import can find again, and
`placed` names the datacenter, the namespace and the partition.
"""

import dataclasses
import json
from typing import Any

Blocks = dict[str, dict[str, dict[str, Any]]]

DATACENTER = {"datacenter": "dc1"}
DEFAULTS = {"namespace": "default", "partition": "default"}
ACCESSOR = "7b0d4e1c-5f6a-4c3b-9d2e-1a2b3c4d5e6f"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"


@dataclasses.dataclass
class Shop:
    """Its values differ between the versions 1 and 2."""

    #: The secret of Terraform's own token.
    secret: str
    session: str
    #: An identity provider: its URL, its CA, and one of its JWTs.
    issuer: str
    authority: str
    jwt: str
    expiration: str
    version: int = 1

    def pick(self, first: Any, second: Any) -> Any:
        return first if self.version == 1 else second

    @property
    def text(self) -> str:
        return f'version {self.version}: "größer" <&>'

    @property
    def rules(self) -> str:
        level = self.pick("read", "write")
        return f'# {self.text}\nnamespace_prefix "" {{\n  key_prefix "shop/" {{ policy = "{level}" }}\n}}\n'

    def resources(self) -> Blocks:
        return self.access() | self.logins() | self.keys() | self.catalog() | self.others()

    def access(self) -> Blocks:
        datacenters = self.pick(["dc2", "dc1"], ["dc1"])
        grants = {
            "description": self.text,
            "service_identities": [
                {"service_name": "shop-web", "datacenters": datacenters},
                {"service_name": self.pick("shop-api", "shop-db")},
            ],
            "node_identities": [{"node_name": name, **DATACENTER} for name in self.pick(["z", "a"], ["a"])],
            "templated_policies": [
                {"template_name": "builtin/service", "template_variables": [{"name": "a"}], "datacenters": datacenters},
                {"template_name": self.pick("builtin/dns", "builtin/nomad-server")},
            ],
        }
        policies = self.pick(["full", "fewest"], ["full"])
        policy, role = "${consul_acl_policy.fewest.name}", "${consul_acl_role.fewest.name}"
        attached = self.pick(policy, "builtin/global-read-only")
        return {
            "consul_acl_policy": {
                "fewest": {"name": "fewest", "rules": ""},
                "full": {
                    "name": self.pick("full", "renamed"),
                    "description": self.text,
                    "rules": self.rules,
                    "datacenters": datacenters,
                },
                "placed": {"name": "placed", "rules": json.dumps({"acl": self.pick("read", "deny")}), **DEFAULTS},
            },
            "consul_acl_role": {
                "fewest": {"name": "fewest"},
                "full": {
                    "name": "full",
                    "policies": [f"${{consul_acl_policy.{name}.id}}" for name in policies],
                    **grants,
                },
                "placed": {"name": "placed", "description": self.text, "policies": [policy], **DEFAULTS},
                "attached": {"name": "attached", "lifecycle": {"ignore_changes": ["policies"]}},
            },
            "consul_acl_token": {
                "fewest": {},
                "full": {
                    "accessor_id": ACCESSOR,
                    "policies": [f"${{consul_acl_policy.{name}.name}}" for name in policies],
                    "roles": self.pick([role], [role, "${consul_acl_role.full.name}"]),
                    "expiration_time": self.expiration,
                    **grants,
                },
                "placed": {"description": self.text, "local": True, **DEFAULTS},
                "attached": {"expiration_time": self.expiration, **grants, "lifecycle": {"ignore_changes": ["roles"]}},
            },
            "consul_acl_role_policy_attachment": {
                "full": {"role_id": "${consul_acl_role.attached.id}", "policy": attached}
            },
            "consul_acl_token_policy_attachment": {"full": {"token_id": ANONYMOUS, "policy": attached}},
            "consul_acl_token_role_attachment": {
                "full": {
                    "token_id": "${consul_acl_token.attached.id}",
                    "role": self.pick(role, "${consul_acl_role.placed.name}"),
                }
            },
        }

    def logins(self) -> Blocks:
        def method(name: str, kind: str, config: dict[str, Any]) -> dict[str, Any]:
            return {"name": name, "type": kind, "config_json": jsonencode(config)}

        claims = {
            "BoundAudiences": self.pick(["shop"], "shop"),
            "ClaimMappings": {"sub": "name", "/team/name": "team"},
            "ListClaimMappings": self.pick({"groups": "groups"}, {}),
            "JWTSupportedAlgs": self.pick(["RS256", "ES256"], []),
        }
        jwt = {
            "JWKSURL": f"{self.issuer}/keys",
            "JWKSCACert": self.authority,
            "BoundIssuer": self.pick(self.issuer, ""),
            "ExpirationLeeway": self.pick("90s", 0),
            "NotBeforeLeeway": self.pick(30, -1),
            "ClockSkewLeeway": self.pick(60_000_000_000, None),
        }
        oidc = {
            "OIDCDiscoveryURL": self.issuer,
            "OIDCDiscoveryCACert": self.authority,
            "OIDCClientID": "serai",
            "OIDCClientSecret": f"secret {self.version}",
            "AllowedRedirectURIs": ["http://localhost:8550/oidc/callback"],
            "OIDCScopes": self.pick(["profile"], []),
            "OIDCACRValues": [],
            "VerboseOIDCLogging": False,
        }
        pods = {"Host": self.issuer, "CACert": self.authority, "ServiceAccountJWT": self.jwt}
        rule = {"auth_method": "${consul_acl_auth_method.full.name}"}
        return {
            "consul_acl_auth_method": {
                "fewest": method("fewest", "jwt", {"JWKSURL": f"{self.issuer}/keys"}),
                "full": {
                    **method("full", "jwt", jwt | claims),
                    "display_name": self.text,
                    "description": self.text,
                    "max_token_ttl": self.pick("5m", "90m"),
                    "token_locality": self.pick("global", "local"),
                },
                "placed": {
                    **method("placed", "oidc", oidc | claims),
                    "namespace_rule": [{"selector": f"value.team == t{self.version}", "bind_namespace": "default"}],
                    **DEFAULTS,
                },
                "pods": {"name": "pods", "type": "kubernetes", "description": self.text, "config": pods},
            },
            "consul_acl_binding_rule": {
                "fewest": {**rule, "bind_type": "role", "bind_name": "fewest"},
                "placed": {
                    **rule,
                    "description": self.text,
                    "selector": f'value.team == "t{self.version}"',
                    "bind_type": "templated-policy",
                    "bind_name": self.pick("builtin/service", "builtin/node"),
                    "bind_vars": [{"name": self.pick("$${value.name}", "shop-$${value.team}")}],
                    **DEFAULTS,
                },
            },
        }

    def keys(self) -> Blocks:
        placed = {"token": self.secret, **DATACENTER, **DEFAULTS}
        written = [
            {"path": "shop/keys/a b%2Fü", "value": self.text, "flags": self.version, "delete": True},
            {"path": self.pick("shop/keys/empty", "shop/keys/folder/"), "value": "", "delete": True},
        ]
        return {
            "consul_keys": {
                "fewest": {},
                "placed": {"key": written, **placed},
                "reading": {"key": [{"name": "missing", "path": "shop/missing", "default": "none"}]},
            },
            "consul_key_prefix": {
                "fewest": {"path_prefix": "shop/nothing/"},
                "full": {
                    "path_prefix": "shop/full/",
                    "subkeys": {"a/b": self.text, "empty": "", self.pick("old", "new"): "line\n"},
                },
                "placed": {
                    "path_prefix": "shop/placed/",
                    "subkey": [{"path": "a", "value": self.text, "flags": 2**40 + self.version}],
                    **placed,
                },
            },
        }

    def catalog(self) -> Blocks:
        tags = self.pick(["v1", "blue"], ["v2"])
        timing = {"interval": self.pick("10s", "1m0s"), "timeout": "500ms"}
        checks = [
            {"check_id": "tcp", "name": "port", "tcp": "127.0.0.1:1", "status": "passing", **timing},
            {
                "check_id": "http",
                "name": "page",
                "notes": self.text,
                "status": self.pick("passing", "warning"),
                "http": "https://127.0.0.1:1/health",
                "method": self.pick("PUT", "GET"),
                "header": [{"name": "x-b", "value": ["2", "1"]}, {"name": "X-A", "value": ["3"]}],
                "tls_skip_verify": self.pick(True, False),
                "deregister_critical_service_after": self.pick("1h30m0s", "0s"),
                **timing,
            },
        ]
        instance = {"id": "shop-old-1", "name": "shop-old", "address": "10.0.1.2", "port": self.version, "tags": tags}
        return {
            "consul_node": {
                "fewest": {"name": "shop-fewest", "address": "db.example.test"},
                "full": {"name": "shop-full", "address": "10.0.0.2", "meta": self.pick({"rack": "1", "empty": ""}, {})},
                "placed": {
                    "name": "shop-placed",
                    "address": f"10.0.0.{2 + self.version}",
                    "token": self.secret,
                    "partition": "default",
                    **DATACENTER,
                },
            },
            "consul_service": {
                "fewest": {"name": "shop-db", "node": "${consul_node.fewest.name}"},
                "placed": {
                    "name": "shop-web",
                    "node": "${consul_node.full.name}",
                    "service_id": "shop-web-1",
                    "address": f"10.0.2.{self.version}",
                    "port": 8000 + self.version,
                    "tags": tags,
                    "meta": {"text": self.text},
                    "weights": self.pick({"passing": 10, "warning": 0}, {"passing": 3, "warning": 2}),
                    "enable_tag_override": self.pick(True, False),
                    "external": True,
                    "check": checks,
                    **DATACENTER,
                    **DEFAULTS,
                },
            },
            "consul_catalog_entry": {
                "fewest": {"node": "shop-entry", "address": "10.0.1.1"},
                "placed": {
                    "node": "shop-entries",
                    "address": "10.0.1.2",
                    "service": [instance, {"id": "shop-older", "name": "shop-older"}],
                    "token": self.secret,
                    **DATACENTER,
                },
            },
            "consul_agent_service": {
                "fewest": {"name": "shop-local"},
                "full": {"name": "shop-cache", "address": "10.0.3.1", "port": 6000 + self.version, "tags": tags},
            },
        }

    def others(self) -> Blocks:
        toward = {"destination_name": "shop-web"}
        return {
            "consul_intention": {
                "fewest": {"source_name": "*", **toward, "action": "deny"},
                "full": {
                    "source_name": self.pick("shop-api", "shop-front"),
                    **toward,
                    "action": self.pick("allow", "deny"),
                    "description": self.text,
                    "meta": self.pick({"team": "a"}, {}),
                    "source_namespace": "default",
                    "destination_namespace": "default",
                    **DATACENTER,
                },
            },
            "consul_prepared_query": {
                "fewest": {"name": "shop-fewest", "service": "shop-db"},
                "full": {
                    "name": "shop-full",
                    "service": "shop-web",
                    "session": self.session,
                    "stored_token": self.pick(self.secret, ""),
                    "tags": self.pick(["v1", "!old"], []),
                    "near": self.pick("_agent", "_ip"),
                    "only_passing": self.pick(True, False),
                    "connect": self.pick(False, True),
                    "ignore_check_ids": self.pick(["tcp", "http"], []),
                    "node_meta": self.pick({"rack": "1"}, {}),
                    "service_meta": {"text": self.text},
                    "failover": [{"nearest_n": self.version, "datacenters": ["dc3", "dc2"]}],
                    "dns": [{"ttl": self.pick("90s", "1m")}],
                },
                "placed": {
                    "name": "shop-like-",
                    "service": "shop-$${match(1)}",
                    "template": [
                        {
                            "type": "name_prefix_match",
                            "regexp": "^shop-like-(.+)$",
                            "remove_empty_tags": self.version == 1,
                        }
                    ],
                    "failover": [{"targets": [{"datacenter": "dc2"}, {"peer": f"peer-{self.version}"}]}],
                    "token": self.secret,
                    **DATACENTER,
                },
            },
            # A cluster has only one.
            "consul_autopilot_config": {
                "full": self.pick(
                    {
                        "cleanup_dead_servers": False,
                        "last_contact_threshold": "1m0s",
                        "max_trailing_logs": 1000,
                        "server_stabilization_time": "1.5s",
                        "redundancy_zone_tag": "zone",
                        "disable_upgrade_migration": True,
                        "upgrade_version_tag": "build",
                        **DATACENTER,
                    },
                    {},
                )
            },
        }

    def data_sources(self) -> Blocks:
        placed = {"token": self.secret, **DATACENTER, **DEFAULTS}
        options = {
            "allow_stale": False,
            "require_consistent": True,
            "near": "_agent",
            "node_meta": self.pick({"rack": "1"}, {}),
            "wait_index": 1,
            "wait_time": "1s",
            "token": self.secret,
            "partition": "default",
            **DATACENTER,
        }
        in_namespace = [options | DEFAULTS]
        web = {"name": "shop-web", "tag": f"v{self.version}", **DATACENTER}
        catalog: Blocks = {
            "nodes": {"fewest": {}, "full": {"query_options": [options]}},
            "services": {"fewest": {}, "full": {"query_options": in_namespace}},
            "service": {
                "fewest": {"name": "shop-db"},
                "full": {**web, "filter": "ServicePort != 0", "query_options": in_namespace},
            },
        }
        found: Blocks = {
            **{f"consul_{prefix}{name}": blocks for name, blocks in catalog.items() for prefix in ("", "catalog_")},
            "consul_acl_auth_method": {"full": {"name": "full", **DEFAULTS}},
            "consul_acl_policy": {"full": {"name": self.pick("full", "renamed"), **DEFAULTS}},
            "consul_acl_role": {"full": {"name": "full", **DEFAULTS}},
            "consul_acl_token": {"full": {"accessor_id": ACCESSOR, **DEFAULTS}},
            "consul_acl_token_secret_id": {"full": {"accessor_id": ACCESSOR, **DEFAULTS}},
            "consul_agent_config": {"full": {}},
            "consul_agent_self": {"full": {}},
            "consul_autopilot_health": {"full": DATACENTER},
            "consul_datacenters": {"full": {}},
            "consul_key_prefix": {
                "fewest": {"path_prefix": "shop/full/"},
                "full": {
                    "path_prefix": "shop/full/",
                    "subkey": [{"name": "a", "path": "a/b", "default": "-"}],
                    **placed,
                },
            },
            "consul_keys": {
                "full": {
                    "key": [{"name": "a", "path": "shop/placed/a"}, {"name": "b", "path": "shop/b", "default": "none"}],
                    "error_on_missing_keys": True,
                    **placed,
                }
            },
            "consul_service_health": {
                "fewest": {"name": "shop-db"},
                "full": {
                    **web,
                    "near": "_agent",
                    "node_meta": options["node_meta"],
                    "passing": self.version == 1,
                    "wait_for": "30s",
                    "filter": "Service.Port != 0",
                },
            },
        }
        after = {"depends_on": list(addresses(self.resources()))}
        return {kind: {name: block | after for name, block in blocks.items()} for kind, blocks in found.items()}


def jsonencode(value: object) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"))


def addresses(blocks: Blocks) -> dict[str, dict[str, Any]]:
    return {f"{kind}.{name}": block for kind, named in blocks.items() for name, block in named.items()}
