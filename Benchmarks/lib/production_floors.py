"""The targets of `Benchmarks/production routes`, as ratios to Consul's throughput.

A route's floor lies about 1.2 to 1.5 times below its worst ratio in whole runs, and never above the goal. One route
varies by up to a third between runs, and the median of all routes by a twentieth. So the median shows small losses that
all routes share.
"""

from .targets import Target, at_least

GOAL: float = 2
MEDIAN: Target = at_least(GOAL, floor=1.4)
#: The floor of all other routes is the goal.
FLOORS: dict[str, float] = {
    "acl/create": 1.1,
    "acl/delete": 1,
    "acl/login": 1,
    "acl/logout": 1,
    "acl/policies": 1,
    "acl/policy": 0.66,
    "acl/role": 0.65,
    "acl/roles": 1,
    "acl/self": 0.61,
    "acl/token": 0.52,
    "acl/tokens": 1.1,
    "agent/authorize": 0.71,
    "agent/checks": 1,
    "agent/health-id": 1,
    "agent/health-name": 1,
    "agent/leaf": 0.71,
    "agent/members": 0.78,
    "agent/metrics": 0.46,
    "agent/roots": 0.95,
    "agent/self": 1.7,
    "agent/service": 1.1,
    "agent/services": 1,
    "catalog/connect": 0.74,
    "catalog/deregister": 1.1,
    "catalog/nodes": 1.6,
    "catalog/register": 1.3,
    "catalog/services": 1,
    "config/delete": 0.74,
    "config/get": 0.74,
    "config/list": 0.79,
    "config/write": 1,
    "connect/chain": 0.68,
    "connect/check": 0.61,
    "connect/intentions": 1.4,
    "connect/match": 1.2,
    "connect/roots": 0.59,
    "coordinate/nodes": 0.79,
    "event/list": 0.48,
    "event/named": 0.24,
    "health/connect": 1,
    "kv/delete": 1.7,
    "kv/get": 1,
    "kv/get-large": 1.3,
    "kv/keys": 0.73,
    "kv/put": 1.7,
    "kv/put-large": 0.61,
    "kv/recurse": 1.2,
    "operator/health": 1.1,
    "operator/raft": 1,
    "query/list": 0.66,
    "session/create": 1.7,
    "session/destroy": 1.4,
    "session/info": 0.61,
    "session/list": 1.2,
    "session/node": 1.2,
    "session/renew": 0.64,
    "status/leader": 1,
    "status/peers": 1.1,
    "txn/get": 0.58,
    "txn/get-large": 1,
    "txn/set-many": 1.6,
}


def target(route: str) -> Target:
    return at_least(GOAL, floor=FLOORS.get(route))
