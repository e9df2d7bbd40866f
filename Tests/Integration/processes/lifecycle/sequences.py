"""Chooses sequences of steps. A step is an operation and the role of its site, such as `recover@secondary`."""

import itertools
import os
import random
import time
from collections.abc import Iterator

from harness import Failed
from harness.waiting import SEED

from .tables import ALONE, OPERATIONS, ROLES

SEARCHED_LENGTH = 8
#: These run only if they are named.
VERSION_CHANGES = {"upgrade", "roll_back"}
#: Three sites take much CPU time, so by default they get only these operations.
QUICK = [
    "disconnect", "export", "join", "leave", "peer_again", "promote", "restart_servers", "restore_and_accept",
    "restore_in_place", "rotate_key", "undo_mistake", "withdraw",
]  # fmt: skip


def chosen_from() -> list[str]:
    return sorted(set(OPERATIONS) - VERSION_CHANGES)


def can_hit(name: str, role: str) -> bool:
    roles = OPERATIONS[name].roles
    return roles == ROLES if role == ALONE else role in roles


def aimed(name: str, dice: random.Random) -> str:
    return f"{name}@{dice.choice(OPERATIONS[name].roles)}"


def named(word: str, dice: random.Random) -> list[str]:
    """The steps for one word of LIFECYCLE_OPERATIONS. Without a role, the seed chooses one."""
    name, _, role = word.partition("@")
    known = chosen_from()
    if name != "all" and name not in OPERATIONS:
        raise Failed(f"LIFECYCLE_OPERATIONS has {name}; write all, or some of {','.join(known)}")
    names = dice.sample(known, len(known)) if name == "all" else [name]
    if not role:
        return [aimed(one, dice) for one in names]
    if steps := [f"{one}@{role}" for one in names if can_hit(one, role)]:
        return steps
    roles = sorted(set().union(*(OPERATIONS[one].roles for one in names)))
    raise Failed(f"LIFECYCLE_OPERATIONS has {word}; after the @, write one of {', '.join(roles)}")


def sequences(length: int, *, alone: bool) -> Iterator[tuple[int, list[str]]]:
    """Each comes with its seed. With `alone`, the default sequence is for a site without a link or a peer."""
    if given := os.environ.get("LIFECYCLE_OPERATIONS"):
        dice = random.Random(SEED)
        yield SEED, [step for word in given.split(",") for step in named(word, dice)]
    elif minutes := os.environ.get("LIFECYCLE_MINUTES"):
        end = time.monotonic() + 60 * float(minutes)
        # The copies of `--repeat` have neighbouring seeds, and must not search the same sequences.
        for seed in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(SEED + 1000 * length, 100)):
            dice = random.Random(seed)
            yield seed, [aimed(name, dice) for name in dice.choices(chosen_from(), k=SEARCHED_LENGTH)]
    else:
        dice = random.Random(f"{SEED} {length}")
        if alone:
            names = [name for name in chosen_from() if can_hit(name, ALONE)]
            yield SEED, [f"{name}@{ALONE}" for name in dice.sample(names, length)]
        else:
            yield SEED, [aimed(name, dice) for name in dice.sample(QUICK, length)]
