"""The adapter for pyzmesh. clients.py describes its operations.

It passes only the arguments that a scenario gives, so it also runs with pyzmesh 0.2.0.
"""

import asyncio
import inspect
import itertools
import logging
import os
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

import pyzmesh

PAUSE = 0.02
# The most open operations of a series without a count.
WINDOW = 20
ARGUMENTS: dict[str, tuple[str, Callable[[str], object]]] = {
    "id": ("id", str),
    "key": ("idempotency_key", str),
    "timeout": ("timeout", float),
    "deadline": ("deadline", float),
    "concurrency": ("concurrency", int),
    "group": ("group", str),
    "after": ("after", str),
    "sticky": ("sticky", bool),
    "cancels": ("cancel_at_deadline", bool),
    "grace": ("grace", float),
}
RUNNING: dict[str, asyncio.Task[None]] = {}
# The operations that report the client's events.
LISTENERS: list[Operation] = []


def has_option(function: Callable[..., object], name: str) -> bool:
    return name in inspect.signature(function).parameters


def broadcast(event: str, text: object) -> None:
    for listener in LISTENERS:
        listener.tell(event, text)


def is_gate_open() -> bool:
    return os.path.exists(os.environ["GATE"])


async def gate() -> None:
    while not is_gate_open():  # noqa: ASYNC110 - no event tells of a new file
        await asyncio.sleep(PAUSE)


def text(frame: bytes) -> str:
    return frame.decode().strip()


