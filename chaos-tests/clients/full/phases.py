"""What happens to the full mesh."""

import math
import time
from collections.abc import Callable, Sequence

import lab
import zmq

from . import hosts
from .data import VALUE_BYTES
from .mesh import MB, Mesh
from .table import Row
from .traffic import Operation, connect

IDLE_SECONDS = 5
BACKUP = "backup.zmesh"


def fill(mesh: Mesh) -> None:
    with mesh.phase("fill", has_targets=False):
        mesh.add_nodes(3)
        lab.wait_for_mesh(mesh.nodes)
        node, empty = mesh.nodes[0], sum(it.memory() for it in mesh.nodes)
        mesh.data.push_reminders(node)
        with connect(node, zmq.XPUB) as publisher, connect(node, zmq.PUSH) as pusher:
            mesh.data.publish_values(publisher)
            mesh.data.push_backlog(pusher)
            mesh.await_rest()
        mesh.wait(lambda: node.metric("zmesh_tasks_untaken", "") and "tasks are uncommitted")
        mesh.wait(lambda: [it.name for it in mesh.nodes if it.metric("zmesh_disk_wait_", "")])
        # The three nodes have two copies of everything.
        mesh.full_bytes = empty // 3 + (sum(it.memory() for it in mesh.nodes) - empty) // 2


def idle(mesh: Mesh) -> None:
    with mesh.phase("idle") as phase:
        before, start = {it: it.processor_seconds() for it in mesh.nodes}, time.monotonic()
        time.sleep(IDLE_SECONDS)
        used = max(it.processor_seconds() - before[it] for it in mesh.nodes)
        phase.figures[Row.IDLE] = 100 * used / (time.monotonic() - start)


def restart_others(mesh: Mesh) -> None:
    """The next host follows when `zmesh check` allows it. The owner's turn is the last."""
    owner = mesh.owner()
    for node in mesh.nodes:
        if node is not owner:
            with mesh.phase(f"restart of {node.name}"):
                _restart(mesh, node)
                mesh.await_check()


def restart_owner(mesh: Mesh) -> None:
    with mesh.phase("restart of the owner") as phase:
        _restart(mesh, mesh.owner())
        mesh.await_rest()
        sent, backlog = (
            hosts.link_bytes() - phase.link_bytes,
            mesh.data.tasks * mesh.data.task_bytes,
        )
        if backlog:
            phase.figures[Row.LINKS] = sent / backlog
            everything = backlog + mesh.data.values * VALUE_BYTES
            print(f"  the links have carried {sent / everything:.2f} times the tasks and values")


def _restart(mesh: Mesh, node: hosts.Host) -> None:
    mesh.do_without(node)
    start, code = time.monotonic(), node.drain(mesh.drain_seconds + 15)
    print(f"  {node.name} has drained for {time.monotonic() - start:.1f} s, exit code {code}")
    node.start()


def death(mesh: Mesh) -> None:
    with mesh.phase("death of the owner") as phase:
        phase.victim = owner = mesh.owner()
        mesh.do_without(owner)
        mesh.destroy([owner])
        mesh.wait(lambda: mesh.nodes[0].find("members", owner.name)["state"] != "dead")
        mesh.await_rest()
        mesh.command("forget", owner.name)


def join(mesh: Mesh) -> None:
    with mesh.phase("join"):
        mesh.traffic.use(mesh.nodes[0])
        mesh.add_nodes(1)
        mesh.await_rest()


def power(mesh: Mesh) -> None:
    with mesh.phase("power failure") as phase:
        phase.acks_from = math.inf
        for node in mesh.nodes:
            node.kill()
        for node in mesh.nodes:
            node.process.wait()
        for node in mesh.nodes:
            node.start()
        mesh.wait(lambda: not mesh.nodes[0].is_ready() and "the first node is not ready")
        print(f"  {mesh.nodes[0].name} is ready after {time.time() - phase.began:.1f} s")
        mesh.traffic.use(mesh.nodes[0])
        mesh.await_rest()


def backup(mesh: Mesh) -> list[Operation]:
    """Returns the small operations that the backup must have."""
    saved = acked(mesh)
    with mesh.phase("backup"):
        mesh.traffic.use(mesh.nodes[0])
        text = mesh.command("backup", BACKUP, progress=lambda: _written_blocks(mesh))
        print(f"  {text}, {(mesh.lab.folder / BACKUP).stat().st_size / MB:.0f} MB")
    return saved


def _written_blocks(mesh: Mesh) -> int:
    """The size of the unfinished backup. Its length says less, because it grows in large steps."""
    try:
        return sum(it.stat().st_blocks for it in mesh.lab.folder.glob("*.part"))
    except FileNotFoundError:
        return 0


def restore(mesh: Mesh, saved: Sequence[Operation]) -> None:
    with mesh.phase("restore") as phase:
        mesh.destroy(mesh.nodes)
        mesh.add_nodes(3)
        lab.wait_for_mesh(mesh.nodes)
        phase.acks_from = time.time()
        mesh.traffic.use(mesh.nodes[0])
        print("  " + mesh.command("restore", BACKUP).replace("\n", "\n  "))
        mesh.await_rest()
    verify(mesh, "the restored mesh", saved, since=phase.began)


def verify(mesh: Mesh, what: str, saved: Sequence[Operation] = (), since: float = 0) -> None:
    with mesh.phase(f"verification of {what}", has_targets=False) as phase:
        phase.acks_from = math.inf
        mesh.traffic.stop()
        data, small = mesh.data, [*saved, *acked(mesh, since)]
        for text in data.verify(mesh.nodes[-1], small):
            mesh.fail(text)
        print(
            f"  {data.tasks} tasks, {data.values} values, {data.queues} queues, {len(small)} acks"
        )


def acked(mesh: Mesh, since: float = 0) -> list[Operation]:
    return [it for it in mesh.traffic.operations if since < it.acked < math.inf]


EVENTS: dict[str, Callable[[Mesh], None]] = {
    "idle": idle,
    "restart-others": restart_others,
    "restart-owner": restart_owner,
    "death": death,
    "join": join,
    "power": power,
}
NAMES = [*EVENTS, "backup", "restore"]


def run(mesh: Mesh, names: Sequence[str], current: str) -> None:
    fill(mesh)
    mesh.lab.node = current
    if mesh.failures:
        return
    for name, event in EVENTS.items():
        if name in names:
            event(mesh)
    saved = backup(mesh) if {"backup", "restore"} & set(names) else []
    verify(mesh, "the mesh")
    if "restore" in names and (mesh.lab.folder / BACKUP).exists():
        restore(mesh, saved)
