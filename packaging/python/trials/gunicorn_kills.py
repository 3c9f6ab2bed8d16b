"""Runs web.py under `gunicorn --preload` with four processes, and kills three nodes in turn.

Usage, on Linux: gunicorn_kills.py ZMESH SECONDS. It fails if a request fails, a task is lost, or
descriptors or memory grow.
"""

import contextlib
import http.client
import itertools
import json
import os
import re
import socket
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyzmesh

USERS, PAUSE_SECONDS = 4, 0.15
UP_SECONDS, DOWN_SECONDS = 15, 5
# For all four processes. Open HTTP connections count as descriptors.
SPARE_DESCRIPTORS, SPARE_MIB = 2 * USERS, 8


class Node:
    """Keeps the ports of its first start."""

    def __init__(self, zmesh: str, name: str, seeds: list[Node]) -> None:
        self._command = [zmesh, "node", "--name", name, "--topic", "S.=keep=1"]
        self.port = self.gossip = "0"
        self.start(seeds)

    def start(self, seeds: list[Node]) -> None:
        flags = ["--port", self.port, "--gossip-port", self.gossip, "--link-port", "0"]
        flags += [f"--seed=127.0.0.1:{it.gossip}" for it in seeds if it is not self]
        self._process = subprocess.Popen(
            self._command + flags, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )
        pattern = re.compile(r"ready .* client=\S+:(\d+) gossip=\S+:(\d+)")
        ready = next(filter(None, map(pattern.match, self._process.stdout or [])))
        self.port, self.gossip = ready.groups()

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()


def start_gunicorn(stack: contextlib.ExitStack) -> tuple[int, int]:
    """Returns its process id and its port, once it responds."""
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    command = [sys.executable, "-m", "gunicorn", "--preload", "--workers=4", "web:app"]
    command += ["--worker-class=uvicorn_worker.UvicornWorker", "--log-level=warning"]
    command += [f"--bind=fd://{listener.fileno()}", f"--pythonpath={Path(__file__).parent}"]
    server = stack.enter_context(subprocess.Popen(command, pass_fds=[listener.fileno()]))
    stack.callback(server.terminate)
    port = listener.getsockname()[1]
    fetch(port, "/")
    return server.pid, port


def fetch(port: int, path: str) -> object:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=90)) as web:
        web.request("GET", path)
        return json.load(web.getresponse())


def visit(user: int, port: int, until: float) -> list[int]:
    """Returns the numbers of the pushed tasks."""
    pushed = []
    for number, path in zip(itertools.count(user, USERS), itertools.cycle(["loop", "thread"])):
        if time.monotonic() >= until:
            break
        assert fetch(port, f"/{path}/{number}") == [str(number), "value"]
        pushed.append(number)
        time.sleep(PAUSE_SECONDS)
    return pushed


def usage(parent: int) -> tuple[list[str], int, float]:
    """The children of a process, their descriptors, and their memory in MiB."""
    pids = subprocess.check_output(["pgrep", "-P", str(parent)], text=True).split()
    files = sum(len(os.listdir(f"/proc/{it}/fd")) for it in pids)
    pages = sum(int(Path(f"/proc/{it}/statm").read_text().split()[1]) for it in pids)
    return pids, files, round(pages * os.sysconf("SC_PAGESIZE") / 2**20, 1)


def main(stack: contextlib.ExitStack, zmesh: str, seconds: str) -> None:
    nodes: list[Node] = []
    for name in "abc":
        nodes.append(Node(zmesh, name, nodes))
        stack.callback(nodes[-1].kill)
    os.environ["ZMESH_NODE"] = ",".join(f"127.0.0.1:{it.port}" for it in nodes)
    client, done = stack.enter_context(pyzmesh.Client()), Counter[int]()
    threading.Thread(target=client.serve, args=["echo", list, USERS]).start()
    work = ["jobs", lambda task: done.update(map(int, task.body))]
    threading.Thread(target=client.work, args=work).start()
    pid, port = start_gunicorn(stack)
    until, samples = time.monotonic() + float(seconds), []
    pool = stack.enter_context(ThreadPoolExecutor(USERS))
    users = [pool.submit(visit, it, port, until) for it in range(USERS)]
    for node in itertools.takewhile(lambda _: time.monotonic() < until, itertools.cycle(nodes)):
        time.sleep(UP_SECONDS)
        samples.append(usage(pid))
        print(f"{len(done)} tasks, {samples[-1][1]} descriptors, {samples[-1][2]} MiB", flush=True)
        node.kill()
        time.sleep(DOWN_SECONDS)
        node.start(nodes)
    pushed = {number for user in users for number in user.result()}
    while (lost := pushed - set(done)) and time.monotonic() < until + 90:
        time.sleep(PAUSE_SECONDS)
    repeated = done.total() - len(done)
    print(f"{len(samples)} kills, {len(pushed)} tasks, {len(lost)} lost, {repeated} repeated")
    warm, last = samples[len(samples) // 4], samples[-1]
    assert pushed and not lost
    assert last[0] == warm[0], "a process of gunicorn has ended"
    assert last[1] <= warm[1] + SPARE_DESCRIPTORS and last[2] <= warm[2] + SPARE_MIB


if __name__ == "__main__":
    with contextlib.ExitStack() as resources:
        main(resources, *sys.argv[1:])
