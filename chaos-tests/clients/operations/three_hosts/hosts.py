"""Hosts with their own name, network and data folder, which run the files of `zmesh init`."""

import subprocess
from collections.abc import Callable
from pathlib import Path

from lab import PORT, Lab, Node, Process, until

NAMES = ("a", "b", "c")
# The bridge is in the private network of the lab, and has no route to the outside.
ADDRESSES = dict(zip(NAMES, ("10.0.0.5", "10.0.0.6", "10.0.0.7"), strict=True))
PORTS = {"PUSH": 6001, "PULL": 6002, "REQ": 6003, "REP": 6004, "SUB": 6005}
THREADED_PORTS, BURST_PORT = {"REQ": 6006, "REP": 6007}, 6008


def before(host: str) -> str:
    """Each host receives from the one before it."""
    return NAMES[NAMES.index(host) - 1]


class Host(Node):
    def __init__(self, lab: Lab, name: str) -> None:
        super().__init__(lab, name, {})
        self.host = ADDRESSES[name]
        self.address, self.file = f"{self.host}:{PORT}", lab.folder / f"mesh/{self.host}.toml"
        self.password = lab.run("key", "--http-password", "mesh/mesh.key_secret")
        script = f"mkdir {name}; mount --bind {name} local; hostname {name}; echo; exec cat"
        holder = lab.start(name, ["unshare", "--net", "--uts", "--mount", "sh", "-ec", script])
        until(f"the namespaces of {name}", lambda: holder.lines)
        self._enter = ["nsenter", f"--target={holder.popen.pid}", "--net", "--uts", "--mount", "-w"]
        _ip(f"link add to-{name} up master lan type veth peer name eth0 netns {holder.popen.pid}")
        _ip(f"addr add {self.host}/24 dev eth0\nlink set eth0 up\nlink set lo up", *self._enter)
        self.has_group = True
        self.has_group = self._node("--print-config").wait() == 0

    def run(
        self, name: str, *command: str | Path, on_line: Callable[[str], None] | None = None
    ) -> Process:
        variables = {"XDG_RUNTIME_DIR": str(self.lab.folder / "local")}
        return self.lab.start(f"{self.name}-{name}", [*self._enter, *command], variables, on_line)

    def start(self) -> None:
        self.process = self._node()

    def _node(self, *flags: str) -> Process:
        sockets = {
            PORTS["PUSH"]: f"PUSH,queue=task.{self.name}",
            PORTS["PULL"]: f"PULL,queue=task.{before(self.name)}",
            PORTS["REQ"]: f"REQ,service=request.{self.name}",
            PORTS["REP"]: f"REP,service=request.{before(self.name)}",
            PORTS["SUB"]: "SUB,prefix=order" + f",group=orders-{self.name}" * self.has_group,
            THREADED_PORTS["REQ"]: f"REQ,service=threaded.{self.name}",
            THREADED_PORTS["REP"]: f"REP,service=threaded.{before(self.name)}",
            BURST_PORT: "SUB" + ",group=archive" * self.has_group,
        }
        endpoints = (f"--endpoint=bind=tcp://127.0.0.1:{k},socket={v}" for k, v in sockets.items())
        return self.run("node", self.lab.node, "node", f"--config={self.file}", *endpoints, *flags)


def create(lab: Lab) -> list[Host]:
    (local := lab.folder / "local").mkdir()
    lab.run("init", "--plain-clients=loopback", f"--data-dir={local}/data", *ADDRESSES.values())
    _ip("link add lan up type bridge\naddr add 10.0.0.1/24 dev lan")
    return [Host(lab, it) for it in NAMES]


def _ip(commands: str, *prefix: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input=commands + "\n", text=True, check=True)
