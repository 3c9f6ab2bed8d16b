"""The three hosts with their programs and backlog, and the steps of a round."""

import argparse
import itertools
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from lab import PORT, TIMEOUT, Lab, Process, until, wait_for_mesh

from . import hosts
from .hosts import Host
from .ledger import REQ, Ledger, Verdict

HERE = Path(__file__).parent
BACKLOGS, TASK_BYTES = [f"backlog.{it}" for it in range(6)], 1000
# Once all other messages flow again, a message or reply that takes this long counts as lost.
LATE_SECONDS = 10
# With so many messages in its queue at the node, a subscriber has filled the buffers of TCP.
STALLED_MESSAGES = 200
# In a restart of two hosts, the server's node stays away this long, unless the other exits earlier.
OUTAGE_SECONDS = 10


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
            self._programs.append(_run(host, "threaded", "REP", hosts.THREADED_PORTS["REP"]))
        self._ledger.forget(self._settle())

    def restart(self, host: Host, is_stalled: bool) -> tuple[Verdict, str]:
        """Restarts a node just after each host has begun a job."""
        if is_stalled:
            until(f"a stalled subscriber at {host.name}", partial(self._stall, host))
        requester = _start_requester(host)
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
        verdict = self._judge(host)
        verdict.violations += _complaints(f"threaded REQ at {host.name}", requester)
        verdict.violations += [f"{it} has run again" for it in jobs if counts["begun", it] > 1]
        if code not in ((0, 2) if is_stalled else (0,)):
            verdict.violations.append(f"the drain has ended with {code}")
        return verdict, f"{times}, exit code {code}"

    def restart_two(self, host: Host, server: Host, do_drains_overlap: bool) -> tuple[Verdict, str]:
        """Restarts the node of a host's only servers, and the host's own before that is back."""
        for it in (server, host):
            self._plain[it.name].tell("slow")
        requester, stopping = _start_requester(host), host.process

        def restart_own() -> int:
            stopping.popen.terminate()
            code = stopping.wait()
            host.start()
            return code

        server.process.popen.terminate()
        if do_drains_overlap:
            until(
                f"the drain of {server.name}",
                lambda: host.find("members", server.name).get("state") != "alive",
            )
        else:
            server.process.wait()
        with ThreadPoolExecutor() as pool:
            own_code, server_code = pool.submit(restart_own), server.process.wait()
            _within(OUTAGE_SECONDS, lambda: not stopping.runs())
            server.start()
            codes = [server_code, own_code.result()]

        verdict = self._judge(server, host)
        verdict.violations += _complaints(f"threaded REQ at {host.name}", requester)
        verdict.violations += [f"a drain has ended with {it}" for it in codes if it]
        for it in (server, host):
            self._plain[it.name].tell("fast")
        return verdict, f"exit codes {codes}"

    def burst(self, source: Host, target: Host, name: str) -> tuple[Verdict, str]:
        """Publishes at full speed to a durable subscriber, beside all other traffic."""
        count = self._options.burst
        subscriber = _run(target, "burst", "SUB", hosts.BURST_PORT, name, count)
        publisher = _run(source, "burst", "XPUB", PORT, name, count)
        until("the probes of the burst", lambda: "ready" in subscriber.lines)

        begin = time.monotonic()
        publisher.end_input()
        # The subscriber has a deadline for each message, so the burst needs no certain speed.
        subscriber.popen.wait()
        seconds = time.monotonic() - begin
        assert publisher.runs(), f"the publisher has ended: {publisher.errors()[-400:]}"
        publisher.kill()

        verdict = self._judge()
        verdict.violations += _complaints(f"the burst at {target.name}", subscriber)
        return verdict, f"{count} messages in {seconds:.1f} s"

    def _judge(self, *restarted: Host) -> Verdict:
        names, end = [it.name for it in restarted], self._settle()
        _within(LATE_SECONDS, lambda: not self._ledger.judge(names, end).violations)
        verdict = self._ledger.judge(names, end)
        self._ledger.forget(end)
        return verdict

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


def _run(host: Host, name: str, *arguments: str | int) -> Process:
    return host.run(name, sys.executable, HERE / f"{name}.py", *map(str, arguments))


def _start_requester(host: Host) -> Process:
    """The threads call only during their own node's restart, which saves processor time."""
    requester = _run(host, "threaded", "REQ", hosts.THREADED_PORTS["REQ"])
    until(f"a reply for each thread at {host.name}", lambda: "ready" in requester.lines)
    return requester


def _complaints(title: str, program: Process) -> list[str]:
    """Ends a program that judges itself."""
    program.end_input()
    program.succeed()
    return [f"{title}: {it}" for it in program.lines if it != "ready"]


def _within(seconds: float, condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not (is_met := condition()) and time.monotonic() < deadline:
        time.sleep(0.2)
    return is_met
