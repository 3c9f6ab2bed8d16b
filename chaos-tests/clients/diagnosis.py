"""Explains a failed test: the faults that it did not inject, and the command that repeats it.

A busy machine pauses nodes, and their peers then declare them dead.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

# Nodes can still log an injected fault for this long after its end.
AFTERMATH_SECONDS = 2
FAULTS = {signal.SIGSTOP, signal.SIGKILL, signal.SIGTERM, signal.SIGINT}
# A line of a node's log, as text or JSON. The groups are its time, and the name of a dead member.
FAULT_LINE = re.compile(
    r"(\d{4}-[\d-]+T[\d:.]+)Z.*(?:this process stood still|member (\S+) is dead.*member\.dead)"
)


class Popen(subprocess.Popen[str]):
    """A process that remembers the signals of the test. `kill` and `terminate` send them, too."""

    def __init__(self, command: Sequence[str | Path], **options: Any) -> None:
        # The time of each change, and whether the test has paused or ended the process with it.
        self.changes = [(time.time() + AFTERMATH_SECONDS, False)]
        super().__init__(command, text=True, **options)

    def send_signal(self, sig: int) -> None:
        if sig == signal.SIGCONT:
            self.changes.append((time.time() + AFTERMATH_SECONDS, False))
        elif sig in FAULTS and self.poll() is None:
            self.changes.append((time.time(), True))
        super().send_signal(sig)


def unplanned_faults(nodes: Sequence[tuple[str, Popen, str]]) -> Iterator[str]:
    """`nodes` has the name, the process and the log of each start of a node, in order."""

    def is_injected(victim: str, at: float) -> bool:
        changes = (it for name, popen, _ in nodes if name == victim for it in popen.changes)
        return [False, *(is_fault for since, is_fault in changes if since <= at)][-1]

    for name, popen, log in nodes:
        for line in log.splitlines():
            if found := FAULT_LINE.search(line):
                at = datetime.fromisoformat(found[1] + "+00:00").timestamp()
                if not is_injected(found[2] or name, at):
                    yield f"{name}: {line}"
        if popen.poll() and not popen.changes[-1][1]:
            yield f"{name} has ended with {popen.returncode}"


def command(*arguments: str) -> str:
    """A shell command that runs Python with these arguments, in the setting of this run."""
    names = ["TEST_SEED", "TEST_ZMESH", "PYTHONPATH"]
    variables = [f"{it}={shlex.quote(os.environ[it])}" for it in names if it in os.environ]
    words = " ".join([*variables, shlex.join([sys.executable, *arguments])])
    return f"(cd {shlex.quote(os.getcwd())} && {words})"
