"""Three nodes with the settings of `zmesh init` and a hard memory limit, and their figures."""

import json
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import lab
from full.mesh import KEY, settings_of_init

from .programs import SCAN_BYTES

MIB = 1 << 20
MEMORY_BYTES = 256 * MIB
# The four pages that are on their way when the budget fills can exceed it.
ARRIVING_BYTES = 4 * SCAN_BYTES
TOPICS = [
    {"prefix": "state.", "keep": 1},
    {"prefix": "session.", "keep": 1, "keep-for": "10s"},
    {"prefix": "scan", "keep": 2},
]
SHOWN_TABLES = ["keys", "tombstones", "finished_ids", "pages", "replies", "partitions"]
# An operator waits for their end before the next restart.
UNSETTLED = {"data_moving", "data_missing", "node_joining", "queue_without_replica", "views_differ"}


class Host(lab.Node):
    def __init__(self, place: lab.Lab, name: str, settings: dict[str, Any]) -> None:
        self.disk = place.folder / name
        super().__init__(place, name, {**settings, "data-dir": str(self.disk)})
        self.password = place.run("key", "--http-password", KEY)
        self.start_seconds = 0.0

    def start(self) -> None:
        self.write_settings()
        command = [self.lab.node, "node", f"--config={self.file}"]
        self.process = self.lab.start(self.name, ["prlimit", f"--data={MEMORY_BYTES}", *command])

    def start_and_wait(self) -> None:
        began = time.monotonic()
        self.start()
        lab.until(f"{self.name} to be ready", self.is_ready)
        self.start_seconds = time.monotonic() - began

    def memory(self, field: str) -> float:
        status = Path(f"/proc/{self.process.popen.pid}/status").read_text()
        return int(re.findall(rf"{field}:\s*(\d+)", status)[0]) * 1024

    def tables(self) -> dict[str, tuple[float, float]]:
        """The bytes and the budget of each. Tombstones can also use the free part of kept-size."""
        lines = self.http("/metrics").splitlines()

        def metric(name: str, label: str = "") -> float:
            chosen = (it for it in lines if it.startswith(name) and label in it)
            return sum(float(it.split()[-1]) for it in chosen)

        free = metric("zmesh_kept_limit_bytes") - metric("zmesh_kept_bytes")
        tables = {}
        for name in re.findall(r'zmesh_table_bytes\{.*table="(\w+)"', "\n".join(lines)):
            label = f'table="{name}"'
            budget = metric("zmesh_table_budget_bytes", label) + free * (name == "tombstones")
            tables[name] = (metric("zmesh_table_bytes", label), budget)
        return tables


class Hosts:
    def __init__(self, place: lab.Lab) -> None:
        settings = {**settings_of_init(place), "key": [KEY], "topic": TOPICS}
        self.nodes = [Host(place, it, settings) for it in "abc"]
        self._running = list(self.nodes)
        for node in self.nodes:
            node.settings["seed"] = [it.gossip for it in self.nodes if it is not node]
            node.start()
        self._settle()

    def restart(self, node: Host, crashes: bool) -> None:
        assert node.is_ready()
        if crashes:
            node.process.kill()
        else:
            node.process.popen.terminate()
            node.process.succeed()
        node.start_and_wait()
        self._settle()

    @contextmanager
    def dead(self, node: Host) -> Iterator[None]:
        """The host is silent, so the others cannot tell whether its node still runs."""
        rules = f"ip daddr {node.host} drop; ip saddr {node.host} drop"
        _nft(f"table ip power {{ chain input {{ type filter hook input priority 0; {rules}; }}; }}")
        node.process.kill()
        self._running.remove(node)
        lab.wait_for_mesh(self._running)
        yield
        _nft("delete table ip power")
        self._running = list(self.nodes)
        node.start_and_wait()
        self._settle()

    def check_budgets(self) -> None:
        for node in self._running:
            assert node.is_ready()
            for table, (used, budget) in node.tables().items():
                most = budget + ARRIVING_BYTES * (table == "pages")
                assert used <= most, f"{table} take {used} of {budget} bytes at {node.name}"

    def show(self, title: str, seconds: float) -> None:
        print(f"\n{title} ({seconds / 60:.0f} min), in MiB")
        heads = ["memory", "peak", "file", "start (s)", *SHOWN_TABLES]
        print(" ", *(f"{it:>13}" for it in heads))
        for node in self._running:
            file = (node.disk / "zmesh.redb").stat().st_size
            sizes = [node.memory("RssAnon"), node.memory("VmHWM"), file]
            cells = [*(f"{it / MIB:.0f}" for it in sizes), f"{node.start_seconds:.1f}"]
            tables = node.tables()
            shown = [tables[it] for it in SHOWN_TABLES]
            cells += [f"{used / MIB:.1f} of {budget / MIB:.0f}" for used, budget in shown]
            print(node.name, *(f"{it:>13}" for it in cells), flush=True)

    def _settle(self) -> None:
        lab.wait_for_mesh(self._running)

        def is_settled() -> bool:
            mesh = json.loads(self._running[0].http("/api/v1/mesh"))
            return not UNSETTLED & {it["name"] for it in mesh["findings"]}

        lab.until("the end of the moves", is_settled)


def _nft(command: str) -> None:
    subprocess.run(["nft", command], check=True)
