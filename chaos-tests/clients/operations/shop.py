"""A small application on pyzmesh. node/client/tests/programs/shop.rs is the same in Rust.

    shop.py INSTANCE OWN PEER JOB_SECONDS PAUSE_SECONDS

It works for the names that end with OWN, and gives work to those that end with PEER. The lines
`open` and `close` on stdin start and end its traffic, and `reports` pushes a burst of large tasks.
SIGTERM stops it. It prints the events of history.py.
"""

import asyncio
import itertools
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import pyzmesh

INSTANCE, OWN, PEER = sys.argv[1:4]
JOB_SECONDS, PAUSE_SECONDS = map(float, sys.argv[4:])
QUEUES = ["task", "job", "report"]
# A worker has room for all jobs that are open at once, so none has to wait.
JOBS_AT_ONCE, CONCURRENCY = 4, 16
# Together they exceed what a node buffers for one connection.
REPORTS, REPORT_BYTES = 80, 100_000


def record(event: str, kind: str = "-", id: str = "-", text: str = "") -> None:
    sys.stdout.write(f"{time.time():.4f} {event} {kind} {id} {text}\n")


class Shop:
    def __init__(self, mesh: pyzmesh.AsyncClient) -> None:
        self.mesh, self.numbers = mesh, itertools.count()
        self.is_open = True
        self.operations: set[asyncio.Task[object]] = set()

    def spawn(self, operation: Coroutine[Any, Any, object]) -> None:
        self.operations.add(task := asyncio.create_task(operation))
        task.add_done_callback(self.operations.discard)

    async def attempt(self, kind: str, send: Callable[[str], Awaitable[object]]) -> str | None:
        id = f"{INSTANCE}/{next(self.numbers)}"
        record("sent", kind, id)
        try:
            await send(id)
        except Exception as error:
            record("failed", kind, id, repr(error))
            return None
        record("answered", kind, id)
        return id

    def begin(self, kind: str, send: Callable[[str], Awaitable[object]]) -> None:
        self.spawn(self.attempt(kind, send))

    async def call(self, id: str) -> None:
        reply = await self.mesh.call(f"price.{PEER}", id)
        assert reply == [id.encode()], f"the reply is {reply}"

    async def count_stock(self) -> None:
        """Each get must return the last write, and the catalogue from the first day."""
        topic, written = f"stock.{INSTANCE}", None

        async def get(_: str) -> None:
            values = await self.mesh.get("stock.")
            assert b"stock.catalogue" in values, "the catalogue is missing"
            value = values.get(topic.encode())
            assert not written or value == [written.encode()], f"{value} instead of {written}"

        while self.is_open:
            written = await self.attempt("set", lambda id: self.mesh.publish(topic, id))
            await self.attempt("get", get)
            await asyncio.sleep(PAUSE_SECONDS)

    async def trade(self) -> None:
        """No operation waits for an earlier one, so a stall delays all of its time."""
        mesh, next_job = self.mesh, 0.0
        while self.is_open:
            self.begin("call", self.call)
            self.begin("task", lambda id: mesh.push(f"task.{PEER}", id))
            self.begin("order", lambda id: mesh.publish(f"order.{PEER}", id))
            self.begin("news", lambda id: mesh.publish(f"news.{OWN}", id))
            if time.monotonic() >= next_job:
                next_job = time.monotonic() + JOB_SECONDS / JOBS_AT_ONCE
                self.begin("job", lambda id: mesh.push(f"job.{PEER}", id))
            await asyncio.sleep(PAUSE_SECONDS)

    def obey(self) -> None:
        line = sys.stdin.readline().strip()
        if line == "open":
            self.spawn(self.trade())
            self.spawn(self.count_stock())
        elif line == "close":
            self.closing = asyncio.create_task(self.close())
        elif line == "reports":
            report = bytes(REPORT_BYTES)
            for _ in range(REPORTS):
                self.begin("report", lambda id: self.mesh.push(f"report.{PEER}", id, report))

    async def close(self) -> None:
        self.is_open = False
        while self.operations:
            await asyncio.wait(self.operations)
        record("closed")


async def price(request: list[bytes]) -> list[bytes]:
    record("received", "call", request[0].decode())
    return request


def handler(kind: str, frame: int = 0) -> Callable[[pyzmesh.Task], Awaitable[None]]:
    async def handle(task: pyzmesh.Task) -> None:
        id = task.body[frame].decode()
        record("received", kind, id)
        if kind == "job":
            await asyncio.sleep(JOB_SECONDS)
            record("finished", kind, id)

    return handle


async def read(news: pyzmesh.Subscription) -> None:
    async for _, id in news:
        record("received", "news", id.decode())


async def main() -> None:
    loop, stopping = asyncio.get_running_loop(), asyncio.Event()
    loop.add_signal_handler(signal.SIGTERM, stopping.set)
    async with pyzmesh.AsyncClient() as mesh:
        shop, news = Shop(mesh), await mesh.subscribe("news.")

        async def trade() -> None:
            loop.add_reader(sys.stdin, shop.obey)
            record("ready")
            await stopping.wait()
            await shop.close()
            mesh.stop()
            news.close()

        await asyncio.gather(
            mesh.serve(f"price.{OWN}", price, CONCURRENCY),
            mesh.work(f"order.{OWN}", handler("order", 1), CONCURRENCY, group=OWN),
            *(mesh.work(f"{it}.{OWN}", handler(it), CONCURRENCY) for it in QUEUES),
            read(news),
            trade(),
        )


if __name__ == "__main__":
    asyncio.run(main())
