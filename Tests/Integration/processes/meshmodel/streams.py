"""Denies one caller while connections and requests stay open. Its streams must end, and those of all others go on."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple

from . import model
from .checks import Difference
from .deployment import Deployment
from .world import INSTANCES, TCP_PORTS, Call, Entries, Revocation

#: So many seconds after a deny has arrived, the streams that it ends are gone.
GRACE = 3.5
#: A deny ends its streams within so many seconds.
PROMISE = 5
#: The default timeout of a request. A busy machine may need that long for a whole step.
TIMEOUT = 15


class Stream(NamedTuple):
    call: Call
    service: str
    has_ended: Callable[[], bool]


def arrives(entries: Entries, call: Call) -> set[bool]:
    return {bool(one.arrivals) for one in model.possible(entries, call)}


def listen(real: Deployment, call: Call, stack: contextlib.ExitStack) -> Stream | None:
    """Connects, and sends nothing. Returns None if no byte arrives."""
    http = real.connect(call).http
    try:
        link = stack.enter_context(socket.create_connection((http.host, http.port), 2))
        if not link.recv(4096):
            return None
    except OSError:
        return None
    link.setblocking(False)

    def has_ended() -> bool:
        try:
            while link.recv(4096):
                pass
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    return Stream(call, "db", has_ended)


def request(real: Deployment, call: Call, stack: contextlib.ExitStack) -> Stream:
    """Sends a request that its service does not answer for now."""
    held, connection = call.adding("x-hold", "1"), stack.enter_context(real.connect(call))
    threading.Thread(target=real.send, args=(held, connection), daemon=True).start()
    instance, ended = real.held_requests.get(timeout=20)
    return Stream(call, INSTANCES[instance].service, ended.is_set)


def during_revocation(
    real: Deployment, calls: Sequence[Call], choose: Callable[[list[tuple[str, str]]], Revocation], patience: float
) -> Difference | None:
    """`choose` gets the source and the service of each open stream."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(real.holding())
        streams: list[Stream] = []
        opened = time.monotonic()
        for call in calls:
            wanted = arrives(real.entries, call)
            if call.port not in TCP_PORTS:
                streams += [request(real, call, stack)] if wanted == {True} else []
            elif bool(stream := listen(real, call, stack)) not in wanted:
                return Difference("wrong admission of a silent caller", call, f"it gets bytes: {bool(stream)}")
            elif stream:
                streams.append(stream)
        if not streams:
            return None
        revocation = choose([(one.call.source, one.service) for one in streams])
        if revocation.ends_tokens:
            stack.enter_context(real.without_tokens(revocation.service))
        real.write(revocation.applied(real.entries))
        real.settle()
        denied = [one for one in streams if (one.call.source, one.service) == revocation[:2]]
        start = time.monotonic()
        time.sleep(GRACE)
        while time.monotonic() < start + min(patience, PROMISE) and not all(one.has_ended() for one in denied):
            time.sleep(0.1)
        for one in streams:
            has_ended = one.has_ended()
            may_time_out = one.call.port not in TCP_PORTS and time.monotonic() > opened + TIMEOUT
            may_drain = real.drains_at_denies and one.service == revocation.service
            if has_ended != (one in denied) and not (has_ended and (may_time_out or may_drain)):
                kind = "a stream outlives a deny" if one in denied else "a deny ends another caller's stream"
                return Difference(kind, one.call, f"at {one.service}, after {json.dumps(revocation._asdict())}")
    return None
