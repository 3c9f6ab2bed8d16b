"""What clients do at each notice and refusal, in orders of events that real nodes rarely show."""

import asyncio
import contextvars
import itertools
import queue
import select
import threading
from collections.abc import Coroutine, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest
import zmq
from conftest import TIMEOUT, until
from fakes import STOPS, FakeNode, subscriber

import pyzmesh
from pyzmesh.addresses import Endpoint
from pyzmesh.jobs import Job, current_job


class Scene:
    """A client of the nodes `a` and `b`. Its operations begin in the order of `start`."""

    def __init__(self) -> None:
        self.a, self.b = FakeNode(), FakeNode()
        self.states: queue.Queue[str | None] = queue.Queue()
        addresses = [self.a.address, self.b.address]
        self.client = pyzmesh.AsyncClient(addresses, on_state=self.states.put)
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def start(self, operation: Coroutine[Any, Any, Any]) -> Future[Any]:
        return asyncio.run_coroutine_threadsafe(operation, self.loop)

    def move(self, state: str) -> None:
        self.a.notify(state)
        self.b.greet()
        until(lambda: self.client.node == self.b.address)

    def lose_unseen(self) -> None:
        """Ends `a`, and blocks the client's loop until libzmq has noticed."""
        connection = self.client._session().requests().link.current.connection
        self.a.close()
        assert select.select([connection.monitor.fileno()], [], [], TIMEOUT)[0]


class Jobs:
    """A handler whose jobs end when the test says so."""

    def __init__(self, scene: Scene) -> None:
        self.begun: queue.Queue[Job] = queue.Queue()
        self._loop, self._ends = scene.loop, asyncio.Semaphore(0)

    async def run(self, _: object) -> str:
        self.begun.put(current_job.get())
        await self._ends.acquire()
        return "ok"

    def end_one(self) -> None:
        self._loop.call_soon_threadsafe(self._ends.release)


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scene]:
    # Only messages may decide, however slow the test is.
    for name in [
        "link.FIRST_STAGGER_SECONDS",
        "channel.ANSWER_SECONDS",
        "registration.SYNC_SECONDS",
    ]:
        monkeypatch.setattr(f"pyzmesh.{name}", 2 * TIMEOUT)
    monkeypatch.setattr("pyzmesh.workers.FLUSH_SECONDS", 0)
    yield (scene := Scene())
    scene.a.close()
    scene.b.close()
    scene.start(scene.client.close()).result(TIMEOUT)
    scene.loop.call_soon_threadsafe(scene.loop.stop)
    scene.thread.join()
    scene.loop.close()


def answer_call(node: FakeNode, service: str) -> None:
    id, name = node.expect("request")[:2]
    assert name == service.encode()
    node.send("$zmesh.reply", id, service)


def expect_pushes(node: FakeNode, *bodies: str) -> list[bytes]:
    pushes = [node.expect("push") for _ in bodies]
    assert [it[2].decode() for it in pushes] == list(bodies)
    return [it[0] for it in pushes]


def ack(node: FakeNode, *ids: bytes) -> None:
    for id in ids:
        node.send("$zmesh.pushed", id)


def test_an_open_call_ends_at_the_leaving_node_and_refused_ones_move(scene: Scene) -> None:
    calls = [scene.start(scene.client.call(it)) for it in ("slow", "refused", "unread")]
    slow, refused, _ = (scene.a.expect("request")[0] for _ in calls)
    scene.move("leaving")
    scene.a.refuse(refused, STOPS)
    answer_call(scene.b, "refused")
    scene.a.send("$zmesh.reply", slow, "slow")
    scene.a.notify("closed")
    answer_call(scene.b, "unread")
    assert [it.result(TIMEOUT) for it in calls] == [[b"slow"], [b"refused"], [b"unread"]]
    assert list(scene.states.queue) == [scene.a.address, scene.b.address]


def test_the_last_messages_of_a_node_count_although_it_has_closed_first(scene: Scene) -> None:
    calls = [scene.start(scene.client.call(it)) for it in ("answered", "unread")]
    answered, _ = (scene.a.expect("request")[0] for _ in calls)

    async def block_the_loop() -> None:
        scene.a.send("$zmesh.reply", answered, "answered")
        scene.a.notify("closed")
        scene.lose_unseen()

    scene.start(block_the_loop()).result(TIMEOUT)
    assert calls[0].result(TIMEOUT) == [b"answered"]
    answer_call(scene.b, "unread")
    assert calls[1].result(TIMEOUT) == [b"unread"]


