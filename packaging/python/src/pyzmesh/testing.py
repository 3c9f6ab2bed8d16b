"""Starts real nodes for the tests of a program, and ends them."""

import os
import subprocess
import threading
import uuid
from contextlib import ExitStack

__all__ = ["Mesh", "Node"]

# A node is killed if it is not ready after this time.
START_SECONDS = 60


class Node:
    """A running node. `address` is its `HOST:PORT` for clients and HTTP. It logs to stderr."""

    def __init__(self, *flags: str) -> None:
        program = os.environ.get("TEST_ZMESH") or "zmesh"
        # With --stop-with-stdin, the node also ends if the test's process is killed.
        command = [program, "node", "--bind=127.0.0.1", "--port=0", "--stop-with-stdin", *flags]
        # These variables could lead the node to a real mesh.
        variables = {k: v for k, v in os.environ.items() if not k.startswith("ZMESH_")}
        try:
            self.process = subprocess.Popen(
                command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )
        except FileNotFoundError:
            remedy = "install the wheel zmesh-node, or set TEST_ZMESH to the program"
            raise FileNotFoundError(f"{program} was not found: {remedy}") from None
        assert self.process.stdout
        (timer := threading.Timer(START_SECONDS, self.process.kill)).start()
        try:
            words = self.process.stdout.readline().split()
        finally:
            timer.cancel()
        if words[:1] != ["ready"]:
            self.kill()
            raise RuntimeError(f"`{' '.join(command)}` has not started: see its log on stderr")
        fields = dict(it.split("=", 1) for it in words[1:])
        self.address, self.gossip = fields["client"], fields["gossip"]

    def stop(self) -> None:
        """Lets the node hand its data over, as in a deployment, and waits for its end."""
        # This closes stdin, and waits. A forked child can hold stdin open, so Unix needs a signal.
        with self.process:
            if os.name == "posix":
                self.process.terminate()
                self.process.wait()

    def kill(self) -> None:
        """Ends the node at once, as in a crash."""
        with self.process:
            self.process.kill()


class Mesh:
    """So many ready nodes on free ports of 127.0.0.1, each with these flags of `zmesh node`.

    It runs the program that the variable TEST_ZMESH names, or else `zmesh` from the PATH.
    `addresses` lists the nodes, for a client or for the variable ZMESH_NODE.
    """

    def __init__(self, nodes: int = 1, *flags: str) -> None:
        if nodes < 1:
            raise ValueError(f"a mesh needs at least one node, not {nodes}")
        # Another test can get the ports of a stopped node, and must not join this mesh.
        cluster = f"--cluster=test-{uuid.uuid4().hex[:16]}"
        self.nodes: list[Node] = []
        with ExitStack() as started:
            for number in range(1, nodes + 1):
                seeds = [f"--seed={it.gossip}" for it in self.nodes]
                self.nodes.append(node := Node(f"--name=node{number}", cluster, *seeds, *flags))
                started.callback(node.kill)
            self._started = started.pop_all()
        self.addresses = ",".join(it.address for it in self.nodes)

    def close(self) -> None:
        """Kills all nodes. A `with` block calls it."""
        self._started.close()

    def __enter__(self) -> "Mesh":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
