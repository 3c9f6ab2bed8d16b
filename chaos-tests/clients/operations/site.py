"""The installation that the operator looks after: its nodes, edge, key, programs and Prometheus."""

import itertools
import json
import signal
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from lab import Lab, Node, Process, until, wait_for_mesh

from .edge import Edge
from .followers import RULE, Followers
from .history import History, during
from .judge import is_complete
from .programs import (
    PLAIN_RECEIVERS,
    PLAIN_SENDERS,
    PROGRAMS,
    SHOPS,
    Instance,
    Launcher,
    Load,
    Program,
)
from .prometheus import Prometheus

QUEUE_ROOM = 10


class Site:
    def __init__(self, lab: Lab, load: Load, prometheus: Prometheus | None) -> None:
        self.lab, self.history, self.prometheus = lab, History(), prometheus
        self.nodes: list[Node] = []
        self.edge = Edge(lab)
        self.followers = Followers(lab, load.pause_seconds)
        self.instances: dict[Program, Instance] = {}
        self.key = self.password = ""
        lab.run("init", "a.example.org", "b.example.org", "c.example.org")
        written = (lab.folder / "mesh/a.example.org.toml").read_text()
        settings, *rules = written.split("[[work-queue]]\n")
        self._min_copies = int(settings.split("min-copies = ")[1].split()[0])
        self.queue_rules = [*map(_parse_rule, rules), {"prefix": "report.", "tasks": QUEUE_ROOM}]
        self._launcher = Launcher(lab, self.history, load)
        self._hosts, self._keys = itertools.count(1), itertools.count(1)

    def open(self) -> None:
        self.use_key(self.new_key())
        settings = {
            "key": [f"{self.key}.key_secret"],
            "min-copies": self._min_copies,
            "topic": [{"prefix": "stock.", "keep": 1}, RULE],
            "work-queue": self.queue_rules,
        }
        self.nodes = [self.new_node(settings) for _ in range(3)]
        for node in self.nodes:
            node.settings["seed"] = [it.gossip for it in self.nodes]
            node.start()
        wait_for_mesh(self.nodes)
        self.edge.use_hub(self.nodes)
        self.edge.start()
        wait_for_mesh([self.edge])
        if self.prometheus:
            self.prometheus.start(self.nodes)
            self.prometheus.wait_for(self.nodes)
        self.command("pub", "stock.catalogue", "everything", "--ack")
        self._start([*SHOPS, *PLAIN_RECEIVERS])
        self._start(PLAIN_SENDERS)
        self.followers.restart(self.nodes, self.key)
        self.wait_for_traffic(PROGRAMS)

    def close(self) -> None:
        """Ends the traffic, and gives all that is under way the time to arrive."""
        mark = self.history.mark()
        self.wait_for_traffic(PROGRAMS)
        for program in SHOPS:
            self.instances[program].process.tell("close")
        self._stop([self.instances.pop(it) for it in PLAIN_SENDERS])
        closed = {f"{self.instances[it].name} closed" for it in SHOPS}
        until("the last answers of the shops", lambda: closed <= self.history.states)
        until(
            "the last deliveries",
            lambda: all(
                it.failed or is_complete(it) or it.kind in ("plain-req", "plain-dealer")
                for it in self.history.since(mark)
            ),
        )
        self._stop(self.running())
        self.followers.stop()
        if self.prometheus:
            self.prometheus.wait_for(self.nodes)

    def running(self) -> list[Instance]:
        return list(self.instances.values())

    def start_mailer(self) -> Process:
        return self._launcher.start_mailer(self.nodes, self.key)

    def new_key(self) -> str:
        self.lab.run("key", key := f"key{next(self._keys)}")
        return key

    def use_key(self, key: str) -> None:
        """Commands, HTTP, Prometheus, the edge and new programs use this key."""
        self.key, self.password = key, self.lab.run("key", "--http-password", f"{key}.key_secret")
        for node in self.nodes:
            node.password = self.password
        self.edge.use_key(key)
        if self.nodes:
            _reload(self.edge)
        if self.prometheus:
            self.prometheus.use_key(key)

    def use_nodes(self, nodes: list[Node]) -> None:
        """Commands, Prometheus, the edge and new programs use these nodes."""
        self.nodes = nodes
        self.edge.use_hub(nodes)
        if self.prometheus:
            self.prometheus.watch(nodes)

    def new_node(self, settings: dict[str, Any]) -> Node:
        name = f"host{next(self._hosts)}"
        shared = {key: value for key, value in settings.items() if key not in ("name", "bind")}
        node = Node(self.lab, name, {**shared, "data-dir": str(self.lab.folder / name)})
        node.password = self.password
        return node

    def command(self, *words: str) -> str:
        nodes = ",".join(it.address for it in self.nodes)
        return self.lab.run(*words, f"--node={nodes}", f"--key={self.key}.key_secret")

    def reload(self, changes: dict[str, Any]) -> None:
        for node in self.nodes:
            node.settings.update(changes)
            node.write_settings()
            _reload(node)

    def stop_node(self, node: Node) -> None:
        assert node.list("connections"), f"no program uses {node.name}"
        with during(self.history.stops, f"node.{node.name}"):
            node.process.popen.terminate()
            node.process.succeed()

    def deploy(self, retiring: Node | None = None) -> None:
        """Starts a new instance of each program, and stops the old ones when the new ones work."""
        old = self.running()
        self._start(PROGRAMS, retiring)
        mark = self.history.mark()
        for instance in old:
            self._wait_for_successor(instance, mark)
        self.followers.restart(self.nodes, self.key)
        self._stop(old)

    def wait_for_traffic(self, programs: Iterable[Program]) -> None:
        """Waits until each program has completed a new operation of each of its kinds."""
        mark = self.history.mark()
        for program in programs:
            self._wait_for_sender(self.instances[program], mark)

    def wait_for_subscribers(self, node: Node) -> None:
        expected = sum(bool(it.program.subscribes) and node in it.nodes for it in self.running())

        def subscribers() -> int:
            connections = node.list("connections")
            return sum(it["subscriptions"] > 0 and "SUB" in it["socket_type"] for it in connections)

        until(f"{expected} subscribers at {node.name}", lambda: subscribers() >= expected)

    def _stop(self, instances: Sequence[Instance]) -> None:
        with ThreadPoolExecutor(len(instances)) as pool:
            list(pool.map(self._launcher.stop, instances))

    def _start(self, programs: Sequence[Program], retiring: Node | None = None) -> None:
        # A shop may list a host that will go. A plain socket needs two that stay.
        staying = [it for it in self.nodes if it is not retiring]
        before = {it: self._workers(it) for it in programs if it.service}

        def nodes_of(program: Program) -> list[Node]:
            return [self.edge] if program.is_at_edge else self.nodes if program.peer else staying

        started = [self._launcher.start(it, nodes_of(it), self.key) for it in programs]
        self.instances.update({it.program: it for it in started})
        for it in started:
            self._wait_for_start(it, before.get(it.program, set()))
        for it in started:
            if it.program.peer:
                it.process.tell("open")

    def _wait_for_start(self, instance: Instance, old_workers: set[str]) -> None:
        name, program = instance.name, instance.program
        if program.peer:
            until(f"the start of {name}", lambda: f"{name} ready" in self.history.states)
        if program.service:
            count = 1 if program.peer else len(instance.nodes)
            until(f"{name} to serve", lambda: len(self._workers(program) - old_workers) >= count)

    def _workers(self, program: Program) -> set[str]:
        workers = self.nodes[-1].find("services", program.service).get("workers", [])
        if workers and program.is_at_edge:
            # The hub sees one worker for all of them.
            workers = self.edge.find("services", program.service).get("workers", [])
        return {f"{it['id']}@{it['node']}" for it in workers}

    def _wait_for_successor(self, old: Instance, mark: int) -> None:
        new = self.instances[old.program]
        for instance in (new, old):
            self._wait_for_sender(instance, mark)
        if old.program.subscribes:
            # Once both have a message of each publisher, the new one gets all later ones.
            for publisher in self.running():
                if old.program.subscribes in publisher.program.sends:
                    self._wait_for_message(publisher, {old.name, new.name}, mark)

    def _wait_for_sender(self, instance: Instance, mark: int) -> None:
        def has_completed(kind: str) -> bool:
            own = (it for it in self.history.since(mark) if it.sender == instance.name)
            return any(it.kind == kind and is_complete(it) for it in own)

        for kind in instance.program.sends:
            until(f"a {kind} of {instance.name}", partial(has_completed, kind))

    def _wait_for_message(self, publisher: Instance, receivers: set[str], mark: int) -> None:
        until(
            f"a message of {publisher.name} at {receivers}",
            lambda: any(
                it.sender == publisher.name
                and it.kind in ("news", "plain-message")
                and receivers <= {name for name, _ in it.received}
                for it in self.history.since(mark)
            ),
        )


def _reload(node: Node) -> None:
    applied = partial(node.metric, "zmesh_config_reloads_total", 'result="applied"')
    before = applied()
    node.process.popen.send_signal(signal.SIGHUP)
    until(f"the reload of {node.name}", lambda: applied() > before)


def _parse_rule(text: str) -> dict[str, object]:
    pairs = (it.split(" = ") for it in text.splitlines() if it and not it.startswith("#"))
    return {key: json.loads(value) for key, value in pairs}
