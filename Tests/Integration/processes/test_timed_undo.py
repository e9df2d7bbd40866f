# takes: 45 s
# alone: it measures a time that the manual promises
"""A deleted tree of 100,000 keys comes back within 30 s, and other writes don't notice."""

import concurrent.futures
import random
import threading
import time

from undoing import last_index, tree, undo, write_tree


def test_a_large_tree_comes_back_beside_other_writes(cluster):
    agent, dice, over = cluster.agent(), random.Random(1), threading.Event()
    owner, other = (cluster.token(f'key_prefix "{name}/" {{ policy = "write" }}') for name in ("shop", "other"))
    keys = {f"shop/{number % 100}/item-{number}": (dice.randbytes(128), number) for number in range(100_000)}
    write_tree(agent, keys, owner)

    def term():
        return agent.get("/v1/operator/servers")["Term"]

    def write_beside():
        waits = []
        while not over.wait(0.01):
            began = time.monotonic()
            cluster.agent(2).put("/v1/kv/other/count", len(waits), token=other)
            waits.append(time.monotonic() - began)
        return waits

    before = term()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        beside = pool.submit(write_beside)
        try:
            agent.delete("/v1/kv/shop/?recurse", token=owner)
            began = time.monotonic()
            report = undo(agent, last_index(agent, "key:shop/", owner), token=owner)
            took = time.monotonic() - began
        finally:
            over.set()
    waits = beside.result()
    print(f"undo: {took:.1f} s; {len(waits)} other writes, the slowest {max(waits):.2f} s")
    is_whole = tree(agent, "shop/") == keys
    assert is_whole and report["Written"] == len(keys)
    assert took < 30 and term() == before
