"""Stops one instance. Calls must reach another one if there is any, and no service that was not meant."""

import json
from collections.abc import Callable, Sequence

from . import model
from .checks import Difference, describe
from .deployment import Deployment
from .world import TCP_PORTS, Call, Failure, Outcome

#: Each call is sent so often, because a balancer takes the instances in turn.
REPEATS = 3


def must_move(ways: list[model.Way], failed: str) -> bool:
    return all(way.may_move and way.meant - {failed} for way in ways)


def broken_promise(seen: Outcome, ways: list[model.Way], failed: str) -> str:
    meant = {instance for way in ways for instance in way.meant} - {failed}
    if any(arrival.instance not in meant for arrival in seen.arrivals):
        return "a call reaches an instance that was not meant"
    if must_move(ways, failed) and (seen.status, len(seen.arrivals)) != (200, 1):
        return f"a call has the status {seen.status}, and arrives {len(seen.arrivals)} times"
    return ""


def during_failure(
    real: Deployment, calls: Sequence[Call], choose: Callable[[list[str]], Failure]
) -> tuple[Difference | None, int]:
    """`choose` gets an instance for each call that can reach it. Also returns how many calls had to go around it."""
    requests = [call.without("x-status") for call in calls if call.port not in TCP_PORTS]
    ways = {call: model.predict(real.entries, call) for call in requests}
    reached = {
        call: sorted({arrival.instance for way in own for one in way.outcomes for arrival in one.arrivals})
        for call, own in ways.items()
    }
    instances = [instance for call in ways for instance in reached[call]]
    replaceable = [instance for call in ways for instance in reached[call] if must_move(ways[call], instance)]
    if not instances:
        return None, 0
    failure = choose(replaceable or instances)
    affected = [call for call in ways if failure.instance in reached[call]]
    # The others take all their attempts, which is slow.
    moving = [call for call in affected if must_move(ways[call], failure.instance)]
    with real.failing(failure):
        for call in moving * REPEATS + [call for call in affected if call not in moving][:2]:
            seen, text = real.observe(call)
            if kind := broken_promise(seen, ways[call], failure.instance):
                details = describe(f"{seen} {text}", [json.dumps(failure._asdict())])
                return Difference(f"during a failure, {kind}", call, details), len(moving)
    return None, len(moving)
