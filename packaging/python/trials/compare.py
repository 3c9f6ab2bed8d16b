"""Prints the client's processor time for each message, beside nats-py and plain pyzmq.

Usage: compare.py ZMESH NATS_SERVER. The time includes the threads of libzmq, but not the servers.
"""

import asyncio
import contextlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import nats
import zmq

import pyzmesh

BODY = b"x" * 100
ROUNDS, MESSAGES = 9, 10_000
# The calls of a round, by the number of tasks that make them.
CALLS = {1: 100, 50: 500}
Step = Callable[[], Awaitable[object]]

# Sends a burst for each line of input, so that the receiver's time excludes the sender's.
SENDER = f"""
import socket, sys, zmq
mesh = zmq.Context().socket(zmq.XPUB)
mesh.sndhwm = 0
mesh.connect(sys.argv[1])
mesh.recv()
for topic in map(str.strip, sys.stdin):
    if topic == "nats":
        server = socket.create_connection(("127.0.0.1", int(sys.argv[2])))
        server.sendall(b'CONNECT {{"verbose":false}}\\r\\n')
        server.sendall(b"PUB nats {len(BODY)}\\r\\n{BODY.decode()}\\r\\n" * {MESSAGES})
    else:
        for _ in range({MESSAGES}):
            mesh.send_multipart([topic.encode(), {BODY!r}])
"""

SERVER = """
import asyncio, sys, nats, pyzmesh
async def echo(body):
    return body
async def respond(message):
    await message.respond(message.data)
async def main():
    other = await nats.connect("127.0.0.1:" + sys.argv[2])
    await other.subscribe("far", cb=respond)
    await other.flush()
    await pyzmesh.AsyncClient(sys.argv[1]).serve("far", echo, 50)
asyncio.run(main())
"""


@contextlib.contextmanager
def running(*command: str) -> Iterator[Any]:
    pipe, merged = subprocess.PIPE, subprocess.STDOUT
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=merged, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def port(server: Any, pattern: str) -> str:
    return next(found[1] for line in server.stdout if (found := re.search(pattern, line)))


def repeated(step: Step, count: int, tasks: int = 1) -> Step:
    async def run() -> None:
        for _ in range(count // tasks):
            await step()

    return lambda: asyncio.gather(*(run() for _ in range(tasks)))


def blocking(step: Callable[[], object]) -> Step:
    async def run() -> None:
        for _ in range(MESSAGES):
            step()

    return run


async def compare(name: str, count: int, ours: Step, other: str, theirs: Step) -> None:
    times: dict[Step, list[float]] = {ours: [], theirs: []}
    for _ in range(ROUNDS):
        for run, taken in times.items():
            start = time.process_time()
            await run()
            taken.append((time.process_time() - start) / count * 1e6)
    own, foreign = map(statistics.median, times.values())
    print(f"{name:28} {own:6.1f} µs   {other:8}{foreign:6.1f} µs   ratio {own / foreign:.2f}")


async def calls(mesh: pyzmesh.AsyncClient, other: Any) -> None:
    async def echo(body: list[bytes]) -> list[bytes]:
        return body

    async def respond(message: Any) -> None:
        await message.respond(message.data)

    stream = other.jetstream(timeout=30)
    await stream.add_stream(name="jobs", subjects=["jobs"], storage="memory")
    values = await stream.create_key_value(bucket="S", storage="memory")
    await values.put("a", BODY)
    await other.subscribe("echo", cb=respond)
    await mesh.publish("S.a", BODY)
    server = asyncio.create_task(mesh.serve("echo", echo, 50))
    await mesh.call("echo", retry=True)
    await mesh.call("far", retry=True)
    steps: list[tuple[str, Step, Step]] = [
        ("push", lambda: mesh.push("jobs", BODY), lambda: stream.publish("jobs", BODY)),
        ("call", lambda: mesh.call("far", BODY), lambda: other.request("far", BODY, 9)),
        ("call and serve", lambda: mesh.call("echo", BODY), lambda: other.request("echo", BODY, 9)),
        ("get", lambda: mesh.get("S.a"), lambda: values.get("a")),
    ]
    for tasks, count in CALLS.items():
        for name, *both in steps:
            ours, theirs = (repeated(it, count, tasks) for it in both)
            await compare(f"{name}, {tasks} at once", count, ours, "nats-py", theirs)
    mesh.stop()
    await server


async def streams(mesh: pyzmesh.AsyncClient, other: Any, node: str, sender: Any) -> None:
    def burst(topic: str, receive: Step) -> Step:
        async def run() -> None:
            print(topic, file=sender.stdin, flush=True)
            await receive()

        return run

    client = pyzmesh.Client(node)
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context.instance()
    publisher, subscriber = context.socket(zmq.XPUB), context.socket(zmq.SUB)
    publisher.xpub_nodrop = 1
    subscriber.subscribe("$zmesh.ready")
    subscriber.subscribe("plain")
    for socket in (publisher, subscriber):
        socket.connect(node)
        socket.recv_multipart()
    own, foreign = await mesh.subscribe("async"), await other.subscribe("nats")
    await other.flush()
    ours = burst("async", repeated(own.__anext__, MESSAGES))
    theirs = burst("nats", repeated(aiter(foreign.messages).__anext__, MESSAGES))
    await compare("receive", MESSAGES, ours, "nats-py", theirs)
    ours = burst("blocking", blocking(client.subscribe("blocking").__next__))
    theirs = burst("plain", blocking(subscriber.recv_multipart))
    await compare("receive, blocking", MESSAGES, ours, "pyzmq", theirs)
    theirs = blocking(lambda: publisher.send_multipart([b"out", BODY]))
    ours = repeated(lambda: mesh.publish_unacked(b"out", BODY), MESSAGES)
    await compare("publish_unacked", MESSAGES, ours, "pyzmq", theirs)
    ours = blocking(lambda: client.publish_unacked(b"out", BODY))
    await compare("publish_unacked, blocking", MESSAGES, ours, "pyzmq", theirs)


async def main(zmesh: str, nats_server: str) -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        running(zmesh, "node", "--port", "0", "--topic", "S.=keep=1") as ours,
        running(nats_server, "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", folder) as theirs,
    ):
        node = "tcp://127.0.0.1:" + port(ours, r"^ready .* client=\S+:(\d+)")
        nats_port = port(theirs, r"client connections on \S+:(\d+)")
        other = await nats.connect(f"127.0.0.1:{nats_port}")
        with (
            running(sys.executable, "-c", SENDER, node, nats_port) as sender,
            running(sys.executable, "-c", SERVER, node, nats_port),
        ):
            async with pyzmesh.AsyncClient(node) as mesh, other:
                await calls(mesh, other)
                await streams(mesh, other, node, sender)


if __name__ == "__main__":
    subprocess.run([sys.argv[2], "--version"], check=True)
    asyncio.run(main(*sys.argv[1:]))
