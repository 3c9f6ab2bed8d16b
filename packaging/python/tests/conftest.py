"""Real nodes on free ports. TEST_ZMESH is the program; `make test` sets it."""

import json
import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1]
ZMESH = os.environ.get("TEST_ZMESH", "zmesh")
TIMEOUT = 60


def until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.02)
    return result


class Program:
    def __init__(self, *command):
        environment = {**os.environ, "PYTHONPATH": str(PACKAGE / "src")}
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment
        )
        self.lines = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            print(line, end="")
            self.lines.put(line.strip())

    def line(self):
        return self.lines.get(timeout=TIMEOUT)

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        # On a busy machine, threads keep running until one of them handles the signal.
        os.waitpid(self.process.pid, os.WUNTRACED)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Mesh:
    def __init__(self):
        self.programs, self.nodes, self.addresses = [], {}, {}

    def start(self, count, *flags):
        seeds = []
        for name in "abcde"[:count]:
            node = self.run(ZMESH, "node", "--name", name, "--port", "0", *seeds, *flags)
            while not (ready := re.match(r"ready .* client=(\S+) gossip=(\S+)", node.line())):
                pass
            client, gossip = ready.groups()
            self.nodes[name], self.addresses[name], seeds = node, client, ["--seed", gossip]
        return list(self.addresses.values())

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
    mesh = Mesh()
    yield mesh
    for program in mesh.programs:
        program.kill()