class Operation:
    def __init__(self, mesh: pyzmesh.AsyncClient, number: str, words: list[str]) -> None:
        self.mesh, self.number = mesh, number
        self.keys = dict(it.split("=", 1) for it in words)
        self.name = self.keys["name"]
        self.names = self.name.split(",") if "," in self.name else self.name
        given = ((ARGUMENTS[key], value) for key, value in self.keys.items() if key in ARGUMENTS)
        self.arguments: dict[str, Any] = {name: kind(value) for (name, kind), value in given}

    def tell(self, event: str, text: object = "") -> None:
        sys.stdout.write(f"{self.number} {event} {text}\n")

    async def run(self, verb: str) -> None:
        try:
            self.tell("ok", await getattr(self, verb)() or "")
        except pyzmesh.Error as error:
            self.tell("id", getattr(error, "id", ""))
            self.tell("error", f"{error.code} {error}")
        except Exception as error:
            self.tell("error", f"exception {error!r}")

    async def call(self, body: str = "") -> str:
        reply = await self.mesh.call(self.name, body or self.keys["body"], **self.arguments)
        return text(reply[-1])

    async def push(self, body: str = "") -> None:
        await self.mesh.push(self.name, body or self.keys["body"], **self.arguments)

    async def track(self) -> str | None:
        return await self.mesh.push_tracked(self.name, self.keys["body"], **self.arguments)

    async def revoke(self) -> str:
        return (await self.mesh.cancel(self.name, self.keys["body"])).value

    async def publish(self, body: str = "") -> str:
        return str(await self.mesh.publish(self.name, body or self.keys["body"], **self.arguments))

    def body(self, number: int) -> str:
        return str(number).ljust(int(self.keys.get("size", 0)))

    async def unacked(self) -> None:
        for number in range(int(self.keys["count"])):
            await self.mesh.publish_unacked(self.name, self.body(number))
        if "unflushed" not in self.keys:
            await self.flush()

    async def flush(self) -> None:
        await self.mesh.flush()

    async def burst(self) -> None:
        send: Callable[[str], Awaitable[object]] = getattr(self, self.keys["of"])
        bodies = map(self.body, range(int(self.keys["count"])))
        sent = asyncio.gather(*map(send, bodies), return_exceptions=True)
        try:
            await self.mesh.close()
        finally:
            await sent

    async def series(self) -> int:
        send: Callable[[str], Awaitable[object]] = getattr(self, self.keys["of"])
        sent: list[asyncio.Future[object]] = []
        for number in range(int(self.keys["count"])) if "count" in self.keys else itertools.count():
            if "count" not in self.keys:
                if number >= WINDOW:
                    await asyncio.wait([sent[number - WINDOW]])
                await asyncio.sleep(PAUSE)
                if is_gate_open():
                    break
            sent.append(asyncio.ensure_future(send(self.body(number))))
        for outcome in await asyncio.gather(*sent, return_exceptions=True):
            if isinstance(outcome, Exception):
                raise outcome
        return len(sent)

    async def get(self) -> str:
        values = await self.mesh.get(self.name)
        return " ".join(f"{text(topic)}={text(values[topic][-1])}" for topic in sorted(values))

    async def value(self) -> str:
        value = await self.mesh.value(self.name)
        return "none" if value is None else text(value[-1])

    async def delete(self) -> None:
        await self.mesh.delete(self.name)

    async def subscribe(self) -> None:
        subscription = await self.mesh.subscribe(self.names)
        self.tell("ready")
        if "drain" in self.keys:
            await gate()
            subscription.drain()
        async for message in subscription:
            self.tell("message", text(message[-1]))
            self.tell("dropped", getattr(subscription, "dropped", 0))

    async def watch(self) -> None:
        async for change in await self.mesh.watch(self.name):
            if change is None:
                self.tell("current")
            elif change.value is None:
                self.tell("deleted", text(change.topic))
            else:
                self.tell("value", f"{text(change.topic)}={text(change.value[-1])}")

    async def follow(self) -> None:
        follower = await self.mesh.follow(self.name, **self.arguments)
        self.tell("ready", follower.cursor)
        async for message, cursor in follower:
            if message is None:
                self.tell("gap", cursor)
            else:
                self.tell("entry", f"{cursor} {text(message[-1])}")

    async def handle(self, frames: list[bytes], delivery: int = 1) -> bytes:
        self.tell("begin", body := text(frames[-1]))
        if body.startswith("hold"):
            try:
                await gate()
            except asyncio.CancelledError:
                self.tell("cancelled", body)
                raise
        elif body == "fail" or (body == "flaky" and delivery == 1):
            raise RuntimeError("as the body asks")
        self.tell("end", body)
        return bytes(2_000_000) if body == "large" else frames[-1]

    async def serve(self) -> None:
        async def handle(frames: list[bytes]) -> bytes:
            deadline = pyzmesh.deadline() if hasattr(pyzmesh, "deadline") else None
            self.tell("deadline", "none" if deadline is None else deadline - time.monotonic())
            return await self.handle(frames)

        await self.mesh.serve(self.name, handle, **self.arguments)

    async def work(self) -> None:
        async def handle(task: pyzmesh.Task) -> None:
            self.tell("delivery", getattr(task, "delivery", ""))
            await self.handle(task.body, getattr(task, "delivery", 1))

        if "group" in self.keys and has_option(self.mesh.work, "on_ready"):
            self.arguments["on_ready"] = lambda: self.tell("joined")
        if "group" in self.keys and has_option(self.mesh.work, "on_join"):
            states = {True: "new", False: "continued"}
            self.arguments["on_join"] = lambda _, is_new: self.tell("group", states[is_new])
        await self.mesh.work(self.names, handle, **self.arguments)

    async def stop(self) -> None:
        self.mesh.stop(**self.arguments)

    async def status(self) -> str:
        status = self.mesh.status
        return f"{status.state} {status.reason}"

    async def events(self) -> None:
        LISTENERS.append(self)
        await asyncio.Event().wait()

    async def fixture(self) -> str:
        return await asyncio.to_thread(self.pass_restarts)

    def pass_restarts(self) -> str:
        from pyzmesh.testing import Mesh

        bodies: list[str] = []

        def take(task: pyzmesh.Task) -> None:
            bodies.append(text(task.body[-1]))
            client.stop()

        with Mesh(3, init=True) as mesh, mesh.client(nodes=mesh.nodes[0].address) as client:
            client.push(self.name, self.keys["body"])
            for node in mesh.nodes:
                node.restart()
            client.work(self.name, take)
        return bodies[0]

    async def cancel(self) -> None:
        RUNNING[self.keys["number"]].cancel()


async def main() -> None:
    lines = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    logging.basicConfig(level=logging.INFO)
    options: dict[str, Any] = {"name": os.environ.get("CLIENT_NAME")}
    if has_option(pyzmesh.AsyncClient, "on_status"):
        options["on_status"] = lambda status: broadcast("status", status.state)
        options["on_gap"] = lambda prefix: broadcast("gap", text(prefix))
        options["publish_buffer"] = int(os.environ.get("PUBLISH_BUFFER", 0))
    mesh = pyzmesh.AsyncClient(**options)
    async for line in lines:
        number, verb, *words = line.decode().split()
        RUNNING[number] = asyncio.create_task(Operation(mesh, number, words).run(verb))


if __name__ == "__main__":
    asyncio.run(main())
