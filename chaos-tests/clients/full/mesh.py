"""The mesh under test: its settings, the waits of an operator, and the measurement of a phase."""

import json
import math
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import lab
import zmq

from . import hosts, table
from .data import VALUE_BYTES, Data
from .hosts import Host
from .table import Row
from .traffic import BACKLOG, Traffic

KEY = "mesh/mesh.key_secret"
ADDED_SETTINGS = {
    "key": [KEY],
    "tasks-budget": "2GiB",
    "kept-size": "2GiB",
    "topic": [{"prefix": "state.", "keep": 1}],
    "log": "info,zmesh_node::driver::steps=debug",
    "log-format": "json",
}
# The workers are away on purpose.
EXPECTED_FINDINGS = {"queue_without_workers"}
ALARMS = ("disk keeps failing", "data thread hangs", "failed and returned several times")
MB = 1e6
# Links that carry the data more often than this in one phase make no progress.
MOST_MOVES = 5


@dataclass
class Phase:
    name: str
    began: float
    link_bytes: int
    figures: dict[Row, float] = field(default_factory=dict)
    # Times of acks count from this moment, or from the first report of this host's death.
    acks_from: float = 0
    victim: Host | None = None
    # A phase that only fills or empties the mesh has fast disks, and no targets.
    has_targets: bool = True


class Limit:
    """A time limit that begins again if `progress` has risen meanwhile."""

    def __init__(self, seconds: float, progress: Callable[[], int]) -> None:
        self._seconds = seconds
        self._progress = progress
        self._reached = progress()
        self._deadline = time.monotonic() + seconds

    def is_over(self) -> bool:
        if time.monotonic() < self._deadline:
            return False

        reached = self._progress()
        if reached <= self._reached:
            return True

        self._reached = reached
        self._deadline = time.monotonic() + self._seconds
        return False