def test_no_call_is_sent_to_a_node_that_was_lost_while_the_loop_was_blocked(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def call_late() -> list[bytes]:
        scene.lose_unseen()
        return await scene.client.call("price")

    monkeypatch.setattr("pyzmesh.channel.SLICE_SECONDS", 0)
    first = scene.start(scene.client.call("first"))
    answer_call(scene.a, "first")
    first.result(TIMEOUT)
    call = scene.start(call_late())
    answer_call(scene.b, "price")
    assert call.result(TIMEOUT) == [b"price"]


def test_a_leaving_node_is_used_until_another_answers(scene: Scene) -> None:
    first = scene.start(scene.client.call("first"))
    id = scene.a.expect("request")[0]
    scene.a.notify("leaving")
    scene.a.refuse(id, "too many requests")
    assert isinstance(first.exception(TIMEOUT), pyzmesh.Busy)
    second = scene.start(scene.client.call("second"))
    answer_call(scene.a, "second")
    assert second.result(TIMEOUT) == [b"second"]


def test_a_call_is_lost_with_a_leaving_node_that_has_not_closed(scene: Scene) -> None:
    call = scene.start(scene.client.call("slow"))
    scene.a.expect("request")
    scene.move("leaving")
    scene.a.close()
    assert isinstance(call.exception(TIMEOUT), pyzmesh.NodeLost)


def test_a_call_moves_when_an_old_node_stops(scene: Scene) -> None:
    scene.a.state = "old"
    call = scene.start(scene.client.call("price"))
    scene.a.refuse(scene.a.expect("request")[0], STOPS)
    answer_call(scene.b, "price")
    assert call.result(TIMEOUT) == [b"price"]


def test_a_move_keeps_the_order_of_a_queue_and_delays_no_other(scene: Scene) -> None:
    pushes = [scene.start(scene.client.push("jobs", it)) for it in "123"]
    first, second, _ = expect_pushes(scene.a, *"123")
    scene.move("leaving")
    scene.a.refuse(second, STOPS)
    pushes += [scene.start(scene.client.push(*it)) for it in [("jobs", "4"), ("mails", "other")]]
    ack(scene.b, *expect_pushes(scene.b, "other"))
    ack(scene.a, first)
    scene.a.notify("closed")
    ack(scene.b, *expect_pushes(scene.b, *"234"))
    assert [it.result(TIMEOUT) for it in pushes] == [None] * 5


def test_the_pushes_at_an_unreachable_node_are_sent_again_at_once(scene: Scene) -> None:
    pushes = [scene.start(scene.client.push("jobs", it)) for it in "12"]
    ids = expect_pushes(scene.a, *"12")
    scene.move("unreachable")
    assert expect_pushes(scene.b, *"12") == ids
    ack(scene.b, *ids)
    assert [it.result(TIMEOUT) for it in pushes] == [None] * 2


def test_an_unreachable_node_is_used_only_while_none_is_ready(scene: Scene) -> None:
    scene.a.state = scene.b.state = "unreachable"
    call = scene.start(scene.client.call("local"))
    scene.a.greet()
    scene.b.greet()
    answer_call(scene.a, "local")
    assert call.result(TIMEOUT) == [b"local"]
    scene.b.state = "ready"
    scene.b.greet()
    until(lambda: scene.client.node == scene.b.address)


def test_refused_pushes_are_sent_again_in_order_and_delay_no_other_queue(scene: Scene) -> None:
    pushes = [scene.start(scene.client.push("jobs", it)) for it in "123"]
    first, second, third = expect_pushes(scene.a, *"123")
    scene.a.refuse(second, "no room", "full")
    ack(scene.a, first)
    pushes[0].result(TIMEOUT)
    pushes += [scene.start(scene.client.push(*it)) for it in [("jobs", "4"), ("mails", "other")]]
    ack(scene.a, *expect_pushes(scene.a, "other"))
    scene.a.refuse(third, "no room", "full")
    scene.a.expect("resume", "jobs")
    for body in "234":
        ack(scene.a, *expect_pushes(scene.a, body))
    assert [it.result(TIMEOUT) for it in pushes] == [None] * 5


def test_a_refused_push_is_repeated_until_it_is_given_up(scene: Scene) -> None:
    push = scene.start(scene.client.push("jobs", "1"))
    for _ in range(2):
        scene.a.refuse(*expect_pushes(scene.a, "1"), "no room", "full")
        scene.a.expect("resume", "jobs")
    [id] = expect_pushes(scene.a, "1")
    scene.a.send("$zmesh.error", "timeout", "not committed yet", id)
    assert expect_pushes(scene.a, "1") == [id]
    assert push.cancel()


def test_a_burst_to_one_queue_stays_within_its_window(scene: Scene) -> None:
    pushes = [scene.start(scene.client.push("jobs", it, bytes(1 << 20))) for it in "123"]
    pushes.append(scene.start(scene.client.push("mails", "other")))
    # Only the pushes to one queue keep their order.
    ids = {body: id for id, _, body, *_ in (scene.a.expect("push") for _ in range(3))}
    assert [it for it in ids if it != b"other"] == [b"1", b"2"]
    ack(scene.a, ids[b"1"], ids[b"2"], ids[b"other"])
    ack(scene.a, *expect_pushes(scene.a, "3"))
    assert [it.result(TIMEOUT) for it in pushes] == [None] * 4


def test_an_old_node_gets_no_new_command(scene: Scene, caplog: pytest.LogCaptureFixture) -> None:
    scene.a.state, client = "old", scene.client
    push = scene.start(client.push("jobs", idempotency_key="17"))
    scene.a.greet()
    publish = scene.start(client.publish("news", idempotency_key="17"))
    call = scene.start(client.call("price", deadline=1))
    scene.a.greet()
    for operation in push, publish, call:
        with pytest.raises(pyzmesh.BadRequest, match="upgrade"):
            operation.result(TIMEOUT)
    assert not caplog.records


@pytest.fixture
def jobs(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> Jobs:
    """A fake node talks to one connection, so the client opens none for its state."""
    monkeypatch.setattr("pyzmesh.session.Session._track_state", lambda _: None)
    return Jobs(scene)


def test_a_moving_worker_registers_with_its_free_credit(scene: Scene, jobs: Jobs) -> None:
    scene.start(scene.client.work("jobs", jobs.run, 3))
    scene.a.expect("work", "jobs", "3")
    scene.a.send("17", "")
    scene.a.send("18", "")
    scene.a.notify("leaving")
    scene.a.sync()
    assert scene.b.expect("work") == [b"jobs", b"1"]
    for id, credit in [("17", "2"), ("18", "3")]:
        scene.a.expect("working", id)
        jobs.end_one()
        scene.a.expect("done", id)
        scene.b.expect("work", "jobs", credit)


@pytest.mark.parametrize("verb", ["work", "serve"])
def test_no_job_inherits_the_context_of_one_that_has_noticed_a_loss(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, verb: str
) -> None:
    user = contextvars.ContextVar[str]("user")
    seen: queue.Queue[str] = queue.Queue()

    async def handle(_: object) -> None:
        seen.put(user.get())
        user.set("job")
        if seen.qsize() == 1:
            monitor = current_job.get().worker._link.current.connection.monitor
            assert select.select([monitor.fileno()], [], [], TIMEOUT)[0]

    monkeypatch.setattr("pyzmesh.channel.SLICE_SECONDS", 0)
    user.set("program")
    scene.start(getattr(scene.client, verb)("jobs", handle))
    scene.a.expect(verb)
    scene.a.send("17", "")
    until(seen.qsize)
    scene.a.close()
    if verb == "work":
        scene.b.expect("done", "17")
    scene.b.expect(verb)
    scene.b.send("18", "")
    until(lambda: seen.qsize() == 2)
    assert list(seen.queue) == ["program"] * 2


def test_a_busy_service_registers_at_the_next_node(scene: Scene, jobs: Jobs) -> None:
    scene.start(scene.client.serve("price", jobs.run))
    scene.a.expect("serve", "price", "1")
    scene.a.send("17", "")
    scene.a.notify("unreachable")
    scene.b.expect("serve", "price", "1")
    scene.a.expect("unserve", "price")
    scene.a.sync()
    scene.b.send("18", "")
    jobs.begun.get(timeout=TIMEOUT)
    jobs.end_one()
    scene.a.expect("17", "ok")
    jobs.end_one()
    scene.b.expect("18", "ok")


def test_the_job_of_an_unreachable_node_is_claimed_at_the_next(scene: Scene, jobs: Jobs) -> None:
    scene.start(scene.client.work("jobs", jobs.run))
    scene.a.expect("work")
    scene.a.send("17", "")
    scene.a.notify("unreachable")
    scene.b.greet()
    scene.a.expect("unwork", "jobs")
    scene.a.sync()
    scene.b.expect("working", "17")
    jobs.end_one()
    scene.b.expect("done", "17")


@pytest.mark.parametrize("ending", ["lost", "closed", "unreachable"])
@pytest.mark.parametrize("kind", ["queue", "group", "sticky", "service"])
def test_a_worker_drops_the_waiting_jobs_of_a_connection_that_has_ended(
    scene: Scene, jobs: Jobs, kind: str, ending: str
) -> None:
    workers = {
        "queue": ("work", "unwork", {}),
        "group": ("subscribe", "unsubscribe", {"group": "billing"}),
        "sticky": ("subscribe", "unsubscribe", {"group": "billing", "sticky": True}),
        "service": ("serve", "unserve", {}),
    }
    join, leave, options = workers[kind]
    method = scene.client.serve if kind == "service" else scene.client.work
    scene.start(method("a", jobs.run, **options))
    scene.a.expect(join)
    for id, topic in [("17", "a.1"), ("18", "a.1"), ("19", "a.2")]:
        scene.a.send(id, topic, "old")
    worker = jobs.begun.get(timeout=TIMEOUT).worker
    if ending == "lost":
        scene.a.close()
    else:
        scene.a.notify(ending)
    scene.b.greet()
    if ending == "unreachable":
        scene.a.expect(leave)
        scene.a.sync()
        if kind == "service":
            # A service keeps this connection for its replies.
            scene.a.close()
    until(lambda: worker._link.address == scene.b.address and not worker._link.retired)
    scene.b.send("20", "a.1", "new")
    scene.b.send("19.1", "a.2", "new")
    for _ in range(3):
        jobs.end_one()
    assert {jobs.begun.get(timeout=TIMEOUT).id for _ in range(2)} == {b"20", b"19.1"}


def test_no_job_begins_whose_node_was_lost_while_the_loop_was_blocked(
    scene: Scene, jobs: Jobs, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def block(task: pyzmesh.Task) -> None:
        await jobs.run(task)
        if task.id == "17":
            monitor = current_job.get().channel.connection.monitor
            scene.a.close()
            assert select.select([monitor.fileno()], [], [], TIMEOUT)[0]

    monkeypatch.setattr("pyzmesh.channel.SLICE_SECONDS", 0)
    scene.start(scene.client.work("jobs", block))
    scene.a.expect("work")
    scene.a.send("17", "")
    scene.a.send("18", "")
    worker = jobs.begun.get(timeout=TIMEOUT).worker
    until(lambda: len(worker._running) == 2)
    for _ in range(2):
        jobs.end_one()
    scene.b.expect("done", "17")
    scene.b.send("19", "")
    assert jobs.begun.get(timeout=TIMEOUT).id == b"19"


@pytest.mark.parametrize(("method", "outcome"), [("serve", ["17", "ok"]), ("work", ["done", "17"])])
def test_a_stopping_worker_finishes_what_is_on_its_way(
    scene: Scene, jobs: Jobs, method: str, outcome: list[str]
) -> None:
    worker = scene.start(getattr(scene.client, method)("name", jobs.run))
    scene.a.expect(method)
    scene.client.stop()
    scene.a.expect(f"un{method}", "name")
    [id] = scene.a.expect("sync")
    scene.a.send("17", "")
    scene.a.send("$zmesh.synced", id)
    jobs.end_one()
    scene.a.expect(*outcome)
    worker.result(TIMEOUT)


def test_unacked_messages_leave_an_unreachable_node_in_order(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyzmesh.notices.ANSWER_SECONDS", 2 * TIMEOUT)
    monkeypatch.setattr("pyzmesh.publisher.ORDER_SECONDS", 2 * TIMEOUT)
    a, b, has_moved = FakeNode(), FakeNode(), threading.Event()
    readers = {it.address: subscriber() for it in (a, b)}
    connect = Endpoint.connect

    def connect_by_type(endpoint: Endpoint, socket: zmq.Socket[bytes]) -> None:
        """A node has one port for all types of sockets, and libzmq cannot play that."""
        target = readers[endpoint.target].get_string(zmq.LAST_ENDPOINT)
        connect(Endpoint(endpoint.address, target) if socket.type == zmq.XPUB else endpoint, socket)

    def publish() -> int:
        with pyzmesh.Client(list(readers)) as client:
            for count in itertools.count(1):
                client.publish_unacked(str(count))
                if has_moved.is_set():
                    break
            client.flush()
        return count

    monkeypatch.setattr(Endpoint, "connect", connect_by_type)
    with ThreadPoolExecutor() as pool, readers[a.address] as first, readers[b.address] as second:
        sent = pool.submit(publish)
        try:
            a.greet()
            assert first.recv() == b"$zmesh.notices"
            received = [first.recv()]
            a.notify("unreachable")
            b.greet()
            assert second.recv() == b"$zmesh.notices"
            later = [second.recv()]
        finally:
            has_moved.set()
        count = sent.result(TIMEOUT)
        while first.poll(0):
            received.append(first.recv())
        received += later + [second.recv() for _ in range(count - len(received) - 1)]
    assert received == [b"%d" % it for it in range(1, count + 1)]
    a.close()
    b.close()
