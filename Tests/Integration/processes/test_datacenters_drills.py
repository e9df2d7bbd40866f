# takes: 240 s
"""The primary's backup is restored into a test server without `drill = true`, and that one resumes its link."""

import doctor
import pytest
from datacenters import LINK_WARNINGS, Datacenter, running
from harness import eventually, stays
from rivals import found


def test_a_secondary_waits_for_the_original_and_returns_to_it(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (primary, secondary):
        for one in (primary, secondary):
            one.expect(LINK_WARNINGS, "two clusters with the same key")
        secondary.join(primary)
        original, revoked = primary.any_server(), primary.token()
        secondary.agrees_with(primary)
        original.serai("snapshot", "save", folder / "backup")
        (copy,) = found(primary)
        copy.serai("snapshot", "restore", folder / "backup")
        copy.serai("datacenter", "resume", "dc2")
        for server in (original, copy):
            server.put("/v1/kv/side", server.name)

        def side():
            answer = secondary.agent().ask("/v1/kv/side?raw&dc=dc1", timeout=30)
            return answer.text if answer.ok else None

        stays(lambda: side() == original.name, seconds=6, pause=0.5)
        original.kill()
        secondary.any_server().stop()
        secondary.any_server().start()
        stays(lambda: side() is None, seconds=8, pause=0.5)
        original.start()
        eventually(lambda: original.delete(f"/v1/acl/token/{revoked.accessor}"))
        eventually(lambda: side() == original.name and not secondary.knows(revoked))

        later = primary.token()
        secondary.agrees_with(primary)
        original.kill()
        eventually(lambda: side() == copy.name, seconds=90, pause=1)
        eventually(lambda: "it is a copy" in str(doctor.ask(secondary.agent())))
        eventually(lambda: "held" in secondary.agent().serai("datacenter", "list", check=False).stdout)
        original.start()
        eventually(lambda: original.delete(f"/v1/acl/token/{later.accessor}"))
        eventually(lambda: side() == original.name and not secondary.knows(later))
        stays(lambda: side() == original.name, seconds=4, pause=0.5)


@pytest.mark.parametrize("ending", ["return", "take-over"])
def test_a_secondary_takes_the_changes_of_a_copy_only_after_a_take_over(folder, ending):
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (primary, secondary):
        for one in (primary, secondary):
            one.expect(LINK_WARNINGS, "two clusters with the same key")
        secondary.join(primary)
        original, token = primary.any_server(), primary.token()
        secondary.agrees_with(primary)
        original.serai("snapshot", "save", folder / "backup")
        original.kill()
        (copy,) = found(primary)
        copy.serai("snapshot", "restore", folder / "backup")
        copy.serai("datacenter", "resume", "dc2")
        eventually(lambda: "it is a copy" in str(secondary.links()["dc1"]["Warnings"]), seconds=90, pause=1)
        eventually(lambda: secondary.any_server().logged("another past, but the same shared records"))

        copy.delete(f"/v1/acl/token/{token.accessor}")
        eventually(lambda: "its changes wait" in str(doctor.ask(secondary.agent())), pause=1)
        assert secondary.knows(token)
        if ending == "take-over":
            copy.serai("operator", "raft", "take-over", "-data-dir", copy.data, "-confirm")
            eventually(lambda: not secondary.knows(token))
        else:
            original.start()
            later = eventually(lambda: original.put("/v1/acl/token", {}))["AccessorID"]
            eventually(lambda: secondary.agent().ask(f"/v1/acl/token/{later}").ok)
            assert secondary.knows(token)
        secondary.copy_is("current")