class Mesh:
    def __init__(
        self, place: lab.Lab, data: Data, disk_rate: int, limit_seconds: float, drain_seconds: int
    ) -> None:
        self.lab, self.data, self.traffic = place, data, Traffic()
        self.nodes: list[Host] = []
        self.failures: list[str] = []
        self.figures: dict[str, dict[Row, float]] = {}
        # The memory of a node that has all data, and has never moved any.
        self.full_bytes = 1 << 62
        self._hosts: dict[str, Host] = {}
        self._disk_rate, self._limit_seconds = disk_rate, limit_seconds
        self._settings = {**settings_of_init(place), **ADDED_SETTINGS}
        self.drain_seconds, self._settings["drain-timeout"] = drain_seconds, f"{drain_seconds}s"
        self._password = place.run("key", "--http-password", KEY)
        self._phase = Phase("start", time.time(), 0)

    def add_nodes(self, count: int) -> None:
        first = len(self._hosts) + 1
        new = [Host(self.lab, f"host{it}", self._settings) for it in range(first, first + count)]
        self.nodes += new
        for node in self.nodes:
            node.settings["seed"] = [it.gossip for it in self.nodes if it is not node]
        for node in new:
            self._hosts[node.name], node.password = node, self._password
            node.limit_disk(self._disk_rate if self._phase.has_targets else 0)
            node.start()

    def destroy(self, nodes: Sequence[Host]) -> None:
        self.nodes = [it for it in self.nodes if it not in nodes]
        for node in nodes:
            node.kill()
        for node in nodes:
            node.process.wait()
            shutil.rmtree(node.disk)

    def owner(self) -> Host:
        """The owner of the backlog."""
        explained = json.loads(self.command("explain", BACKLOG, "--json"))
        return self._hosts[explained["owner"]]

    def do_without(self, node: Host) -> None:
        """Prepares for the absence of a node. Each of the other two then holds all data."""
        others = [it for it in self.nodes if it is not node]
        self.traffic.use(others[0])
        for it in others:
            it.rest_bytes = self.full_bytes

    def start_command(self, *words: str) -> lab.Process:
        target = [f"--node={self.nodes[0].address}", f"--key={KEY}"]
        return self.lab.start(words[0], [self.lab.zmesh, *words, *target])

    def command(self, *words: str, progress: Callable[[], int] = lambda: 0) -> str:
        process = self.start_command(*words)
        limit = Limit(self._limit_seconds, progress)
        while process.runs() and not limit.is_over():
            with suppress(subprocess.TimeoutExpired):
                process.popen.wait(1)

        process.popen.kill()
        process.succeed()
        return "\n".join(process.lines)

    def fail(self, text: str) -> None:
        if (failure := f"{self._phase.name}: {text}") not in self.failures:
            self.failures.append(failure)
            print(f"  FAILURE: {text}", flush=True)

    def wait(self, obstacle: Callable[[], object]) -> None:
        """Waits until nothing is in the way. At the time limit, the run fails, but goes on."""
        limit = Limit(self._limit_seconds, self._moved_tenths)
        pause = 0.02
        while True:
            try:
                if not (found := obstacle()):
                    return
            except OSError as error:
                found = error
            if limit.is_over():
                return self.fail(f"no progress for {self._limit_seconds:.0f} s: {found}")
            time.sleep(pause := min(1.4 * pause, 0.5))

    def _moved_tenths(self) -> int:
        """The bytes on links in this phase, in tenths of the data. Small operations add less."""
        size = self.data.tasks * self.data.task_bytes + self.data.values * VALUE_BYTES
        moved = hosts.link_bytes() - self._phase.link_bytes
        return min(10 * moved // max(size, 1), 10 * MOST_MOVES)

    def await_check(self) -> None:
        self.wait(lambda: [f"{it.name} is not ready" for it in self.nodes if not it.is_ready()])
        self.wait(self._findings)

    def await_rest(self) -> None:
        """Also counts the copies, so that no figure depends on what `zmesh check` knows."""
        self.await_check()
        self.wait(self._lacking_copies)
        now = time.time()
        self.wait(lambda: self.traffic.unacked(sent_before=now)[:1])

    def _findings(self) -> list[str]:
        check = self.start_command("check", "--json", f"--members={len(self.nodes)}")
        if check.wait() == 0:
            return []
        findings = json.loads("".join(check.lines))["findings"]
        findings = [it for it in findings if it["name"] not in EXPECTED_FINDINGS]
        for it in findings:
            if it["name"].endswith("disk_failing"):
                self.fail(f"`zmesh check` reports {it['name']}")
        return [it["text"] for it in findings if it["level"] != "minor"]

    def _lacking_copies(self) -> dict[str, float]:
        lines = [line for it in self.nodes for line in it.http("/metrics").splitlines()]

        def total(name: str) -> float:
            return sum(float(it.split()[-1]) for it in lines if it.startswith(name))

        lacking = {
            "missing tasks": self.data.tasks + self.data.queues - total("zmesh_tasks{"),
            "missing copies of values": 2 * self.data.values - total("zmesh_kept_topics"),
            "queues without a replica": total('zmesh_work_queues{copy="incomplete"'),
        }
        return {what: count for what, count in lacking.items() if count > 0}

    @contextmanager
    def phase(self, name: str, has_targets: bool = True) -> Iterator[Phase]:
        print(f"\n{name} ({time.strftime('%T', time.gmtime())})", flush=True)
        self._phase = phase = Phase(name, time.time(), hosts.link_bytes(), has_targets=has_targets)
        for node in self.nodes:
            node.limit_disk(self._disk_rate if has_targets else 0)
        try:
            yield phase
        except (AssertionError, OSError, zmq.ZMQError) as error:
            self.fail(repr(error))
        sent = hosts.link_bytes() - phase.link_bytes
        print(f"  {time.time() - phase.began:.1f} s, {sent / MB:.0f} MB on links")
        self._measure_hosts(phase)
        self._read_logs(phase)
        self._measure_acks(phase)
        if has_targets:
            self.figures[name] = phase.figures
            table.show({name: phase.figures})

    def _measure_hosts(self, phase: Phase) -> None:
        for it in self._hosts.values():
            peak, step_ms = it.take_peak_bytes(), it.take(hosts.LONGEST_STEP_NS) / 1e6
            if it not in self.nodes:
                continue
            # Memory that a move has left behind must not pass as memory at rest.
            it.rest_bytes = min(max(it.rest_bytes, it.memory(), 1), self.full_bytes)
            written = it.take(hosts.DISK_BYTES)
            if phase.name == "fill" and not (written and step_ms):
                self.fail(f"the preloaded library has no effect on {it.name}")
            print(
                f"  {it.name}: {written / MB:.0f} MB written; longest step {step_ms:.0f} ms; "
                f"memory {it.memory() / MB:.0f} MB, peak {peak / MB:.0f}, "
                f"at rest {it.rest_bytes / MB:.0f}"
            )
            if start_ms := it.take(hosts.START_NS) / 1e6:
                print(f"  {it.name}: {start_ms:.0f} ms to read its disk, before the first step")
            for row, figure in ((Row.STEP, step_ms), (Row.MEMORY, peak / it.rest_bytes)):
                phase.figures[row] = max(figure, phase.figures.get(row, 0))

    def _read_logs(self, phase: Phase) -> None:
        steps: dict[str, list[int]] = {}
        reports = []
        for host in self._hosts.values():
            for moment, entry in host.take_log():
                dead = (
                    self._hosts[entry["subject"]] if entry.get("event") == "member.dead" else None
                )
                if (dead and dead.ran_at(moment)) or any(it in entry["message"] for it in ALARMS):
                    self.fail(f"{host.name} reports: {entry['message']}")
                elif dead and dead is phase.victim:
                    reports.append(moment)
                elif "step_ms" in entry:
                    steps.setdefault(entry["input"], []).append(entry["step_ms"])
        if phase.victim and not reports:
            self.fail(f"no node has reported the death of {phase.victim.name}")
        phase.acks_from = min(reports, default=phase.acks_from)
        for name, times in sorted(steps.items(), key=lambda it: -max(it[1]))[:5]:
            print(f"  {len(times)} long steps of up to {max(times)} ms: {name}")

    def _measure_acks(self, phase: Phase) -> None:
        """An operation without an ack counts with the time that it has waited so far."""
        now, slowest = time.time(), {}
        for it in self.traffic.operations:
            if it.acked > phase.began and phase.acks_from < math.inf:
                row = Row.BACKLOG_ACK if it.name == BACKLOG else Row.OTHER_ACK
                seconds = min(it.acked, now) - max(it.sent, phase.acks_from)
                if seconds > phase.figures.get(row, 0):
                    phase.figures[row], slowest[row] = seconds, it
        for it in slowest.values():
            print(f"  slowest: {it.name}, sent after {it.sent - phase.began:.1f} s")


def settings_of_init(place: lab.Lab) -> dict[str, Any]:
    """All but the addresses. Clients need no key, which saves the processor time of the test."""
    hosts = [f"{it}.example.org" for it in "abc"]
    # A mesh that is upgraded has the settings of its first release.
    place.start("init", [place.node, "init", "--plain-clients=loopback", *hosts]).succeed()
    text = (place.folder / "mesh/a.example.org.toml").read_text()

    def parse(part: str) -> dict[str, Any]:
        pairs = (it.split(" = ") for it in part.splitlines() if it and not it.startswith("#"))
        return {key: json.loads(value) for key, value in pairs if key not in ("bind", "advertise")}

    settings, *rules = map(parse, text.split("[[work-queue]]\n"))
    return {**settings, "work-queue": rules}
