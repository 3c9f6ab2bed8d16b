"""Nodes with disks of limited rate, and what the operating system and their logs show of them."""

import json
import math
import mmap
import re
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Any

import lab

# The numbers that gauges.c shares.
DISK_RATE, DISK_BYTES, LONGEST_STEP_NS, START_NS = range(4)
LINK_PORT = lab.PORT + 2
COUNTERS = f"""table ip links {{
    chain input {{
        type filter hook input priority 0
        tcp dport {LINK_PORT} counter
        tcp sport {LINK_PORT} counter
    }}
}}
"""


def prepare(place: lab.Lab) -> None:
    """Builds the preloaded library, and counts the bytes of links in the lab's private network."""
    source = Path(__file__).with_name("gauges.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", place.folder / "gauges.so", source], check=True)
    subprocess.run(["nft", "-f", "-"], input=COUNTERS, text=True, check=True)


def link_bytes() -> int:
    """Unlike the metrics, this includes the last bytes of a node that stops."""
    listed = subprocess.check_output(["nft", "list", "table", "ip", "links"], text=True)
    return sum(map(int, re.findall(r"bytes (\d+)", listed)))


class Host(lab.Node):
    def __init__(self, place: lab.Lab, name: str, settings: Mapping[str, Any]) -> None:
        self.disk = place.folder / name
        super().__init__(place, name, {**settings, "data-dir": str(self.disk)})
        self._shared = place.folder / f"{name}.gauges"
        self._shared.write_bytes(bytes(mmap.PAGESIZE))
        with self._shared.open("r+b") as file:
            self._gauges = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self._read_bytes: dict[Path, int] = {}
        self._lives: list[list[float]] = []
        self._peak_bytes = 0
        # Its memory at rest, with the most data that it has held.
        self.rest_bytes = 0

    def start(self) -> None:
        self.write_settings()
        variables = {"LD_PRELOAD": str(self.lab.folder / "gauges.so"), "GAUGES": str(self._shared)}
        command = [self.lab.node, "node", f"--config={self.file}"]
        self.process = self.lab.start(self.name, command, variables)
        self._read_bytes[self.process.log] = 0
        self._lives.append([time.time(), math.inf])

    def kill(self) -> None:
        self._note_last_sight()
        self.process.popen.kill()

    def drain(self, seconds: float) -> int:
        """Returns the exit code. Like systemd, it kills a node that does not end."""
        self.process.popen.terminate()
        deadline = time.monotonic() + seconds
        while self.process.runs() and time.monotonic() < deadline:
            self._note_last_sight()
            time.sleep(0.05)
        self.process.popen.kill()
        return self.process.wait()

    def _note_last_sight(self) -> None:
        self._peak_bytes = max(self._peak_bytes, self.memory("VmHWM"))
        self._lives[-1][1] = time.time()

    def ran_at(self, moment: float) -> bool:
        return any(start <= moment < end for start, end in self._lives)

    def limit_disk(self, bytes_per_second: int) -> None:
        self._gauges[DISK_RATE] = bytes_per_second

    def take(self, gauge: int) -> int:
        value, self._gauges[gauge] = self._gauges[gauge], 0
        return value

    def memory(self, field: str = "VmRSS") -> int:
        with suppress(OSError):
            if found := re.search(rf"{field}:\s*(\d+)", self._proc("status").read_text()):
                return int(found[1]) << 10
        return 0

    def take_peak_bytes(self) -> int:
        peak, self._peak_bytes = max(self._peak_bytes, self.memory("VmHWM")), 0
        if self.process.runs():
            self._proc("clear_refs").write_text("5")
        return peak

    def processor_seconds(self) -> float:
        threads = self._proc("task").glob("*/schedstat")
        return sum(int(it.read_text().split()[0]) for it in threads) / 1e9

    def _proc(self, name: str) -> Path:
        return Path(f"/proc/{self.process.popen.pid}/{name}")

    def take_log(self) -> Iterator[tuple[float, dict[str, Any]]]:
        """The new entries, with their times."""
        for path, start in self._read_bytes.items():
            *lines, _ = path.read_bytes()[start:].split(b"\n")
            self._read_bytes[path] += sum(len(it) + 1 for it in lines)
            for entry in (json.loads(it) for it in lines if it.startswith(b"{")):
                moment = datetime.fromisoformat(entry["timestamp"].replace("Z", "+00:00"))
                yield moment.timestamp(), entry
