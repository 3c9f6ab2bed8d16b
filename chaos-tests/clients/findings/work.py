"""Services and work queues in trouble."""

import itertools
import json
from functools import partial

import lab
import zmq

from .machines import Node
from .scene import Play, scene
from .stage import eventually


def serve(play: Play, node: Node, service: str, *how: str) -> lab.Process:
    worker = play.start(node, "reply", service, *how)
    lab.until("the worker", lambda: node.find("services", service).get("workers"))
    return worker


def queue_of(node: Node) -> str:
    """The name of a queue that this node owns."""
    names = (f"jobs{it}" for it in itertools.count())
    owners = ((it, json.loads(node.http(f"/api/v1/owner?topic={it}"))["owner"]) for it in names)
    return next(name for name, owner in owners if owner == node.name)


def push_later(play: Play, node: Node, queue: str, count: int, size: int = 1) -> None:
    """Delayed tasks need no worker."""
    pusher = play.peer(node)

    def push(frames: list[str]) -> None:
        pusher.send(*frames)
        assert (answer := pusher.receive())[0] == "$zmesh.pushed", answer

    for number in range(count):
        frames = ["$zmesh.push-later", f"{queue}-{number}", queue, "3600000", "x" * size]
        eventually(partial(push, frames))


@scene("service_unknown", seconds=35)
def a_service_name_is_mistyped_once(play: Play) -> None:
    a = play.single()
    serve(play, a, "billing", "--echo")
    with play.watch("service_unknown", a) as finding:
        assert play.peer(a).call("biling", "42")[:2] == ["$zmesh.error", "no_worker"]
        finding.appears("biling")
        play.run(a, "check")


@scene("service_down", seconds=15)
def a_plain_requester_waits_for_a_worker(play: Play) -> None:
    address = f"tcp://{play.lab.new_host()}:{lab.PORT}"
    a = play.single(endpoint=[{"bind": address, "socket": "REQ", "service": "billing"}])
    requester = play.socket(zmq.REQ)
    with play.watch("service_down", a) as finding:
        requester.connect(address)
        requester.send(b"42")
        finding.appears("billing")
        serve(play, a, "billing", "--echo")


@scene("requests_fail", seconds=15)
def every_second_request_fails(play: Play) -> None:
    a = play.single()
    serve(play, a, "billing", "--command=grep good")
    caller, bodies = play.peer(a), itertools.cycle(["good", "bad"])
    with (
        play.watch("requests_fail", a) as finding,
        play.repeating(lambda: caller.call("billing", next(bodies))),
    ):
        finding.appears("billing")


@scene("queue_paused")
def a_queue_is_left_paused(play: Play) -> None:
    a = play.single()
    push_later(play, a, "jobs", 1)
    with play.watch("queue_paused", a) as finding:
        play.run(a, "queue", "pause", "jobs")
        finding.appears("jobs")
        play.run(a, "queue", "resume", "jobs")


@scene("queue_outage")
def the_database_of_the_workers_is_down(play: Play) -> None:
    a = play.single()
    database, pusher = play.lab.folder / f"{play.title}.database", play.peer(a)
    with play.watch("queue_outage", a) as finding:
        for number in range(15):
            pusher.push("jobs", str(number))
        play.start(a, "pull", "jobs", f"--command=test -e {database.name}")
        finding.appears("jobs")
        database.touch()


@scene()
def a_rate_limit_is_no_outage(play: Play) -> None:
    a = play.single()
    pusher, worker = play.peer(a), play.peer(a)
    worker.send("$zmesh.work", "mails", "1")

    def fail_tasks(*how: str) -> None:
        for number in range(15):
            pusher.push("mails", str(number))
            verb, *rest = how
            worker.send(verb, worker.receive()[0], *rest)

    fail_tasks("$zmesh.retry", "3600000", "429 Too Many Requests")
    play.run(a, "check")
    assert not a.metric("zmesh_finding", "queue_outage")
    fail_tasks("$zmesh.failed", "no database")
    lab.until("the outage", lambda: a.metric("zmesh_finding", "queue_outage"))


@scene("queue_failing")
def the_only_task_of_a_quiet_queue_keeps_failing(play: Play) -> None:
    rule = {"name": "jobs", "warn-after": "1s", "attempts": 100, "max-retry-delay": "1s"}
    a, database = play.single(work_queue=[rule]), play.lab.folder / f"{play.title}.database"
    with play.watch("queue_failing", a) as finding:
        play.run(a, "push", "jobs", "invoice")
        play.start(a, "pull", "jobs", f"--command=test -e {database.name} || exit 42")
        finding.appears("jobs", says="42")
        lab.until("the reason", lambda: "last failure" in play.run(a, "queue", "tasks", "jobs"))
        assert a.metric("zmesh_work_queue_workers", 'queue="jobs"') == 1
        database.touch()


@scene("worker_broken")
def one_of_two_workers_has_a_full_disk(play: Play) -> None:
    a = play.single()
    disk, pusher = play.lab.folder / f"{play.title}.disk", play.peer(a)
    play.start(a, "pull", "jobs", "--command=true")
    lab.until("the worker", lambda: a.find("queues", "jobs").get("workers"))
    play.start(a, "pull", "jobs", f"--command=test -e {disk.name}")
    with play.watch("worker_broken", a) as finding:
        with play.repeating(lambda: pusher.push("jobs", "task")):
            finding.appears("jobs")
        disk.touch()
        for _ in range(10):
            pusher.push("jobs", "task")


