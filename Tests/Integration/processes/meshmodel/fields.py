"""The fields of all kinds of entries. A Swift test keeps the page that lists them equal to the field tables."""

import fnmatch
import functools
import re
from collections.abc import Iterator

from harness import ROOT

from .world import Block

#: Why the generator gives these fields no value but zero. A name also stands for the fields inside it.
EXCUSED: dict[str, str] = {
    "needs another cluster: test_datacenters_*.py": """
        exported-services mesh.Peering *.MeshGateway service-resolver.*.Peer service-defaults.*.Peer *.Datacenter
        *.Datacenters""",
    "is about TLS, and changes no request": """
        *-certificate *.TLS *.ExternalSNI terminating-gateway.Services.*File terminating-gateway.Services.SNI""",
    "needs a network for each service: test_mesh_transparent.py, test_mesh_permissive.py": """
        *-defaults.Mode *.TransparentProxy *.MutualTLSMode mesh.AllowEnablingPermissiveMutualTLS""",
    "needs host names: test_mesh_outside.py": "service-defaults.Destination *.DisableAutoHostRewrite",
    "opens a port beside the mesh: test_mesh_expose.py": "*.Expose",
    "needs zones: test_mesh_zones.py": "*.PrioritizeByLocality *.Failover.Policy",
    "depends on earlier and concurrent calls, which the model does not know": """
        *.PassiveHealthCheck *.Limits *-gateway.*.MaxConnections *-gateway.*.Max*Requests""",
    "only chooses among the instances that the model allows: test_mesh_balancing.py": """
        *.RingHashConfig *.LeastRequestConfig *.CookieConfig""",
    "closes connections when it changes": "*.Balance*boundConnections *.UpstreamConfig.*.Protocol",
    "only shapes a log": "*.AccessLogs.Type *.AccessLogs.Path *.AccessLogs.*Format",
    "only says how an agent fetches keys": """
        *.Remote.RequestTimeoutMs *.Remote.FetchAsynchronously *.Remote.UseSNI *.Remote.RetryPolicy
        *.JWKSCluster.DiscoveryType *.JWKSCluster.ConnectTimeout *.TrustedCA.Filename *.TrustedCA.InlineBytes""",
    "is written by the servers": "*.Status *.Sources.Legacy*",
    "has no effect": "*.ConsulVersion *.EnvoyVersion",
    "is refused there": """
        *.Services.Filters.RetryFilter *.Services.Filters.TimeoutFilter *.Services.Filters.JWT
        *.UpstreamConfig.Defaults.Name""",
}


@functools.cache
def types() -> dict[str, str]:
    """The type of each offered field, by a path such as `service-router.Routes.Destination.Service`."""
    found: dict[str, str] = {}
    for section in (ROOT / "docs/reference/config-entries.md").read_text().split("\n## ")[1:]:
        for name, type, rule in re.findall(r"^\| `(\S+)` \| (.*?) \|(.*)\|$", section, re.MULTILINE):
            if "not offered" not in rule:
                found[f"{section.split()[0]}.{name}"] = type
    return found


@functools.cache
def zeros(path: str) -> Block:
    """The zero of each field of a block, as a Go client would send it."""
    by_type: Block = {"string": "", "integer": 0, "number": 0, "boolean": False, "duration": "0s"}
    by_type |= {"list": [], "map": {}}
    own = {
        name.rpartition(".")[2]: type.split()[0] for name, type in types().items() if name.rpartition(".")[0] == path
    }
    return {name: by_type[type] for name, type in own.items() if type in by_type}


def blocks(value: object, path: str) -> Iterator[tuple[str, Block]]:
    """All blocks in a value, with their paths."""
    if isinstance(value, list):
        for item in value:
            yield from blocks(item, path)
    elif isinstance(value, dict):
        yield path, value
        for name, inner in value.items():
            is_map = types().get(f"{path}.{name}") == "map of blocks"
            yield from blocks(list(inner.values()) if is_map else inner, f"{path}.{name}")


def named_by(pattern: str) -> set[str]:
    return {*fnmatch.filter(types(), pattern), *fnmatch.filter(types(), f"{pattern}.*")}
