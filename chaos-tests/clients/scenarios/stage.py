"""The table of scenarios, and what a scenario gets for its run with one client."""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import zmq
from lab import Lab, Node, until, wait_for_mesh

from .clients import Client, Go, Pyzmesh, Rust
from .commands import Commands
from .peers import Peer, Proxy

CLIENTS: dict[str, type[Client]] = {
    "pyzmesh": Pyzmesh,
    "rust": Rust,
    "go": Go,
    "commands": Commands,
}
QUEUE_ROOM = 5
HISTORY = 20
# The properties of a scenario for abilities that only the libraries have.
LIBRARIES: dict[str, Any] = {"since": "0.2.3", "lacks": {"commands": "it is for libraries"}}


@dataclass(frozen=True)
class Scenario:
    play: Callable[[Stage], None]
    # The size of a mesh of its own. Without one, it must leave the shared nodes alone.
    nodes: int = 0
    has_key: bool = False
    has_disks: bool = False
    # The clients that lack this by design, each with the reason.
    lacks: Mapping[str, str] = field(default_factory=dict)
    # The first release whose nodes and clients can play it.
    since: str = "0.2.0"

    @property
    def name(self) -> str:
        return self.play.__name__


SCENARIOS: list[Scenario] = []


def scenario(**properties: Any) -> Callable[[Callable[[Stage], None]], None]:
    return lambda play: SCENARIOS.append(Scenario(play, **properties))


def start_mesh(
    lab: Lab, name: str, count: int, key: str = "", has_disks: bool = False
) -> list[Node]:
    settings = {
        "key": [f"{key}.key_secret"] if key else [],
        "max-message": "1MiB",
        "drain-timeout": "2m",
        "topic": [{"prefix": "kept.", "keep": 1}, {"prefix": "history.", "keep": HISTORY}],
        "queue": [{"prefix": "slow.", "policy": "drop-oldest", "size": "512KiB"}],
        "service": [
            {"prefix": "plain.", "deadline": "1m"},
            {"prefix": "brief.", "deadline": "50ms", "max-deadline": "1m"},
        ],
        "work-queue": [
            {"prefix": "full.", "tasks": QUEUE_ROOM},
            {"prefix": "failing.", "attempts": 3},
        ],
    }
    nodes = [Node(lab, f"{name}{number}", settings) for number in range(count)]
    for node in nodes:
        node.settings["seed"] = [it.gossip for it in nodes if it is not node]
        if has_disks:
            node.settings["data-dir"] = str(lab.folder / node.name)
        node.password = lab.run("key", "--http-password", f"{key}.key_secret") if key else ""
        node.start()
    wait_for_mesh(nodes)
    return nodes


class Company:
    """The runs of a scenario, which share its nodes. One that has failed holds no other up."""

    def __init__(self, size: int) -> None:
        self._size, self._waiting, self._turn = size, 0, 0
        self._changed = threading.Condition()

    def together(self, action: Callable[[], object]) -> None:
        with self._changed:
            turn = self._turn
            self._waiting += 1
            self._changed.wait_for(lambda: self._turn > turn or self._waiting == self._size)
            if self._turn == turn:
                self._turn, self._waiting = turn + 1, 0
                self._changed.notify_all()
                action()

    def leave(self) -> None:
        with self._changed:
            self._size -= 1
            self._changed.notify_all()


class Stage:
    def __init__(
        self, lab: Lab, title: str, kind: str, nodes: list[Node], company: Company
    ) -> None:
        self.lab, self.kind, self.nodes = lab, kind, nodes
        # Waits for the runs with the other clients, and then does this once.
        self.together = company.together
        self._title = f"{title}.{kind}"
        self._gate = lab.folder / f"{self._title}.gate"
        self._clients: list[Client] = []
        self._peers: list[Peer] = []
        self._proxies: list[Proxy] = []

    def name(self, rule: str = "plain", suffix: str = "") -> str:
        """A topic, queue or service of this run. `rule` selects its settings."""
        return f"{rule}.{self._title}.{suffix}"

    def client(self, *nodes: Node | Proxy, kind: str = "", **variables: str) -> Client:
        """A new client. By default it lists all nodes, and so begins at the first."""
        addresses = ",".join(it.address for it in nodes or self.nodes)
        variables = {"ZMESH_NODE": addresses, "GATE": str(self._gate), **variables}
        self._clients.append(client := CLIENTS[kind or self.kind](self.lab, self._title, variables))
        return client

    def peer(self) -> Peer:
        """A plain socket at the last node, which no scenario stops."""
        self._peers.append(peer := Peer(self.nodes[-1]))
        return peer

    def subscriber(self, prefix: str) -> Peer:
        self._peers.append(peer := Peer(self.nodes[-1], zmq.SUB))
        peer.subscribe(prefix)
        return peer

    def proxy(self) -> Proxy:
        self._proxies.append(proxy := Proxy(self.lab.new_host(), self.nodes[0]))
        return proxy

    def open_gate(self) -> None:
        self._gate.touch()

    def queue(self, name: str) -> dict[str, Any]:
        """During a hand-off, no node lists the queue for a moment."""
        return until(f"the queue {name}", lambda: self.nodes[-1].find("queues", name))

    def wait_for_tasks(self, queue: str, count: int) -> None:
        until(f"{count} tasks in {queue}", lambda: self.queue(queue)["ready"] >= count)

    def wait_for_worker(self, what: str, name: str, node: Node | None = None) -> None:
        """Waits until a worker of one of the `services` or `queues` is at this node, or at any."""

        def is_there() -> bool:
            workers = self.nodes[-1].find(what, name).get("workers", [])
            return any(not node or it["node"] == node.name for it in workers)

        until(f"a worker of {name} at {node.name if node else 'a node'}", is_there)

    def close(self) -> None:
        for client in self._clients:
            client.kill()
        for peer in self._peers:
            peer.socket.close()
        for proxy in self._proxies:
            proxy.flows.set()


def numbers(count: int) -> list[str]:
    return [str(it) for it in range(count)]
