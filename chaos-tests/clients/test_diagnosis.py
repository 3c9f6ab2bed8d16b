"""The lab tells the faults of a test from those of the machine."""

import os
import signal

from lab import Lab, LocalNode, until, wait_for_mesh


def test_only_the_faults_that_the_test_did_not_inject_are_listed() -> None:
    with Lab.of_test() as lab:
        a = LocalNode(lab, "a")
        b, c = (LocalNode(lab, it, f"--seed={a.gossip}") for it in "bc")
        wait_for_mesh([a, b, c])
        b.process.kill()
        os.kill(c.process.popen.pid, signal.SIGSTOP)
        until("deaths", lambda: all(a.find("members", it)["state"] == "dead" for it in "bc"))
        os.kill(c.process.popen.pid, signal.SIGCONT)

        def is_listed(start: str, text: str) -> bool:
            return any(it.startswith(start) and text in it for it in lab.unplanned_faults())

        until("the death", lambda: is_listed("a:", "member c is dead"))
        until("the pause", lambda: is_listed("c:", "stood still"))
        os.kill(c.process.popen.pid, signal.SIGKILL)
        until("the end", lambda: is_listed("c", "has ended with -9"))
        assert not is_listed("b", "has ended")
        # A busy machine can have caused an earlier death, but the last one is the test's.
        until("the injected death", lambda: "member b is dead event" in a.process.errors())
        log = a.process.errors().splitlines()
        assert not is_listed("a:", [it for it in log if "member b is dead event" in it][-1])
