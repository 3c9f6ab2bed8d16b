"""Watchers of all libraries must equal a get after each random fault.

It runs meshes of one node and of three. In the latter, half of the watchers know only one node.
"""

import os
import random
import signal
import sys
import time
import traceback
import uuid
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import lab
from findings import machines
from findings.machines import Node
from scenarios.clients import Go, Pyzmesh, Rust
from scenarios.peers import Peer

RULES = [
    {"prefix": "S.", "keep": 1},
    {"prefix": "S.history.", "keep": 3},
    {"prefix": "S.online.", "keep": 1, "keep-for": "3s", "notify-expiry": True},
]
# With few writes to each, a later write seldom hides a wrong value.
CHANGING = [f"S.{kind}.{it}" for kind in ["plain", "history", "online"] for it in range(40)]
# No watcher may ever report one of these as deleted.
CONSTANT = [f"S.constant.{it}" for it in range(30)]
WRITES_PER_SECOND = 8
# Some cuts outlast the sessions between nodes.
CUT_SECONDS = [10, 10, 10, 40]


class Mesh:
    def __init__(self, laboratory: lab.Lab, name: str, size: int, seed: str) -> None:
        self.name, self.seed = name, seed
        self.random, self.writes = (random.Random(f"{seed} {name} {it}") for it in range(2))
        self.faults: Counter[str] = Counter()
        self.waits: list[float] = []
        settings = {"topic": RULES, "min-copies": min(size, 2)}
        self.nodes = [Node(laboratory, f"{name}-{it}", settings, True) for it in range(size)]
        for node in self.nodes:
            node.mount_disk()
            node.change(seed=[it.gossip for it in self.nodes if it is not node])
            node.start()
        lab.wait_for_mesh(self.nodes)
        self.writers = {it: Peer(it) for it in self.nodes}
        for topic in CONSTANT + CHANGING:
            self.writers[self.nodes[0]].publish(topic, "first")
        self.watchers = {}
        for kind in (Pyzmesh, Rust, Go):
            for count in {1, size}:
                title = f"{name}-{kind.__name__}-at-{count}"
                variables = {"ZMESH_NODE": ",".join(it.address for it in self.nodes[:count])}
                self.watchers[title] = kind(laboratory, title, variables).start("watch", "S.")
                self.watchers[title].expect("current")

    def run(self, count: int) -> bool:
        faults: list[Callable[[Node], None]]
        faults = [self.restart, self.crash, self.pause, self.lose_clients]
        if len(self.nodes) > 1:
            faults += [self.cut, self.boot_alone, self.boot_alone_and_crash]
            faults += [self.crash_two, self.stop_all]
        for number in range(count):
            fault, node = self.random.choice(faults), self.random.choice(self.nodes)
            title = f"{time.strftime('%X')} fault {number}: {fault.__name__} of {node.name}"
            try:
                self.write(0.5)
                fault(node)
                self.write(1)
                self.check(str(number))
            except Exception:
                print(f"{title} FAILED with TEST_SEED={self.seed}\n{traceback.format_exc()}")
                return False
            self.faults[fault.__name__] += 1
            print(f"{title}, equal after {self.waits[-1]:.1f} s", flush=True)
        return True

    def write(self, seconds: float) -> None:
        """Sets and deletes values for up to so long. Only the get says which writes count."""
        for _ in range(round(self.random.uniform(0.1, 1) * seconds * WRITES_PER_SECOND)):
            node, id = self.writes.choice(self.nodes), uuid.uuid4().hex[:12]
            topic, value = self.writes.choice(CHANGING), self.writes.choice([id, id, ""])
            self.writers[node].send("$zmesh.publish", id, topic, value)
            time.sleep(1 / WRITES_PER_SECOND)

    def restart(self, node: Node) -> None:
        node.drain()
        self.write(4)
        node.start()

    def crash(self, node: Node) -> None:
        node.kill()
        self.write(4)
        node.start()

    def pause(self, node: Node) -> None:
        node.pause()
        self.write(6)
        node.process.popen.send_signal(signal.SIGCONT)

    def lose_clients(self, node: Node) -> None:
        node.drop(f"ip saddr {machines.ROUTER}")
        self.write(7)
        node.open_firewall()

    def cut(self, node: Node) -> None:
        self.isolate(node)
        self.write(self.random.choice(CUT_SECONDS))
        self.heal()

    def boot_alone(self, node: Node, crashes: bool = False) -> None:
        """The watchers reach its old disk before the other nodes do."""
        node.kill()
        self.write(4)
        self.isolate(node)
        node.start()
        self.write(self.random.choice(CUT_SECONDS))
        if crashes:
            node.kill()
        self.heal()
        if crashes:
            node.start()

    def boot_alone_and_crash(self, node: Node) -> None:
        self.boot_alone(node, crashes=True)

    def crash_two(self, survivor: Node) -> None:
        others = [it for it in self.nodes if it is not survivor]
        for step in [Node.kill, Node.start]:
            for node in self.random.sample(others, 2):
                step(node)
                self.write(2)

    def stop_all(self, first: Node) -> None:
        """The node that stops first also starts first, without the values that it handed off."""
        for step in [self.random.choice([Node.kill, Node.drain]), Node.start]:
            for node in sorted(self.nodes, key=lambda it: it is not first):
                step(node)
                self.write(2)

    def isolate(self, node: Node) -> None:
        for it in self.nodes:
            if it is not node:
                it.drop(f"ip saddr {node.host}")
                node.drop(f"ip saddr {it.host}")

    def heal(self) -> None:
        for node in self.nodes:
            node.open_firewall()

    def check(self, number: str) -> None:
        lab.wait_for_mesh(self.nodes)
        peer, start = Peer(self.random.choice(self.nodes)), time.monotonic()
        # A watcher that has not reconnected must not pass by chance.
        peer.publish("S.fault", number)
        while wrong := self.differences(peer):
            assert time.monotonic() < start + lab.TIMEOUT, wrong
            time.sleep(0.3)
        self.waits.append(time.monotonic() - start)
        peer.socket.close()
        for title, watcher in self.watchers.items():
            assert len(watcher.texts("current")) == 1, f"{title} has repeated its mark"
            lost = set(CONSTANT) & set(watcher.texts("deleted"))
            assert not lost, f"{title} has reported {lost} as deleted"

    def differences(self, peer: Peer) -> list[str]:
        peer.send("$zmesh.get", "S.")
        values = {}
        while (answer := peer.receive())[0] == "$zmesh.value":
            values[answer[1]] = answer[2]
        if answer[0] != "$zmesh.end":
            return [f"the get fails: {answer}"]
        states = {title: it.values() for title, it in self.watchers.items()}
        return [
            f"{title} has {topic}={state.get(topic)} instead of {values.get(topic)}"
            for title, state in states.items()
            for topic in sorted({*values, *state})
            if state.get(topic) != values.get(topic)
        ]


