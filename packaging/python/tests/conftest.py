"""Real nodes on free ports. TEST_ZMESH is the program; `make test` sets it."""

import json
import os
import queue
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from threading import Thread

import pytest
from lab import ROOT, Lab, LocalNode

PACKAGE = Path(__file__).parents[1]
ZMESH = os.environ.get("TEST_ZMESH", str(ROOT / "target/debug/zmesh"))
TIMEOUT = 60


def until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.02)
    return result


def in_thread(function: Callable[..., object], *arguments: object, **options: object) -> Thread:
    (thread := Thread(target=function, args=arguments, kwargs=options, daemon=True)).start()
    return thread


class Program:
    def __init__(self, *command):
        environment = {**os.environ, "PYTHONPATH": str(PACKAGE / "src")}
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment
        )
        self.lines = queue.Queue()
        in_thread(self._read)

    def _read(self):
        for line in self.process.stdout:
            print(line, end="")
            self.lines.put(line.strip())

    def line(self):
        return self.lines.get(timeout=TIMEOUT)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Mesh:
    def __init__(self, lab):
        self.lab = lab
        self.programs, self.nodes, self.addresses = [], {}, {}

    def start(self, count, *flags):
        seeds = []
        for name in "abcde"[:count]:
            seeds = ["--seed", self.add(name, *seeds, *flags).gossip]
        return list(self.addresses.values())

    def add(self, name: str, *flags: str | Path) -> LocalNode:
        node = LocalNode(self.lab, name, *map(str, flags))
        self.nodes[name], self.addresses[name] = node.process, node.address
        return node

    def run(self, *command):
        self.programs.append(Program(*command))
        return self.programs[-1]

    def example(self, name, *nodes):
        return self.run(sys.executable, PACKAGE.parents[1] / "examples/pyzmesh" / name, *nodes)

    def kill(self, name):
        self.nodes.pop(name).kill()

    def ask(self, *command):
        node = self.addresses[next(iter(self.nodes))]
        output = subprocess.run([ZMESH, *command, "--node", node, "--json"], capture_output=True)
        return json.loads(output.stdout)

    def queue(self, name):
        return next((it for it in self.ask("queues")["queues"] if it["name"] == name), {})


@pytest.fixture
def mesh():
    with Lab.of_test() as lab:
        mesh = Mesh(lab)
        yield mesh
        for program in mesh.programs:
            program.kill()