@scene("dead_letters_dropped")
def a_new_task_needs_the_room_of_dead_letters(play: Play) -> None:
    a = play.single(memory_limit="64MiB")
    pusher, worker = play.peer(a), play.peer(a)
    worker.send("$zmesh.work", "jobs", "1")
    with play.watch("dead_letters_dropped", a, beside=["dead_letters", "tasks_died"]) as finding:
        for _ in range(14):
            pusher.push("jobs", "x" * 1_000_000)
            worker.send("$zmesh.reject", worker.receive()[0], "no database")
        finding.appears("jobs")
        play.run(a, "queue", "delete", "jobs")


@scene("group_expired", seconds=35)
def a_member_stays_away_beyond_its_absence(play: Play) -> None:
    a = play.single()
    member, queue = play.peer(a), "$group.billing ORDER."
    member.send("$zmesh.subscribe", "ORDER.", "billing", "10")
    assert member.receive()[0] == "$zmesh.subscribed"
    with play.watch("group_expired", a) as finding:
        member.send("$zmesh.unsubscribe", "ORDER.", "billing")
        finding.appears(queue, after=30)
        assert play.peer(a).publish("ORDER.new", "lost") == 0
        assert "a group misses all new messages" in a.process.errors()
        play.run(a, "queue", "delete", queue)


@scene("tasks_too_old")
def a_task_waits_beyond_its_max_age(play: Play) -> None:
    a = play.single(work_queue=[{"name": "jobs", "max-age": "100ms"}])
    with play.watch("tasks_too_old", a, beside=["queue_without_workers"]) as finding:
        play.run(a, "push", "jobs", "one")
        finding.appears("jobs")
        assert a.metric("zmesh_tasks_ended_total", 'outcome="too_old"') == 1
        play.run(a, "queue", "delete", "jobs")


@scene("queue_without_workers")
def nobody_works_for_a_queue(play: Play) -> None:
    a = play.single()
    with play.watch("queue_without_workers", a) as finding:
        play.run(a, "push", "jobs", "one")
        finding.appears("jobs")
        play.run(a, "pull", "jobs", "--count=1")


@scene("queue_full")
def a_queue_reaches_its_limit(play: Play) -> None:
    a = play.single(work_queue=[{"name": "jobs", "tasks": 3}])
    with play.watch("queue_full", a) as finding:
        push_later(play, a, "jobs", 3)
        finding.appears("jobs")
        play.run(a, "queue", "purge", "jobs")


@scene("queue_behind")
def the_only_worker_is_busy(play: Play) -> None:
    a = play.single(work_queue=[{"name": "jobs", "warn-after": "1s", "time": "1h"}])
    worker, pusher = play.peer(a), play.peer(a)
    with play.watch("queue_behind", a) as finding:
        worker.send("$zmesh.work", "jobs", "1")
        for body in ["long", "waiting"]:
            pusher.push("jobs", body)
        finding.appears("jobs")
        assert a.metric("zmesh_work_queue_oldest_task_seconds", 'queue="jobs"') > 1
        play.run(a, "pull", "jobs", "--count=1")


@scene("stray_queues")
def a_plain_pusher_names_no_queue(play: Play) -> None:
    a = play.single()
    pusher, bodies = play.socket(zmq.PUSH), [f"order{it}" for it in range(100)]
    with play.watch("stray_queues", a) as finding:
        pusher.connect(f"tcp://{a.address}")
        for body in bodies:
            pusher.send_string(body)
        finding.appears(None, says=a.name)
        for body in bodies:
            a.delete(f"/api/v1/queues?queue={body}")


@scene("dead_letters")
def a_task_is_rejected(play: Play) -> None:
    a = play.single()
    with play.watch("dead_letters", a) as finding:
        play.run(a, "push", "jobs", "broken")
        play.start(a, "pull", "jobs", "--command=exit 65")
        finding.appears("jobs")
        play.run(a, "queue", "delete", "jobs")


@scene("tasks_died")
def tasks_keep_being_rejected(play: Play) -> None:
    a = play.single()
    pusher = play.peer(a)
    play.start(a, "pull", "jobs", "--command=exit 65")
    with (
        play.watch("tasks_died", a, beside=["dead_letters"]) as finding,
        play.repeating(lambda: pusher.push("jobs", "broken")),
    ):
        finding.appears(None)


@scene("no_room_after_loss", "tasks_over_budget", seconds=15)
def one_node_cannot_hold_the_tasks_of_two(play: Play) -> None:
    a, b = play.mesh(2, tasks_budget="1MiB")
    with (
        play.watch("no_room_after_loss", a) as in_advance,
        play.watch("tasks_over_budget", a, ["seeds_gone", "queue_full", "single_copy"]) as now,
    ):
        for node in [a, b]:
            push_later(play, a, queue_of(node), 70, 10_000)
        in_advance.appears([a, b], says="tasks")
        b.drain()
        now.appears(a)
        b.start()
        for it in a.list("queues"):
            play.run(a, "queue", "purge", it["name"])
