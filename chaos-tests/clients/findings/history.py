"""Idempotency keys and tombstones that do not fit. A restart of the node ends these findings."""

import itertools

import lab
from scenarios.peers import Peer

from .backlogs import start_anew
from .scene import Play, scene
from .storage import KEEP

BATCH = 500


def publish_all(publisher: Peer, batch: int, values: list[tuple[str, str]]) -> None:
    for number, (topic, value) in enumerate(values):
        publisher.send("$zmesh.publish", f"{batch}-{number}", topic, value)
    for _ in values:
        publisher.receive()


@scene("writes_slowed", seconds=20)
def a_small_node_gets_too_many_acked_writes(play: Play) -> None:
    a = play.single(topic=KEEP, memory_limit="64MiB")
    publisher, batches = play.peer(a), itertools.count()
    with play.watch("writes_slowed", a) as finding:
        while not a.metric("zmesh_finding", "writes_slowed"):
            assert a.metric("zmesh_table_bytes", "keys") < a.metric(
                "zmesh_table_budget_bytes", "keys"
            )
            for _ in range(8):
                publish_all(publisher, next(batches), [("state.door", "open")] * BATCH)
        finding.appears(a)
        start_anew(a)


@scene("tombstones_dropped", seconds=10)
def more_topics_are_deleted_than_a_node_can_remember(play: Play) -> None:
    a = play.single(topic=KEEP, kept_size="1MiB")
    publisher, batches = play.peer(a), itertools.count()

    def has_dropped() -> float:
        batch = next(batches)
        topics = [f"state.{batch}.{it}.{'x' * 1000}" for it in range(BATCH // 2)]
        publish_all(publisher, batch, [(it, value) for it in topics for value in ["1", ""]])
        return a.metric("zmesh_kept_tombstones_dropped_total", "")

    with play.watch("tombstones_dropped", a) as finding:
        lab.until("a drop", has_dropped)
        finding.appears(a)
        start_anew(a)