def main() -> int:
    parser = lab.parser(__doc__)
    parser.add_argument("--faults", type=int, default=200, help="for each size of a mesh")
    parser.add_argument("--meshes", type=int, default=5, help="of each size, side by side")
    options = parser.parse_args()
    if min(options.faults, options.meshes) < 1:
        parser.error("--faults and --meshes must be at least 1")
    lab.isolate()
    machines.prepare(laboratory := lab.Lab(options))
    seed, numbers = os.environ.get("TEST_SEED", "0"), range(options.meshes)
    sizes = {n: [Mesh(laboratory, f"m{n}-{it}", n, seed) for it in numbers] for n in [1, 3]}
    meshes, count = sizes[1] + sizes[3], -(-options.faults // options.meshes)
    with ThreadPoolExecutor(len(meshes)) as pool:
        has_passed = all(pool.map(lambda it: it.run(count), meshes))
    for size, some in sizes.items():
        faults = sum((it.faults for it in some), Counter[str]())
        waits = sorted(wait for it in some for wait in it.waits) or [0]
        print(f"meshes of {size}: equal after {faults.total()} faults {dict(faults)}")
        print(f"  within {waits[len(waits) // 2]:.1f} s in the median, {waits[-1]:.1f} s at most")
    for mesh in meshes:
        for node in mesh.nodes:
            node.remove()
    laboratory.close(keeps_logs=not has_passed)
    print("passed" if has_passed else "FAILED")
    return int(not has_passed)


if __name__ == "__main__":
    sys.exit(main())
