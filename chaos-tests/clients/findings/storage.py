"""Disks that fail or are away, nodes without a replica, and last values that do not fit."""

import itertools
import os
import shutil
from collections.abc import Sequence

import lab

from .machines import Node
from .scene import Play, scene
from .work import push_later

KEEP = [{"prefix": "state.", "keep": 1}]


def fill(play: Play, nodes: Sequence[Node], size: int, total: float) -> None:
    """Publishes values of this size, until the nodes together hold so many bytes."""
    publisher, numbers = play.peer(nodes[0]), itertools.count()
    while (lacking := total - sum(it.metric("zmesh_kept_bytes", "") for it in nodes)) > 0:
        for _ in range(1 + int(lacking / size / 3)):
            publisher.publish(f"state.{next(numbers)}", "x" * size)


@scene("disk_failing")
def a_disk_returns_errors(play: Play) -> None:
    a = play.single(disk=True, topic=KEEP)
    with play.watch("disk_failing", a) as finding:
        a.syncs("fail")
        play.peer(a).send("$zmesh.publish", "1", "state.door", "open")
        finding.appears(a, says="Input/output error")
        a.syncs("work")


@scene("member_disk_failing", seconds=20)
def a_node_hands_off_what_its_disk_has_no_room_for(play: Play) -> None:
    a, _, c = play.mesh(3, disk=True, topic=KEEP)
    ballast, publisher = c.disk / "ballast", play.peer(a)
    with play.watch("member_disk_failing", a, beside=["disk_nearly_full"]) as finding:
        ballast.write_bytes(bytes(shutil.disk_usage(c.disk).free))
        for number in range(20):
            publisher.send("$zmesh.publish", str(number), f"state.{number}", "x" * 200_000)
        lab.until("the standby", lambda: c.metric("zmesh_standby", "disk_failing"))
        # While writes fail, `disk_failing` stands for both. This much room ends only that.
        os.truncate(ballast, ballast.stat().st_size - (2 << 20))
        lab.until("a write", lambda: not c.metric("zmesh_finding", '"disk_failing"'))
        finding.appears(c)
        ballast.unlink()


@scene("disk_slow", seconds=15)
def a_disk_is_throttled(play: Play) -> None:
    a, b = play.mesh(2, disk=True, topic=KEEP)
    publisher = play.peer(a)
    with (
        play.repeating(lambda: publisher.publish("state.door", "open")),
        play.watch("disk_slow", a) as finding,
    ):
        b.syncs("slow")
        finding.appears(b)
        b.syncs("work")


@scene("disk_nearly_full")
def another_program_fills_the_disk(play: Play) -> None:
    a = play.single(disk=True)
    with play.watch("disk_nearly_full", a) as finding:
        (a.disk / "ballast").write_bytes(bytes(40 << 20))
        finding.appears(a)
        (a.disk / "ballast").unlink()


@scene("file_set_aside")
def a_file_is_moved_over_the_database(play: Play) -> None:
    a = play.single(disk=True)
    with play.watch("file_set_aside", a) as finding:
        (a.disk / "old.redb").write_text("an old copy")
        (a.disk / "old.redb").replace(a.disk / "zmesh.redb")
        finding.appears(a)
        next(a.disk.glob("stale-*")).unlink()


@scene("no_data_dir", seconds=10)
def a_new_node_has_no_disk(play: Play) -> None:
    a = play.single(disk=True)
    b = play.node("b", seed=[a.gossip])
    with play.watch("no_data_dir", a) as finding:
        b.start()
        play.scraped.append(b)
        finding.appears(b)
        b.mount_disk()
        b.restart()


@scene("data_missing", "data_at_risk", seconds=25)
def a_host_stays_off_after_a_power_failure(play: Play) -> None:
    a, b = nodes = play.mesh(2, disk=True)
    push_later(play, a, "jobs", 1)
    with (
        play.watch("data_at_risk", a, beside=["single_copy"]) as at_risk,
        play.watch("data_missing", a, beside=["single_copy"]) as missing,
    ):
        for node in nodes:
            node.kill()
        play.scraped.remove(b)
        a.change(seed=None)
        a.start()
        missing.appears(None, says=b.name)
        play.run(a, "accept-loss")
        at_risk.appears(None, says=b.name)
        b.start()
        play.scraped.append(b)


@scene("single_copy", seconds=10)
def one_of_two_hosts_is_retired(play: Play) -> None:
    a = play.single()
    b = play.node("b", seed=[a.gossip])
    push_later(play, a, "jobs", 1)
    with play.watch("single_copy", a) as finding:
        b.start()
        lab.wait_for_mesh([a, b])
        b.drain()
        finding.appears(a, says=b.name)
        play.run(a, "forget", b.name)


@scene("acks_wait")
def a_single_node_requires_two_copies(play: Play) -> None:
    a = play.single()
    with play.watch("acks_wait", a) as finding:
        a.reload(min_copies=2)
        finding.appears(a, says="min-copies")
        pusher = play.peer(a)
        pusher.send("$zmesh.push-later", "1", "jobs", "3600000", "x")
        lab.until("the task", lambda: any(it["untaken"] for it in a.list("queues")))
        a.reload(min_copies=1)
        assert pusher.receive() == ["$zmesh.pushed", "1"]


@scene("values_nearly_full")
def values_fill_their_memory(play: Play) -> None:
    a = play.single(topic=KEEP, kept_size="1MiB")
    with play.watch("values_nearly_full", a) as finding:
        fill(play, [a], 10_000, 0.93 * (1 << 20))
        finding.appears(a)
        a.reload(kept_size="2MiB")


@scene("values_over_limit", "no_room_after_loss", seconds=15)
def two_nodes_cannot_hold_the_values_of_three(play: Play) -> None:
    a, b, c = nodes = play.mesh(3, topic=KEEP, kept_size="1MiB")
    with (
        play.watch("no_room_after_loss", a, beside=["values_nearly_full"]) as in_advance,
        play.watch("values_over_limit", a) as now,
    ):
        fill(play, nodes, 2000, 2.3 * (1 << 20))
        in_advance.appears(None, says="last values")
        c.drain()
        play.scraped.remove(c)
        now.appears([a, b])
        for node in [a, b]:
            node.reload(kept_size="4MiB")


@scene("values_lack_memory", seconds=15)
def a_small_host_joins(play: Play) -> None:
    a = play.single(topic=KEEP)
    fill(play, [a], 100_000, 24 << 20)
    b = play.node("b", seed=[a.gossip], topic=KEEP, memory_limit="64MiB")
    with play.watch("values_lack_memory", a, beside=["settings_differ"]) as finding:
        b.start()
        play.scraped.append(b)
        finding.appears(b)
        b.restart(memory_limit=None)
        lab.wait_for_mesh([a, b])


@scene("no_room_after_loss", seconds=10)
def a_disk_could_not_take_the_tasks_of_a_neighbour(play: Play) -> None:
    a, _, c = play.mesh(3, disk=True)
    push_later(play, a, "scans", 30, 500_000)
    with play.watch("no_room_after_loss", a, beside=["disk_nearly_full"]) as finding:
        used = (c.disk / "zmesh.redb").stat().st_size
        (c.disk / "ballast").write_bytes(bytes(shutil.disk_usage(c.disk).free + used - (28 << 20)))
        finding.appears(c, says="on its disk")
        (c.disk / "ballast").unlink()
