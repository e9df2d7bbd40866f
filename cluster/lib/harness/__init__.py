"""Starts Serai, proxies and services as real processes on this machine. For tests, the demo and measurements.

    with Cluster(folder) as cluster, Mesh(cluster, find_envoy()) as mesh:
        api = mesh.service("api", cluster.agents[1])
        web = mesh.service("web", cluster.agents[0], upstreams=["api"])
        mesh.allow("web", "api")
        eventually(lambda: web.call("api").text == "api")

A cluster has the setting of production unless you choose another one. A step that fails raises `Failed`.
`Tests/Integration/conftest.py` offers the same as fixtures of pytest.
"""

from .browsers import Browser, Page, element, elements
from .clusters import OPEN, PRODUCTION, Cluster, Setting
from .interface import READER, Interface
from .meshes import Instance, Mesh
from .nodes import Node, Token
from .processes import ROOT, SERAI, Process, find_previous, find_program, free_port, run
from .proxies import Envoy, Proxy, find_envoy
from .sockets import converse, listens
from .waiting import Failed, Load, eventually, stays
from .web import Answer, Connection, request, tls_context
from .workloads import Request, Workload

__all__ = [
    "OPEN", "PRODUCTION", "READER", "ROOT", "SERAI", "Answer", "Browser", "Cluster", "Connection", "Envoy", "Failed",
    "Instance", "Interface", "Load", "Mesh", "Node", "Page", "Process", "Proxy", "Request", "Setting", "Token",
    "Workload", "converse", "element", "elements", "eventually", "find_envoy", "find_previous", "find_program",
    "free_port", "listens", "request", "run", "stays", "tls_context",
]  # fmt: skip
