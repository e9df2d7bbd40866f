# takes: 70 s
"""A running server finds damage in its log by itself."""

import advice
import doctor
from harness import PRODUCTION, eventually
from machines import followers

SETTING = PRODUCTION.sized(servers=3, agents=0)
VALUE, PAGE_SIZE = b"a value that only one entry has", 4096


def damage(server, whole_page):
    """A clean stop moves the entries from the write-ahead log into the file."""
    eventually(lambda: server.get("/v1/kv/stock/199?stale"))
    server.stop()
    server.start()
    eventually(lambda: server.get("/v1/kv/stock/199"))
    with (server.data / "raft/raft.db").open("r+b") as file:
        position = file.read().rindex(VALUE)
        file.seek(position - position % PAGE_SIZE if whole_page else position)
        file.write(bytes(PAGE_SIZE if whole_page else 1))


def test_an_entry_heals_at_once_and_a_page_at_the_next_start(cluster):
    cluster.expect("damaged", "are missing on its disk")
    leader, (with_entry, with_page) = cluster.leader(), followers(cluster)
    for number in range(200):
        leader.put(f"/v1/kv/stock/{number}", VALUE if number == 100 else b"x" * 100)
    damage(with_entry, whole_page=False)
    damage(with_page, whole_page=True)
    eventually(lambda: "replacing its entries by a snapshot" in with_entry.log.read_text(), seconds=90)
    eventually(lambda: "the log has damaged pages" in with_page.log.read_text(), seconds=90)
    assert "damaged pages" in advice.follow(cluster, leader, doctor.finds(leader, "disk-damaged", with_page))
    for server in (with_page, with_entry):
        server.stop()
        server.start()
        eventually(lambda server=server: server.ask("/v1/kv/stock/100?raw&stale").text == VALUE.decode())
        eventually(lambda server=server: "quarantinedUntil" not in server.get("/v1/internal/debug/log"))
    assert not (with_entry.data / "raft/raft.db.damaged").exists()
    doctor.is_well(leader)
