"""Work that waits too long, although its queue has workers or its subscriber reads."""

import lab
import zmq

from .machines import Node
from .scene import Play, scene
from .stage import eventually, result
from .work import queue_of

SOON = {"warn-after": "1s", "time": "2s"}


def oldest(node: Node, place: str) -> float:
    return node.metric("zmesh_oldest_seconds", f'place="{place}"')


def listed(play: Play, node: Node) -> set[str]:
    _, report = result(play.start(node, "check", "--json"))
    return {it["name"] for it in report["findings"]}


@scene("task_stuck", seconds=15)
def a_job_hangs_and_reports_progress(play: Play) -> None:
    """The worker is at another node than the owner, which must ask for its name."""
    rules = [{"prefix": "jobs", **SOON}, {"name": "videos", "time-limit": "1h", **SOON}]
    a, b = play.mesh(2, work_queue=rules)
    queue, pusher = queue_of(a), play.peer(a)
    with play.watch("task_stuck", a) as finding:
        pusher.push("videos", "permitted")
        play.start(b, "pull", "videos", "--command=sleep 100")
        lab.until("the long job", lambda: a.find("queues", "videos").get("given"))
        pusher.push(queue, "hangs")
        worker = play.start(b, "pull", queue, "--command=sleep 100")
        finding.appears(queue, says=f"zmesh (pid {worker.popen.pid}, zmesh-client")
        assert oldest(a, "job") > 2
        worker.popen.terminate()
        lab.until("its stop", lambda: not a.find("queues", queue)["workers"])
        assert a.find("queues", queue)["longest_job"]["worker"]["node"] == b.name
        play.run(a, "queue", "delete", queue)


@scene("task_stuck", seconds=15)
def a_failing_message_holds_up_its_topic(play: Play) -> None:
    a = play.single(work_queue=[{"group": "billing", **SOON}])
    member, queue = play.peer(a), "$group.billing ORDER."
    member.send("$zmesh.subscribe", "ORDER.", "billing", "10", "sticky")
    assert member.receive()[0] == "$zmesh.subscribed"
    with play.watch("task_stuck", a, beside=["queue_behind", "queue_failing"]) as finding:
        play.peer(a).publish("ORDER.7", "created")
        task = member.receive()[0]
        member.send("$zmesh.retry", task, "3600000", "no such customer")
        lab.until("the failure", lambda: not a.find("queues", queue)["given"])
        play.peer(a).publish("ORDER.7", "paid")
        found = finding.appears(queue, says="no such customer")
        assert "ORDER.7" in found["text"] and task in found["remedy"], found
        assert oldest(a, "sticky_topic") > 1
        play.start(a, "queue", "cancel", queue, task).wait()
        task, _, body = member.receive()
        assert body == "paid"
        member.send("$zmesh.done", task)


@scene("pushes_wait", seconds=90)
def a_node_commits_nothing_for_a_muted_reason(play: Play) -> None:
    """The muted finding stands for a cause that has none."""
    a = play.single(min_copies=2)
    pusher = play.peer(a, zmq.PUSH)

    def is_late() -> None:
        assert oldest(a, "push") > 60

    with play.watch("pushes_wait", a, beside=["acks_wait"]) as finding:
        pusher.send("jobs", "waiting")
        eventually(is_late, 60)
        assert "pushes_wait" not in listed(play, a)

        a.reload(min_copies=2, mute=["acks_wait"])
        finding.appears("jobs", says=a.name)
        a.reload(min_copies=1)
        play.run(a, "pull", "jobs", "--count=1")


@scene(seconds=90)
def a_full_queue_explains_its_waiting_pushes(play: Play) -> None:
    rule = {"name": "jobs", "tasks": 1, "warn-after": "1h"}
    a = play.single(work_queue=[rule], mute=["queue_full:jobs"])
    pusher = play.peer(a, zmq.PUSH)
    for body in ["stored", "waiting"]:
        pusher.send("jobs", body)

    def is_late() -> None:
        assert a.metric("zmesh_finding", "pushes_wait")

    eventually(is_late, 60)
    assert listed(play, a) == {"queue_full"}


@scene("request_stuck", seconds=90)
def a_plain_server_hangs_in_its_only_request(play: Play) -> None:
    front, back = (f"tcp://{play.lab.new_host()}:{lab.PORT}" for _ in range(2))
    sides = [{"bind": front, "socket": "REQ"}, {"bind": back, "socket": "REP"}]
    a = play.single(endpoint=[{**it, "service": "billing"} for it in sides])
    requester, server = play.socket(zmq.REQ, metadata=b"X-Program:shop"), play.socket(zmq.REP)
    server.connect(back)
    requester.connect(front)
    with play.watch("request_stuck", a) as finding:
        requester.send(b"42")
        finding.appears("billing", says="the caller is shop", after=60)
        assert oldest(a, "request") > 60
        requester.close()


@scene("subscriber_slow", seconds=90)
def a_subscriber_keeps_reading_but_falls_behind(play: Play) -> None:
    a = play.single()
    subscriber = play.socket(zmq.SUB, rcvhwm=1, rcvbuf=65536, metadata=b"X-Program:ticker")
    publisher = play.peer(a)
    subscriber.subscribe("news")
    subscriber.connect(f"tcp://{a.address}")
    lab.until("the subscription", lambda: publisher.publish("news", "x"))
    with play.watch("subscriber_slow", a) as finding:
        for _ in range(1000):
            publisher.publish("news", "x" * 100_000)
        with play.repeating(subscriber.recv_multipart):
            assert "behind" in finding.appears(a, says="ticker at", after=60)["text"]
        assert oldest(a, "subscriber") > 60
        subscriber.close()
