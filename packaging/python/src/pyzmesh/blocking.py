"""The blocking client. It runs an `AsyncClient` in a thread, which keeps its connections alive."""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any, Concatenate

from .client import AsyncClient
from .errors import Error, Timeout
from .follower import BlockingFollower
from .frames import Frame, encode
from .gaps import GapHandler
from .loops import Runner
from .nodes import Path
from .process import PerProcess, when_dropped
from .queue_workers import JoinHandler, TaskHandler
from .service_workers import RequestHandler
from .session import StateHandler, closing_after
from .signals import stop_on_signal
from .status import Status, StatusHandler
from .subscription import BlockingSubscription
from .watcher import BlockingWatcher
from .workers import ReadyHandler


def _blocking[**P, T](
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Client, P], T]:
    def call(self: Client, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._wait(method(self._client, *args, **kwargs))

    call.__name__, call.__doc__ = method.__name__, method.__doc__
    return call


class _Lease:
    """Stops its runner when the client is dropped. The thread holds only the runner."""

    def __init__(self) -> None:
        self.runner = Runner()
        self.is_tracking_status = False
        when_dropped(self, self.runner.stop)


class Client:
    """Like `AsyncClient`, but its methods block. Any thread can call them."""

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
        self._client = AsyncClient(
            nodes,
            key=key,
            server_key=server_key,
            name=name,
            timeout=timeout,
            on_state=on_state,
            on_status=on_status,
            on_gap=on_gap,
            publish_buffer=publish_buffer,
        )
        self._leases = PerProcess(_Lease)
        # Python starts no thread in an exit handler, which may be the first to use the client.
        self._leases.get().runner.start()

    @property
    def node(self) -> str | None:
        """The address of the node that the client is connected to."""
        return self._client.node

    @property
    def connected(self) -> bool:
        return self._client.connected

    @property
    def closed(self) -> bool:
        return self._client.closed

    @property
    def status(self) -> Status:
        """Never waits. It makes an unused client connect."""
        self._track_status()
        return self._client._status()

    connect = _blocking(AsyncClient.connect)
    publish = _blocking(AsyncClient.publish)
    delete = _blocking(AsyncClient.delete)
    flush = _blocking(AsyncClient.flush)
    value = _blocking(AsyncClient.value)
    get = _blocking(AsyncClient.get)
    call = _blocking(AsyncClient.call)
    call_all = _blocking(AsyncClient.call_all)
    push = _blocking(AsyncClient.push)
    push_tracked = _blocking(AsyncClient.push_tracked)
    cancel = _blocking(AsyncClient.cancel)

    def publish_unacked(self, topic: Frame, *body: Frame, timeout: float | None = None) -> None:
        """Publishes like a PUB socket, but waits for a connection and for room in it.

        With a `publish_buffer`, it never waits, and raises `Busy` if the buffer is full.
        """
        if self._client._has_buffer:
            self._track_status()
        if not self._client._try_publish(encode(topic, *body)):
            self._wait(self._client.publish_unacked(topic, *body, timeout=timeout))

    def subscribe(
        self,
        prefix: Frame | Sequence[Frame],
        *,
        group: Frame | None = None,
        timeout: float | None = None,
    ) -> BlockingSubscription:
        """Returns when every node knows the subscription. Yields `[topic, frames…]`."""
        watch = self._wait(self._client._subscribe(prefix, group, timeout))
        return BlockingSubscription(watch, self)

    def watch(self, prefix: Frame = b"", *, timeout: float | None = None) -> BlockingWatcher:
        """Yields the last values of a prefix, then `None` once, and then each change."""
        watch = self._wait(self._client._watch(prefix, timeout))
        return BlockingWatcher(BlockingSubscription(watch, self))

    def follow(
        self, topic: Frame, *, after: str | None = None, timeout: float | None = None
    ) -> BlockingFollower:
        """Yields an `Entry` for each message and each gap after a saved cursor, or after "now"."""
        return BlockingFollower(self._wait(self._client._follow(topic, after, timeout)), self._wait)

    def serve(
        self,
        service: Frame,
        handler: RequestHandler,
        concurrency: int = 1,
        *,
        cancel_at_deadline: bool = False,
        grace: float | None = None,
        on_ready: ReadyHandler | None = None,
    ) -> None:
        """Replies with the handler's result, until `stop`, SIGINT or SIGTERM."""
        with stop_on_signal(self.stop):
            self._wait(
                self._client.serve(
                    service,
                    handler,
                    concurrency,
                    cancel_at_deadline=cancel_at_deadline,
                    grace=grace,
                    on_ready=on_ready,
                )
            )

    def work(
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
        """Acks each task when the handler returns, until `stop`, SIGINT or SIGTERM."""
        with stop_on_signal(self.stop):
            self._wait(
                self._client.work(
                    queue,
                    handler,
                    concurrency,
                    group=group,
                    sticky=sticky,
                    on_ready=on_ready,
                    on_join=on_join,
                    grace=grace,
                )
            )

    def stop(self, *, grace: float | None = None) -> None:
        """Lets `serve` and `work` finish their jobs, and return. Without any, it stops the next.

        After `grace` seconds, the handlers are interrupted, and the mesh counts a lost worker.
        """
        self._client.stop(grace=grace)

    def close(self) -> None:
        """Stops the workers, waits for them and for acked sends, and closes all connections.

        Raises `Timeout` if acked sends, or messages in the publish buffer, are left after 10 s.
        """
        runner, loss = self._leases.get().runner, None
        try:
            runner.run(self._client.close())
        except Timeout as error:
            loss = error
        except Error:
            if not self.closed:
                raise
        runner.stop()
        runner.join()
        if loss:
            raise loss

    def __enter__(self) -> Client:
        return self

    def __exit__(self, kind: object = None, *_: object) -> None:
        with closing_after(kind):
            self.close()

    def _track_status(self) -> None:
        if not (lease := self._leases.get()).is_tracking_status:
            lease.is_tracking_status = True
            lease.runner.post(self._client._track_status)

    def _wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return self._leases.get().runner.run(coroutine)
