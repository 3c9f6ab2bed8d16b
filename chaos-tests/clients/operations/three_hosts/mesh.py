"""The three hosts with their programs and backlog, and the restart of one node."""

import argparse
import itertools
import json
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from lab import TIMEOUT, Lab, Process, until, wait_for_mesh

from . import hosts
from .hosts import Host
from .ledger import REQ, Ledger, Verdict

HERE = Path(__file__).parent
BACKLOGS, TASK_BYTES = [f"backlog.{it}" for it in range(6)], 1000
# Once all other messages flow again, a message or reply that takes this long counts as lost.
LATE_SECONDS = 10
# With so many messages in its queue at the node, a subscriber has filled the buffers of TCP.
STALLED_MESSAGES = 200


class Mesh:
    def __init__(self, lab: Lab, options: argparse.Namespace) -> None:
        self.hosts = hosts.create(lab)
        self._lab, self._options, self._ledger = lab, options, Ledger()
        self._plain: dict[str, Process] = {}
        self._programs: list[Process] = []
        self._jobs, self._backlog = itertools.count(), options.backlog // len(BACKLOGS)

    def open(self) -> None:
        for host in self.hosts:
            host.start()
        wait_for_mesh(self.hosts)
        for queue in BACKLOGS:
            pusher = self._command("push", queue, "--ack")
            for _ in range(self._backlog):
                pusher.tell("x" * TASK_BYTES)
            pusher.end_input()
            pusher.succeed()
        pause, ports = str(self._options.request_pause), json.dumps(hosts.PORTS)
        for host in self.hosts:
            self._plain[host.name] = self._start(host, "plain", pause, ports)
            self._start(host, "library", str(self._options.job_seconds))
        self._ledger.forget(self._settle())

    def restart(self, host: Host, is_stalled: bool) -> tuple[Verdict, str]:
        """Restarts a node just after each host has begun a job."""
        if is_stalled:
            until(f"a stalled subscriber at {host.name}", partial(self._stall, host))
        jobs, counts = [self._push_job(it) for it in self.hosts], self._ledger.jobs
        until("the start of the jobs", lambda: all(counts["begun", it] for it in jobs))
        begin = time.monotonic()
        host.process.popen.terminate()
        code, stopped = host.process.popen.wait(TIMEOUT), time.monotonic()
        host.start()
        until(f"the start of {host.name}", host.is_ready)
        times = f"drain {stopped - begin:4.1f} s, start {time.monotonic() - stopped:3.1f} s"
        self._plain[host.name].tell("unstall")
        until("the end of the jobs", lambda: all(counts["finished", it] for it in jobs))
        end = self._settle()
        _within(LATE_SECONDS, lambda: not self._ledger.judge(host.name, end).violations)
        verdict = self._ledger.judge(host.name, end)
        self._ledger.forget(end)
        verdict.violations += [f"{it} has run again" for it in jobs if counts["begun", it] > 1]
        if code not in ((0, 2) if is_stalled else (0,)):
            verdict.violations.append(f"the drain has ended with {code}")
        return verdict, f"{times}, exit code {code}"

    def _start(self, host: Host, name: str, *arguments: str) -> Process:
        command = sys.executable, str(HERE / f"{name}.py"), host.name, hosts.before(host.name)
        process = host.run(name, *command, *arguments, on_line=partial(self._ledger.add, host.name))
        self._programs.append(process)
        return process

    def _command(self, *words: str) -> Process:
        flags = f"--node={self.hosts[0].address}", "--key=mesh/mesh.key_secret"
        return self._lab.start(words[0], [self._lab.zmesh, *words, *flags])

    def _push_job(self, host: Host) -> str:
        job = f"job {host.name} {next(self._jobs)}"
        self._command("push", f"job.{host.name}", job, "--ack").succeed()
        return job

    def _stall(self, host: Host) -> bool:
        self._plain[host.name].tell("stall")
        return any(it["queue_messages"] >= STALLED_MESSAGES for it in host.list("connections"))

    def _settle(self) -> float:
        """Waits as an operator does before the next restart. Returns when all was well again."""
        wait_for_mesh(self.hosts)
        until("the copies of the backlog", self._has_copies)
        until("the whole backlog", self._has_backlog)
        self._wait_for_traffic(time.monotonic())
        # Programs report in batches, so only later messages prove that the ledger is complete.
        self._wait_for_traffic(end := time.monotonic())
        return end

    def _has_copies(self) -> bool:
        # The backlog has no workers, so `check` is never OK.
        (check := self._command("check", "--json")).wait()
        findings = {it["name"] for it in json.loads("".join(check.lines))["findings"]}
        return not findings & {"data_moving", "move_stuck", "queue_without_replica"}

    def _has_backlog(self) -> bool:
        waiting = {it["name"]: it["ready"] for it in self.hosts[0].list("queues")}
        return all(waiting.get(it, 0) == self._backlog for it in BACKLOGS)

    def _wait_for_traffic(self, since: float) -> None:
        silent = partial(self._ledger.silent, since)
        if _within(TIMEOUT, lambda: all(it.route.sender == REQ for it in silent())):
            _within(LATE_SECONDS, lambda: not silent())
            for flow in silent():
                self._plain[flow.source].tell("reopen")
            _within(TIMEOUT, lambda: not silent())
        for it in self._programs:
            assert it.runs(), f"{it.log.stem} has ended: {it.errors()[-400:]}"
        assert not silent(), f"nothing arrives from {', '.join(map(str, silent()))}"


def _within(seconds: float, condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not (is_met := condition()) and time.monotonic() < deadline:
        time.sleep(0.2)
    return is_met
