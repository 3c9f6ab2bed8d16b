"""The programs that use the mesh, and how each is started and stopped."""

import functools
import itertools
import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from lab import ROOT, Lab, Node, Process

from .history import History, during

HERE = Path(__file__).parent
SHOP_KINDS = ("set", "get", "call", "task", "order", "news")


@dataclass(frozen=True)
class Load:
    """The time of a shop's long jobs, and the time between its operations of each other kind."""

    job_seconds: float
    pause_seconds: float


@dataclass(frozen=True)
class Program:
    name: str
    # The kinds of operations that it sends all the time, and those that it subscribes to.
    sends: tuple[str, ...] = ()
    subscribes: str = ""
    service: str = ""
    # It uses the nodes from this position on, so that the programs are spread over the mesh.
    first_node: int = 0
    # The number of nodes for a plain socket. A shop lists all.
    nodes: int = 2
    # The shop that it gives work to.
    peer: str = ""
    is_at_edge: bool = False


SHOPS = [
    Program("python", SHOP_KINDS, "news", "price.python", 0, peer="rust"),
    Program("rust", SHOP_KINDS, "news", "price.rust", 1, peer="go"),
    Program("go", SHOP_KINDS, "news", "price.go", 2, peer="branch"),
    Program("branch", SHOP_KINDS, "news", "price.branch", peer="python", is_at_edge=True),
]
PLAIN_RECEIVERS = [
    Program("failover_worker", service="risk", first_node=1),
    Program("task_worker", first_node=2, nodes=1),
    Program("failover_subscriber", subscribes="plain-message", first_node=1),
    Program("named_subscriber", subscribes="plain-message", first_node=2),
]
PLAIN_SENDERS = [
    Program("failover_publisher", ("plain-message",)),
    Program("failover_push", ("plain-task",)),
    Program("failover_request", ("plain-req",)),
    Program("failover_dealer", ("plain-dealer",), first_node=2),
]
PROGRAMS = [*SHOPS, *PLAIN_RECEIVERS, *PLAIN_SENDERS]


@dataclass
class Instance:
    program: Program
    name: str
    nodes: list[Node]
    process: Process


class Launcher:
    def __init__(self, lab: Lab, history: History, load: Load) -> None:
        self._lab, self._history, self._load = lab, history, load
        self._numbers = itertools.count(1)

    def start(self, program: Program, mesh: Sequence[Node], key: str) -> Instance:
        name = f"{program.name}.{next(self._numbers)}"
        nodes = [*mesh[program.first_node :], *mesh[: program.first_node]]
        variables = {} if program.is_at_edge else {"ZMESH_SERVER_KEY": f"{key}.key"}
        if program.peer:
            variables["ZMESH_NODE"] = ",".join(it.address for it in nodes)
            command = [*self._shop(program), name, program.name, program.peer]
            command += [str(self._load.job_seconds), str(self._load.pause_seconds)]
        else:
            nodes = nodes[: program.nodes]
            addresses = [f"tcp://{it.address}" for it in nodes]
            source = self._source(program, name, addresses)
            command = [sys.executable, HERE / "recorder.py", name, source, *addresses]
        on_line = functools.partial(self._history.add, name)
        return Instance(program, name, nodes, self._lab.start(name, command, variables, on_line))

    def start_mailer(self, mesh: Sequence[Node], key: str) -> Process:
        name, nodes = f"mailer.{next(self._numbers)}", ",".join(it.address for it in mesh)
        command = [sys.executable, str(HERE / "mailer.py"), name, str(self._load.pause_seconds)]
        variables = {"ZMESH_SERVER_KEY": f"{key}.key", "ZMESH_NODE": nodes}
        on_line = functools.partial(self._history.add, name)
        return self._lab.start(name, command, variables, on_line)

    def stop(self, instance: Instance) -> None:
        assert instance.process.runs(), f"{instance.name} has ended: {instance.process.errors()}"
        with during(self._history.stops, instance.name):
            instance.process.popen.terminate()
            instance.process.succeed()

    def _shop(self, program: Program) -> list[str | Path]:
        if program.name == "rust":
            return [self._lab.rust_program("shop")]
        if program.name == "go":
            return [self._lab.go_program("shop")]
        return [sys.executable, HERE / "shop.py"]

    def _source(self, program: Program, name: str, addresses: list[str]) -> Path:
        if program.name != "named_subscriber":
            return ROOT / f"examples/python/{program.name}.py"
        page = (ROOT / "docs/failover.md").read_text()
        text, unused = page.split("```python\n")[1].split("```")[0], iter(addresses)
        for pattern, count, replacement in [
            (r"tcp://[\d.:]+", 2, lambda _: next(unused)),
            (r"(?<=\$zmesh\.client\.)[\w-]+", 1, lambda _: name),
            (r"STOCK\.", 1, lambda _: "FOREX."),
        ]:
            text, found = re.subn(pattern, replacement, text)
            assert found == count, f"the program of docs/failover.md has {found} of {pattern}"
        (source := self._lab.folder / f"{name}.py").write_text(text)
        return source
