"""Starts real nodes for the tests of a program, and ends them."""

import os
import re
import socket
import subprocess
import sys
import tempfile
import threading
import uuid
import weakref
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .blocking import Client
from .client import AsyncClient
from .nodes import NO_KEY

__all__ = ["Mesh", "Node"]

# A node is killed if it is not ready after this time.
START_SECONDS = 60
# The settings of `zmesh init` that describe its hosts. Flags replace them.
OF_HOSTS = re.compile(r"^(bind|port|advertise|seed|data-dir) = .*\n", re.MULTILINE)


class Node:
    """A running node. `address` is its `HOST:PORT` for clients and HTTP. It logs to stderr."""

    def __init__(self, *flags: str) -> None:
        self._flags = list(flags)
        self._reserved = ExitStack()
        weakref.finalize(self, self._reserved.close)
        self._addresses: dict[str, str] = {}
        self._start(*self._reserve_ports())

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

    def restart(self) -> None:
        """Stops the node if it still runs, and starts it with the same addresses and disk."""
        self.stop()
        ports = {flag: it.rpartition(":")[2] for flag, it in self._addresses.items()}
        self._start(*(f"{flag}={port}" for flag, port in ports.items() if not self._has(flag)))

    def _has(self, flag: str) -> bool:
        return any(it.partition("=")[0] == flag for it in self._flags)

    def _start(self, *ports: str) -> None:
        # With --stop-with-stdin, the node also ends if the test's process is killed.
        arguments = ["node", "--bind=127.0.0.1", *ports, "--stop-with-stdin", *self._flags]
        self.process = _run(*arguments)
        assert self.process.stdout
        (timer := threading.Timer(START_SECONDS, self.process.kill)).start()
        try:
            words = self.process.stdout.readline().split()
        finally:
            timer.cancel()
        if words[:1] != ["ready"]:
            self.kill()
            raise RuntimeError(
                f"`zmesh {' '.join(arguments)}` has not started: see its log on stderr"
            )
        fields = dict(it.split("=", 1) for it in words[1:])
        self.address, self.gossip = fields["client"], fields["gossip"]
        self._addresses = {
            "--port": self.address,
            "--gossip-port": self.gossip,
            "--link-port": fields["link"],
        }

    def _reserve_ports(self) -> list[str]:
        """Returns the flags for free ports, which no other test gets while the node restarts.

        Sockets that do not listen hold them. Only Linux lets a node listen beside such a socket.
        """
        flags = ["--port", "--gossip-port", "--link-port"]
        if sys.platform != "linux" or any(map(self._has, flags)):
            return ["--port=0"]
        ports = []
        for flag in flags:
            holder = self._reserved.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(("", 0))
            ports.append(f"{flag}={holder.getsockname()[1]}")
        return ports


class Mesh:
    """So many ready nodes on free ports of 127.0.0.1, each with these flags of `zmesh node`.

    It runs the program that the variable TEST_ZMESH names, or else `zmesh` from the PATH.
    `addresses` lists the nodes, for a client or for the variable ZMESH_NODE.

    With `disks`, each node has a temporary `data-dir`. With `init`, the nodes have that and the
    other settings that `zmesh init` writes. `server_key` is then the file of the public key.
    """

    def __init__(
        self, nodes: int = 1, *flags: str, init: bool = False, disks: bool = False
    ) -> None:
        if nodes < 1:
            raise ValueError(f"a mesh needs at least one node, not {nodes}")
        if init and any(it.partition("=")[0] == "--config" for it in flags):
            raise ValueError("with init=True, the nodes have a file already: use other flags")
        # Another test can get the ports of a stopped node, and must not join this mesh.
        shared = [f"--cluster=test-{uuid.uuid4().hex[:16]}", *flags]
        self.nodes: list[Node] = []
        self.server_key: str | None = None
        with ExitStack() as started:
            folder = None
            if init or disks:
                folder = Path(started.enter_context(tempfile.TemporaryDirectory(prefix="zmesh-")))
            if init and folder:
                shared.append(f"--config={_init(folder / 'mesh', nodes)}")
                self.server_key = str(folder / "mesh/mesh.key")
            for name in (f"node{it + 1}" for it in range(nodes)):
                own = [f"--seed={it.gossip}" for it in self.nodes]
                own += [f"--data-dir={folder / name}"] if folder else []
                node = Node(f"--name={name}", *own, *shared)
                started.callback(node._reserved.close)
                started.callback(node.kill)
                # After a restart, each node must find the later ones, too.
                for earlier in self.nodes:
                    earlier._flags.append(f"--seed={node.gossip}")
                self.nodes.append(node)
            self._started = started.pop_all()
        self.addresses = ",".join(it.address for it in self.nodes)

    def client(self, **options: Any) -> Client:
        """A connected client with the mesh's key. The options of `Client` override the defaults."""
        client = Client(**self._options(options))
        client.connect()
        return client

    def async_client(self, **options: Any) -> AsyncClient:
        """Like `client`, but it connects at its first use."""
        return AsyncClient(**self._options(options))

    def close(self) -> None:
        """Kills all nodes, and removes their disks. A `with` block calls it."""
        self._started.close()

    def __enter__(self) -> Mesh:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _options(self, given: dict[str, Any]) -> dict[str, Any]:
        """The keys in the environment are those of a real mesh."""
        key = given.get("server_key") or self.server_key or NO_KEY
        server_key = self.server_key or given.get("key")
        return {"nodes": self.addresses, "key": key, "server_key": server_key, **given}


def _init(folder: Path, nodes: int) -> Path:
    """Runs `zmesh init`, which refuses loopback addresses. Returns a file for all nodes."""
    hosts = [f"node{it + 1}.invalid" for it in range(nodes)]
    process = _run("init", f"--out={folder}", *hosts)
    process.communicate()
    if process.returncode:
        raise RuntimeError("`zmesh init` has failed: see its message on stderr")
    settings = folder / f"{hosts[0]}.toml"
    settings.write_text(OF_HOSTS.sub("", settings.read_text("utf-8")), "utf-8")
    return settings


def _run(*arguments: str) -> subprocess.Popen[str]:
    program = os.environ.get("TEST_ZMESH") or "zmesh"
    # These variables could lead the node to a real mesh.
    variables = {k: v for k, v in os.environ.items() if not k.startswith("ZMESH_")}
    pipe = subprocess.PIPE
    try:
        return subprocess.Popen(
            [program, *arguments], env=variables, stdin=pipe, stdout=pipe, text=True
        )
    except FileNotFoundError:
        remedy = "install the wheel zmesh-node, or set TEST_ZMESH to the program"
        raise FileNotFoundError(f"{program} was not found: {remedy}") from None
