"""A hub of three nodes with many edges: -m edges.crowd PROCESSES GENERATED_UPLINKS

It counts the bytes on loopback, in a network of its own.
"""

import asyncio
import itertools
import random
import resource
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import zmq
from lab import isolate

from .stage import Lab, Node, until, uplink

GREETING = (b"\xff" + bytes(8) + b"\x7f\x03\x01NULL").ljust(64, b"\0")
READY = b"\x05READY\x0bSocket-Type\0\0\0\x06DEALER\x08X-Uplink\0\0\0\x011"
MESSAGE = b"after-the-kill"

# The numbers of the variants in docs/design/protocol.md.
HELLO, PING, SESSION = 0, 3, 6
OPEN, DATA, ACK = 0, 3, 4
SUBSCRIBE, SUBSCRIBED = 1, 2


def encode(*fields: int | bytes) -> bytes:
    encoded = bytearray()
    for field in fields:
        number = field if isinstance(field, int) else len(field)
        while number >= 128:
            encoded.append(number & 127 | 128)
            number >>= 7
        encoded += bytes([number]) + (b"" if isinstance(field, int) else field)
    return bytes(encoded)


def decode(data: bytes, count: int) -> tuple[list[int], bytes]:
    numbers = []
    for _ in range(count):
        length = next(at for at, byte in enumerate(data) if byte < 128) + 1
        numbers.append(sum((byte & 127) << 7 * at for at, byte in enumerate(data[:length])))
        data = data[length:]
    return numbers, data


class Generated:
    """An uplink with the four sessions of a node, and two subscriptions."""

    def __init__(self, name: bytes, writer: asyncio.StreamWriter) -> None:
        self.writer, self.node, self.sent = writer, random.getrandbits(64), 0
        self.write(HELLO, 1, name, b"generated")
        self.write(SESSION, self.node, 0, OPEN, 0, self.node, 0)
        for kind in range(1, 4):
            self.write(SESSION, self.node, kind, OPEN, kind)
        self.send(SUBSCRIBE, 2, b"all", b"to." + name + b".", 0)

    def write(self, *fields: int | bytes) -> None:
        packet = encode(*fields)
        self.writer.write(bytes([0, len(packet)]) + packet)

    def send(self, *fields: int | bytes) -> None:
        data = len(frame := encode(*fields)).to_bytes(4, "little") + frame
        self.write(SESSION, self.node, 0, DATA, self.sent, 0, data)
        self.sent += len(data)

    async def ping(self) -> None:
        while not self.writer.is_closing():
            self.write(PING, time.time_ns(), 0)
            await asyncio.sleep(4.5)

    async def read(self, reader: asyncio.StreamReader, received: Callable[[], None]) -> None:
        stream = b""
        while packet := await read_frame(reader):
            if packet[0] == SESSION and decode(packet, 4)[0][3] == DATA:
                (_, _, session, _, offset, _, length), data = decode(packet, 7)
                self.write(SESSION, self.node, session, ACK, offset + length)
                if session == 0:
                    stream += data
            while len(stream) >= (end := 4 + int.from_bytes(stream[:4], "little")):
                if stream[4] == SUBSCRIBE:
                    self.send(SUBSCRIBED, 1)
                elif MESSAGE in stream[:end]:
                    received()
                stream = stream[end:]


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    is_long = (await reader.readexactly(1))[0] & 2
    length = int.from_bytes(await reader.readexactly(8 if is_long else 1), "big")
    return await reader.readexactly(length)


async def generate(number: int, hub: list[Node], reached: set[int]) -> None:
    for turn in itertools.count(number):
        await asyncio.sleep(random.random())
        with suppress(OSError, EOFError):
            reader, writer = await asyncio.open_connection(*hub[turn % 3].address.split(":"))
            with closing(writer):
                writer.write(GREETING + bytes([4, len(READY)]) + READY)
                await reader.readexactly(64)
                await read_frame(reader)
                edge = Generated(b"g%d" % number, writer)
                await asyncio.gather(edge.ping(), edge.read(reader, lambda: reached.add(number)))


def cost(hub: list[Node]) -> tuple[float, float]:
    """The memory of the hub in KiB, and the bytes a second of all connections."""

    def sent() -> int:
        return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])

    time.sleep(3)
    before = sent()
    time.sleep(9)
    states = [Path(f"/proc/{it.process.popen.pid}/status").read_text() for it in hub]
    return sum(int(it.split("RssAnon:")[1].split()[0]) for it in states), (sent() - before) / 9


def trial(
    hub: list[Node], count: int, add: Callable[[int], None], reached: Callable[[], set[int]]
) -> None:
    def are_online(total: int) -> bool:
        return hub[0].edges()["online"] == total

    base, half = cost(hub), count // 2
    for numbers in [range(half), range(half, count)]:
        for number in numbers:
            add(number)
        until(partial(are_online, numbers.stop), 1)
        memory, rate = ((a - b) / numbers.stop for a, b in zip(cost(hub), base, strict=True))
        print(
            f"{numbers.stop} edges: {memory:.0f} KiB and {rate:.0f} B/s each, with the hub's links"
        )
    assert not reached()
    hub[2].process.kill()
    start, publisher = time.monotonic(), hub[0].socket(zmq.PUB)
    while len(reached()) < count:
        assert time.monotonic() < start + 60
        publisher.send(f"all {MESSAGE.decode()}")
        time.sleep(0.5)
    seconds = time.monotonic() - start
    print(f"{seconds:.1f} s after the kill of a hub's node, all have received a message")
    assert seconds < 60


def with_processes(lab: Lab, count: int) -> None:
    hub, subscribers = lab.mesh("hub", 3), []

    def add(number: int) -> None:
        subscribers.append(Node(lab, f"edge{number}", uplink(hub)).subscriber("all"))

    trial(hub, count, add, lambda: {at for at, it in enumerate(subscribers) if it.raw.poll(0)})


def with_generator(lab: Lab, count: int) -> None:
    hub, loop = lab.mesh("hub", 3, "--link-compression=off"), asyncio.new_event_loop()
    reached: set[int] = set()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def add(number: int) -> None:
        stack.callback(
            asyncio.run_coroutine_threadsafe(generate(number, hub, reached), loop).cancel
        )

    with ExitStack() as stack:
        trial(hub, count, add, lambda: reached)


def main() -> None:
    isolate()
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    for run, count in zip([with_processes, with_generator], map(int, sys.argv[1:]), strict=True):
        if count:
            run(lab := Lab.of_program(), count)
            lab.close(keeps_logs=False)


if __name__ == "__main__":
    main()
