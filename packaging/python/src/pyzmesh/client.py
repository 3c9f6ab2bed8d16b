"""The client for asyncio."""

import asyncio
import contextlib
import functools
import hashlib
import math
import time
from collections.abc import Callable, Iterable, Sequence
from typing import cast

from . import errors
from .errors import PASSING, BadRequest, Error, NoWorker, Timeout, WorkerLost
from .follower import OLDEST, Follower, Pages
from .frames import Cancellation, Frame, Frames, Replies, encode
from .gaps import GapHandler, Gaps
from .loops import SLICE_SECONDS
from .nodes import Nodes, Path
from .process import PerProcess
from .queue_workers import GroupWorker, JoinHandler, QueueWorker, StickyWorker, TaskHandler
from .requests import Kind
from .service_workers import RequestHandler, ServiceWorker
from .session import Session, StateHandler, closing_after
from .status import CLOSED, Status, StatusHandler
from .subscription import Opening, Subscription, Watch
from .watcher import Watcher
from .workers import ReadyHandler, Terms, check_grace

RESERVED = (b"$zmesh.", b"$group.", b"$client.")
# The pauses while an operation waits for a connection, or for room in it.
FIRST_PAUSE, MAX_PAUSE = 0.001, 0.05
# By default, a call waits this much longer than its deadline, for the error of its node.
DEADLINE_MARGIN_SECONDS = 1.0
CALLS, ACKED, GETS = Kind.CALLS, Kind.ACKED, Kind.GETS


