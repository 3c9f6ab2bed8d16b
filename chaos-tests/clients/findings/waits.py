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


@scene("queue_without_workers")
def a_queue_has_a_worker_until_the_last_job_ends(play: Play) -> None:
    a = play.single(work_queue=[{"name": "jobs", "time": "1h"}])
    worker, pusher = play.peer(a), play.peer(a)
    with play.watch("queue_without_workers", a) as finding:
        worker.send("$zmesh.work", "jobs", "1")
        lab.until("the worker", lambda: a.find("queues", "jobs").get("workers"))
        for body in ["long", "waiting"]:
            pusher.push("jobs", body)
        task, _ = worker.receive()
        worker.send("$zmesh.unwork", "jobs")
        lab.until("its stop", lambda: not a.find("queues", "jobs")["workers"])
        lab.until("its job", lambda: a.find("queues", "jobs")["longest_job"])
        assert listed(play, a) == set()
        worker.send("$zmesh.done", task)
        finding.appears("jobs")
        play.run(a, "queue", "purge", "jobs")


@scene("task_failing", seconds=15)
def a_bad_task_keeps_failing_among_good_ones(play: Play) -> None:
    rule = {"name": "jobs", "attempts": 100, "retry-delay": "100ms", "warn-after": "2s"}
    a = play.single(work_queue=[{**rule, "max-retry-delay": "500ms"}])
    pusher = play.peer(a)
    play.start(a, "pull", "jobs", "--command=grep -v bad")
    lab.until("the worker", lambda: a.find("queues", "jobs").get("workers"))
    with play.watch("task_failing", a, beside=["queue_failing", "queue_behind"]) as finding:
        pusher.push("jobs", "bad")
        with play.repeating(lambda: pusher.push("jobs", "good")):
            found = finding.appears("jobs", says="has kept failing")
            assert oldest(a, "retry") > 2
        task = a.find("queues", "jobs")["failing_task"]["id"]
        assert task in found["remedy"], found
        with play.repeating(lambda: play.start(a, "queue", "cancel", "jobs", task).wait()):
            lab.until("its end", lambda: not a.find("queues", "jobs")["failing_task"])


@scene("subscriber_wildcard", seconds=10)
def a_subscriber_uses_a_wildcard(play: Play) -> None:
    a = play.single()
    subscriber = play.socket(zmq.SUB, metadata=b"X-Program:board")
    subscriber.connect(f"tcp://{a.address}")
    with play.watch("subscriber_wildcard", a) as finding:
        subscriber.subscribe("PRICE.*")
        assert 'The prefix "PRICE."' in finding.appears(a, says="board")["text"]
        subscriber.unsubscribe("PRICE.*")
        subscriber.subscribe("PRICE.")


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


def plain_service(play: Play) -> tuple[Node, str, str]:
    """A node, and its endpoints for the callers and the servers of `billing`."""
    front, back = (f"tcp://{play.lab.new_host()}:{lab.PORT}" for _ in range(2))
    sides = [{"bind": front, "socket": "REQ"}, {"bind": back, "socket": "REP"}]
    return play.single(endpoint=[{**it, "service": "billing"} for it in sides]), front, back


@scene("request_stuck", seconds=90)
def a_plain_server_hangs_in_its_only_request(play: Play) -> None:
    a, front, back = plain_service(play)
    requester, server = play.socket(zmq.REQ, metadata=b"X-Program:shop"), play.socket(zmq.REP)
    server.connect(back)
    requester.connect(front)
    with play.watch("request_stuck", a) as finding:
        requester.send(b"42")
        finding.appears("billing", says="the caller is shop", after=60)
        assert oldest(a, "request") > 60
        requester.close()


@scene("request_stuck", seconds=90)
def a_plain_server_crashes_and_its_caller_keeps_waiting(play: Play) -> None:
    a, front, back = plain_service(play)
    requester, server = play.socket(zmq.REQ), play.socket(zmq.REP)
    server.connect(back)
    requester.connect(front)
    with play.watch("request_stuck", a) as finding:
        requester.send(b"42")
        server.recv()
        server.close()
        finding.appears("billing", says="the caller is", after=60)
        requester.close()


@scene("request_stuck", seconds=90)
def a_relaxed_caller_keeps_asking_a_server_that_hangs(play: Play) -> None:
    a, front, back = plain_service(play)
    requester = play.socket(zmq.REQ, req_relaxed=1, req_correlate=1)
    play.socket(zmq.REP).connect(back)
    requester.connect(front)
    with play.watch("request_stuck", a) as finding:
        with play.repeating(lambda: requester.send(b"42")):
            finding.appears("billing", says="the caller is", after=60)
        requester.close()
        server = play.socket(zmq.REP)
        server.connect(back)
        caller = play.socket(zmq.REQ)
        caller.connect(front)
        caller.send(b"43")
        with play.repeating(lambda: answer_all(server)):
            lab.until("a reply", lambda: caller.poll(0))


def answer_all(server: zmq.Socket[bytes]) -> None:
    while server.poll(50):
        server.send(server.recv())


@scene("request_stuck", seconds=90)
def callers_with_their_own_timeout_keep_giving_up(play: Play) -> None:
    a, front, back = plain_service(play)

    def call() -> bool:
        with play.socket(zmq.REQ) as requester:
            requester.connect(front)
            requester.send(b"42")
            return bool(requester.poll(2000))

    with play.watch("request_stuck", a, beside=["service_unknown", "service_down"]) as finding:
        with play.repeating(call):
            finding.appears("billing", says="have given up", after=60)
        server = play.socket(zmq.REP)
        server.connect(back)
        with play.repeating(lambda: answer_all(server)):
            lab.until("a reply", call)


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
