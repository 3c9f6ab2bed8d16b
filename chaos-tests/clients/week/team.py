"""The programs of a small team, and what its operator does in an ordinary week."""

import os
import random
import threading
import time
from collections import Counter
from collections.abc import Callable

from lab import Lab, Process, until, wait_for_mesh

from .hosts import Mesh

# The times of the alerts are real, so these are, too. Cron pauses for longer than an alert waits.
CRON_SECONDS, REQUEST_SECONDS, DEPLOY_SECONDS = 90, 4, 10
BAD_INPUT = 0.1
# Without its time limit, a video would take long enough to fire an alert.
JOB_WARN_SECONDS, VIDEO_SECONDS = 60, 200
# Videos and bursts of webhooks come this often.
BATCH_SECONDS, WEBHOOKS = 300, 30

WORKERS = {
    "prices": ("reply", "sleep 0.2; grep -v bad"),
    "search": ("reply", "cat"),
    # Each invoice needs a second attempt.
    "invoices": ("pull", 'test "$TASK_DELIVERY" -gt 1'),
}


class Team:
    def __init__(self, lab: Lab, day_seconds: float) -> None:
        self.production = Mesh(lab, "zmesh", ["a", "b", "c"])
        self.staging = Mesh(lab, "zmesh-staging", ["x", "y"])
        self.hosts = self.production.hosts + self.staging.hosts
        self.day_seconds = day_seconds
        self.is_mailer_slow = False
        # How often each program has run, and how often with success.
        self.runs: Counter[str] = Counter()
        self.successes: Counter[str] = Counter()
        self._workers: dict[str, Process] = {}
        self._random = random.Random(os.environ.get("TEST_SEED", "0"))
        self._closed = threading.Event()

    def open(self) -> None:
        self.production.add_rule("reports", {"warn-after": 1.25 * self.day_seconds})
        self.production.add_rule("mails", {"warn-after": 2 * CRON_SECONDS})
        self.production.add_rule("thumbs", {"warn-after": JOB_WARN_SECONDS})
        self.production.add_rule("videos", {"warn-after": JOB_WARN_SECONDS, "time-limit": 3600})
        self.production.start()
        self.staging.start()
        for name in WORKERS:
            self.start_worker(name)
        a, b, c = self.production.hosts
        video = f"--command=sleep {VIDEO_SECONDS}; echo done"
        # The deployments leave these running. Each prints a line for a message or task.
        self._receivers = [
            c.daemon("sub", "news"),
            b.script("webhooks"),
            b.daemon("pull", "videos", "--concurrency=2", video),
        ]
        hasty = "request", "prices", "tea", "--deadline=50ms"
        programs: list[tuple[str, float, Callable[[], bool]]] = [
            ("prices", REQUEST_SECONDS, lambda: a.run("request", "prices", self._article())),
            ("search", 2 * REQUEST_SECONDS, lambda: a.run("request", "search", "tea")),
            ("impatient client", 3 * REQUEST_SECONDS, lambda: not c.run(*hasty)),
            ("news", 30, lambda: a.run("pub", "news", "hello", "--ack")),
            ("reports", self.day_seconds / 6, lambda: self.push("reports")),
            ("invoices", max(self.day_seconds / 2, 180), lambda: self.push("invoices")),
            ("mails", 20, lambda: self.push("mails")),
            ("videos", BATCH_SECONDS, lambda: self.push("videos")),
            ("webhooks", BATCH_SECONDS, lambda: all(map(self.push, ["webhooks"] * WEBHOOKS))),
            ("cron", CRON_SECONDS, self._send_mails),
        ]
        # A short week would otherwise end before their first tasks do.
        for queue in ["videos", *["webhooks"] * WEBHOOKS]:
            self.push(queue)
        for it in programs:
            threading.Thread(target=self._repeat, args=it, daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        for it in self.hosts:
            it.remove()

    def assert_working(self) -> None:
        """A week without alerts proves nothing if the programs have not run."""
        for name, runs in self.runs.items():
            assert self.successes[name] > runs / 2, f"{name} has mostly failed"
        for it in [*self._receivers, *self._workers.values()]:
            assert it.runs(), f"{it.log.stem} has ended: {it.errors()[-400:]}"
        for it in self._receivers:
            assert it.lines, f"{it.log.stem} has got nothing"

    def push(self, queue: str) -> bool:
        return self.hosts[0].run("push", queue, "task", "--ack")

    def start_worker(self, name: str, broken_command: str = "") -> None:
        verb, command = WORKERS[name]
        self._workers[name] = self.hosts[1].daemon(
            verb, name, f"--command={broken_command or command}"
        )

    def stop_worker(self, name: str) -> None:
        worker = self._workers.pop(name)
        worker.popen.terminate()
        worker.wait()

    def deployment(self) -> None:
        """The old workers stop before the new ones start, so a few requests fail."""
        for name in WORKERS:
            self.stop_worker(name)
        time.sleep(DEPLOY_SECONDS)
        for name in WORKERS:
            self.start_worker(name)

    def rolling_restart(self) -> None:
        for host in self.production.hosts:
            host.restart()
            wait_for_mesh(self.production.hosts)
            until("an OK of `zmesh check`", lambda: self.hosts[0].run("check"))

    def night(self) -> None:
        host = self.hosts[1]
        assert host.run("backup", "nightly.zmesh"), "the backup has failed"
        assert host.work_off("reports"), "the nightly job has done nothing"

    def _send_mails(self) -> bool:
        if not self.is_mailer_slow:
            return self.hosts[1].work_off("mails")
        # Cron stops the worker at half time. So neither its run nor its pause lasts a minute.
        worker = self.hosts[1].daemon("pull", "mails", f"--command=sleep {CRON_SECONDS / 3}")
        time.sleep(CRON_SECONDS / 2)
        worker.popen.terminate()
        return False

    def _article(self) -> str:
        return "bad" if self._random.random() < BAD_INPUT else self._random.choice(["tea", "rice"])

    def _repeat(self, name: str, seconds: float, program: Callable[[], bool]) -> None:
        begin = time.monotonic()
        while not self._closed.wait(seconds - (time.monotonic() - begin) % seconds):
            self.successes[name] += program()
            self.runs[name] += 1