class AsyncClient:
    """A client of the mesh that fails over between `nodes`.

    `key` and `server_key` are the files of `--key` and `--server-key`. Without arguments, the
    environment variables of the commands apply. `name` makes the ids of `publish` and `push`
    outlast a restart. An operation raises `Timeout` after `timeout` seconds. `on_state` gets
    the address of each node that the client connects to, and `None` when that node is lost.

    `on_status` gets the `Status` at each change of its state. `on_gap` gets each prefix of a
    subscription that was interrupted. With a `publish_buffer` of so many bytes, `publish_unacked`
    never waits.
    """

    def __init__(
        self,
        nodes: str | Iterable[str] | None = None,
        *,
        key: Path | None = None,
        server_key: Path | None = None,
        name: str | None = None,
        timeout: float = 60.0,
        on_state: StateHandler | None = None,
        on_status: StatusHandler | None = None,
        on_gap: GapHandler | None = None,
        publish_buffer: int = 0,
    ) -> None:
        self._nodes, self._timeout = Nodes(nodes, key, server_key, name), timeout
        given = name.encode() if name else None
        if given and (len(given) > 200 or given[0] == 0):
            raise ValueError("a name has at most 200 bytes, and does not begin with a zero byte")
        if publish_buffer < 0:
            raise ValueError(f"publish_buffer is {publish_buffer}: it must be a number of bytes")
        self._sessions = PerProcess(
            functools.partial(Session, self._nodes, given, on_state, on_status, publish_buffer)
        )
        self._on_gap, self._has_buffer = on_gap, publish_buffer > 0
        self._is_closed = False
        self._yield_at = 0.0

    @property
    def node(self) -> str | None:
        """The address of the node that the client is connected to."""
        return None if self._is_closed else self._sessions.get().node()

    @property
    def connected(self) -> bool:
        return self.node is not None

    @property
    def closed(self) -> bool:
        return self._is_closed

    @property
    def status(self) -> Status:
        """Never waits. In an event loop, it makes an unused client connect."""
        self._track_status()
        return self._status()

    async def connect(self, *, timeout: float | None = None) -> None:
        """Waits for a connection. Other operations connect by themselves."""
        link = self._session().requests().link
        await self._until(lambda: link.address is not None, timeout, "no answer from")

    async def publish(
        self,
        topic: Frame,
        *body: Frame,
        id: Frame | None = None,
        idempotency_key: Frame | None = None,
        timeout: float | None = None,
    ) -> int:
        """Publishes with an ack. Returns the number of nodes and groups that have the message.

        An `id` deduplicates among clients with one `name`, an `idempotency_key` among all.
        """
        session, verb, for_old = self._session(), b"$zmesh.publish", None
        if id and len(*encode(id)) > 255:
            raise BadRequest("an id has at most 255 bytes")
        if idempotency_key is None:
            # Nodes deduplicate by the id alone, so the same id must differ between topics.
            message = encode(
                verb, _digest(verb, topic, id) if id else session.new_id(), topic, *body
            )
        else:
            key, for_old = _key(idempotency_key, id), _needs_upgrade("idempotency_key")
            message = encode(b"$zmesh.publish-keyed", session.new_id(), key, topic, *body)
        acked = session.requests(ACKED)
        answers = await acked.ask(message, self._limit(timeout), PASSING, for_old=for_old)
        return int(answers[0][2])

    async def delete(self, topic: Frame, *, timeout: float | None = None) -> None:
        """Deletes the last value of a topic."""
        await self.publish(topic, b"", timeout=timeout)

    async def publish_unacked(
        self, topic: Frame, *body: Frame, timeout: float | None = None
    ) -> None:
        """Publishes like a PUB socket, but waits for a connection and for room in it.

        With a `publish_buffer`, it never waits, and raises `Busy` if the buffer is full.
        """
        if time.monotonic() >= self._yield_at:
            await asyncio.sleep(0)
            self._yield_at = time.monotonic() + SLICE_SECONDS
            if self._has_buffer:
                self._track_status()
        message = encode(topic, *body)
        if not self._try_publish(message):
            send = functools.partial(self._try_publish, message)
            await self._until(send, timeout, "the message was not accepted by")

    async def flush(self, *, timeout: float | None = None) -> None:
        """Waits until a node has read the messages of `publish_unacked`.

        Raises `NodeLost` if some since the last flush may not have arrived.
        """
        is_done = self._session().publisher.flush()
        await self._until(is_done, timeout, "the messages were not read by")

    async def subscribe(
        self,
        prefix: Frame | Sequence[Frame],
        *,
        group: Frame | None = None,
        timeout: float | None = None,
    ) -> Subscription:
        """Returns when every node knows the subscription. Iterate over it with `async for`.

        A list of prefixes keeps each publisher's order across them. The consumers of a `group`
        share the messages.
        """
        return Subscription(await self._subscribe(prefix, group, timeout))

    async def watch(self, prefix: Frame = b"", *, timeout: float | None = None) -> Watcher:
        """Yields the last values of a prefix, then `None` once, and then each change."""
        return Watcher(Subscription(await self._watch(prefix, timeout)))

    async def follow(
        self, topic: Frame, *, after: str | None = None, timeout: float | None = None
    ) -> Follower:
        """Yields an `Entry` for each message of a topic with `keep`, and for each gap.

        `after` is a saved cursor, or "now". Without it, the oldest stored message comes first.
        With a saved cursor, this returns at once, and receiving raises any error.
        """
        return Follower(await self._follow(topic, after, timeout))

    async def get(
        self, prefix: Frame = b"", *, timeout: float | None = None
    ) -> dict[bytes, Frames]:
        """Returns the last value of each topic with this prefix."""
        gets, message = self._session().requests(GETS), encode(b"$zmesh.get", prefix)
        return _last_values(await gets.ask(message, self._limit(timeout), PASSING, b"$zmesh.end"))

    async def value(self, topic: Frame, *, timeout: float | None = None) -> Frames | None:
        """Returns the last value of one topic, or `None` if it has none."""
        gets, [name] = self._session().requests(GETS), encode(topic)
        message, for_old = [b"$zmesh.get-topic", name], [b"$zmesh.get", name]
        answers = await gets.ask(
            message, self._limit(timeout), PASSING, b"$zmesh.end", for_old=for_old
        )
        return _last_values(answers).get(name)

    async def call(
        self,
        service: Frame,
        *body: Frame,
        retry: bool = False,
        deadline: float | None = None,
        timeout: float | None = None,
    ) -> Frames:
        """Returns the reply. With `retry`, the request may be executed more than once.

        `deadline` replaces that of the service, in seconds, up to its `max-deadline`.
        """
        session, seconds, for_old = self._session(), self._limit(timeout), None
        if deadline is None:
            message = [b"$zmesh.request", session.new_id(), *encode(service, *body)]
        elif not 0 < deadline < math.inf:
            raise BadRequest(f"deadline is {deadline}: it must be a positive number of seconds")
        else:
            within, for_old = b"%d" % round(deadline * 1000), _needs_upgrade("deadline")
            message = encode(b"$zmesh.request-within", session.new_id(), service, within, *body)
            if timeout is None:
                seconds = max(seconds, deadline + DEADLINE_MARGIN_SECONDS)
        retry_on = (*PASSING, NoWorker, WorkerLost) if retry else ()
        answers = await session.requests(CALLS).ask(message, seconds, retry_on, for_old=for_old)
        return answers[0][2:]

    async def call_all(self, service: Frame, *body: Frame, timeout: float | None = None) -> Replies:
        """Asks every worker of a service."""
        session = self._session()
        message = encode(b"$zmesh.request-all", session.new_id(), service, *body)
        calls = session.requests(CALLS)
        answers = await calls.ask(message, self._limit(timeout), (), b"$zmesh.replied")
        replies = Replies()
        for verb, _, *frames in answers:
            if verb == b"$zmesh.reply":
                replies.bodies.append(frames)
            elif verb == b"$zmesh.no-reply":
                replies.errors.append(errors.from_frames(*frames))
        return replies

    async def push(
        self,
        queue: Frame,
        *body: Frame,
        id: Frame | None = None,
        idempotency_key: Frame | None = None,
        after: float = 0,
        timeout: float | None = None,
    ) -> None:
        """Returns when the task is committed. No worker gets it for `after` seconds.

        An `id` deduplicates among clients with one `name`, an `idempotency_key` among all.
        """
        session, for_old = self._session(), None
        message = encode(b"$zmesh.push", self._push_id(queue, id), queue, *body)
        name = message[2]
        if after or idempotency_key is not None:
            message[0] = b"$zmesh.push-later"
            message.insert(3, b"%d" % round(after * 1000))
        if idempotency_key is not None:
            message[0], for_old = b"$zmesh.push-keyed", _needs_upgrade("idempotency_key")
            message.insert(2, _key(idempotency_key, id))
        await session.requests(ACKED).ask(
            message, self._limit(timeout), PASSING, None, name, for_old
        )

    async def push_tracked(
        self,
        queue: Frame,
        *body: Frame,
        id: Frame | None = None,
        idempotency_key: Frame | None = None,
        after: float = 0,
        timeout: float | None = None,
    ) -> str | None:
        """Like `push`, but returns the id of the task, for `cancel`.

        There is none if the task moves from an edge to its hub, or the queue's owner is of 0.2.0.
        """
        key = b"" if idempotency_key is None else _key(idempotency_key, id)
        delay, for_old = b"%d" % round(after * 1000), _needs_upgrade("push_tracked")
        message = encode(b"$zmesh.push-tracked", self._push_id(queue, id), key, queue, delay, *body)
        acked = self._session().requests(ACKED)
        answers = await acked.ask(message, self._limit(timeout), PASSING, None, message[3], for_old)
        return b"".join(answers[0][2:]).decode() or None

    async def cancel(
        self, queue: Frame, task_id: Frame, *, timeout: float | None = None
    ) -> Cancellation:
        """Cancels a waiting or delayed task, by its id from `push_tracked` or from a worker."""
        session, for_old = self._session(), _needs_upgrade("cancel")
        message = encode(b"$zmesh.cancel", session.new_id(), queue, task_id)
        acked = session.requests(ACKED)
        answers = await acked.ask(message, self._limit(timeout), PASSING, for_old=for_old)
        return Cancellation(answers[0][2].decode())

    async def serve(
        self,
        service: Frame,
        handler: RequestHandler,
        concurrency: int = 1,
        *,
        cancel_at_deadline: bool = False,
        grace: float | None = None,
        on_ready: ReadyHandler | None = None,
    ) -> None:
        """Replies with the handler's result, until `stop`. An exception fails the request.

        With `cancel_at_deadline`, a handler is interrupted when its caller stops waiting.
        `grace` is the default for `stop`. `on_ready` is called once, when a node has the worker.
        """
        terms = Terms(concurrency, grace, on_ready)
        await self._session().run(ServiceWorker(service, handler, terms, cancel_at_deadline))

    async def work(
        self,
        queue: Frame | Sequence[Frame],
        handler: TaskHandler,
        concurrency: int = 1,
        *,
        group: Frame | None = None,
        sticky: bool = False,
        on_ready: ReadyHandler | None = None,
        on_join: JoinHandler | None = None,
        grace: float | None = None,
    ) -> None:
        """Acks each task when the handler returns, until `stop`. An exception fails the task.

        `grace` is the default for `stop`. `on_ready` is called once, when a node has the worker.

        With a `group`, `queue` is a prefix of topics or a list of them, and each body is
        `[topic, frames…]`. `on_ready` then waits until the group gets every later message.
        `on_join(prefix, is_new)` tells at each join whether the group is new or has continued.
        A `sticky` consumer runs the messages of each topic one at a time, in order.
        """
        names, terms = _one_or_many(queue), Terms(concurrency, grace, on_ready)
        if group is not None:
            [name], kind = encode(group), StickyWorker if sticky else GroupWorker
            await self._session().run(kind(names, name, handler, terms, on_join))
        elif sticky:
            raise ValueError("only a group can be sticky: name one with group=")
        elif on_join:
            raise ValueError("only a group has on_join: name one with group=")
        elif len(names) != 1:
            raise ValueError("only a group has several prefixes: name one with group=")
        else:
            await self._session().run(QueueWorker(names[0], handler, terms))

    def stop(self, *, grace: float | None = None) -> None:
        """Lets `serve` and `work` finish their jobs, and return. Without any, it stops the next.

        After `grace` seconds, the handlers are interrupted, and the mesh counts a lost worker.
        """
        check_grace(grace)
        self._sessions.get().stop(grace)

    async def close(self) -> None:
        """Stops the workers, waits for them and for acked sends, and closes all connections.

        Raises `Timeout` if acked sends, or messages in the publish buffer, are left after 10 s.
        """
        session = self._sessions.get()
        await session.finish_workers()
        # The sends of tasks that were just created count as begun.
        await asyncio.sleep(0)
        self._is_closed = True
        await session.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, kind: object = None, *_: object) -> None:
        with closing_after(kind):
            await self.close()

    def _push_id(self, queue: Frame, id: Frame | None) -> Frame:
        # An answer names only the id, so the same id must differ between queues.
        return _digest(queue, id) if id else self._session().new_id()

    def _try_publish(self, message: Frames) -> bool:
        if message[0].startswith(RESERVED):
            raise BadRequest(f"the topic {message[0]!r} is reserved: choose one without a $")
        return self._session().publisher.send(message)

    async def _subscribe(
        self, prefix: Frame | Sequence[Frame], group: Frame | None, seconds: float | None
    ) -> Watch:
        if not (prefixes := list(dict.fromkeys(_one_or_many(prefix)))):
            raise ValueError('a subscription needs a prefix: "" matches all topics')
        opening, gaps = self._opening(seconds), Gaps(prefixes, self._session().health, self._on_gap)
        if group is not None:
            return await opening.member(prefixes, encode(group)[0], gaps)
        return await opening.subscriber(prefixes, self._subscriber_name(), gaps)

    async def _watch(self, prefix: Frame, seconds: float | None) -> Watch:
        return await self._opening(seconds).watcher(encode(prefix)[0], self._subscriber_name())

    def _opening(self, seconds: float | None) -> Opening:
        add = self._session().add
        return Opening(self._nodes, self._limit(seconds), add, self._check_keys, self._trouble)

    def _subscriber_name(self) -> bytes:
        session = self._session()
        return session.name + b"." + session.new_id()

    async def _follow(self, topic: Frame, after: str | None, seconds: float | None) -> Pages:
        name, cursor = encode(topic, OLDEST if after is None else after)
        pages = Pages(self._session, lambda: self._is_closed, name)
        await pages.open(cursor.decode(), self._limit(seconds))
        return pages

    async def _until(self, is_done: Callable[[], bool], seconds: float | None, text: str) -> None:
        seconds = self._limit(seconds)
        until, pause = time.monotonic() + seconds, FIRST_PAUSE
        while not is_done():
            left = until - time.monotonic()
            await asyncio.sleep(min(pause, left))
            self._check_keys()
            if left <= 0:
                nodes = ", ".join(self._nodes.addresses)
                raise Timeout(f"{text} {nodes} within {seconds} s: {self._trouble()}")
            pause = min(2 * pause, MAX_PAUSE)

    def _status(self) -> Status:
        return CLOSED if self._is_closed else self._sessions.get().health.status()

    def _track_status(self) -> None:
        """Opens the connection that shows the status, if a loop runs here."""
        with contextlib.suppress(RuntimeError, Error):
            self._session().requests()

    def _trouble(self) -> str:
        return self._session().requests().link.trouble() or "check the nodes"

    def _check_keys(self) -> None:
        if error := self._session().requests().link.key_error():
            raise error

    def _limit(self, timeout: float | None) -> float:
        return self._timeout if timeout is None else timeout

    def _session(self) -> Session:
        if self._is_closed:
            raise Error("the client is closed")
        return self._sessions.get()


def _one_or_many(names: Frame | Sequence[Frame]) -> Frames:
    return encode(*names) if isinstance(names, list | tuple) else encode(cast(Frame, names))


def _last_values(answers: list[Frames]) -> dict[bytes, Frames]:
    # A message of one frame has its value after the first space.
    values = (it[1:] if len(it) > 2 else it[1].split(b" ", 1) for it in answers[:-1])
    return {topic: value for topic, *value in values}


def _key(key: Frame, id: Frame | None) -> bytes:
    if id:
        raise ValueError("give either id or idempotency_key, which also holds across processes")
    [encoded] = encode(key)
    if not 1 <= len(encoded) <= 255:
        raise BadRequest(f"an idempotency key has 1 to 255 bytes, not {len(encoded)}")
    return encoded


def _needs_upgrade(option: str) -> Error:
    return BadRequest(f"this node is too old for {option}: upgrade it to 0.2.1 or later")


def _digest(*frames: Frame) -> str:
    return hashlib.sha256(repr(encode(*frames)).encode()).hexdigest()
