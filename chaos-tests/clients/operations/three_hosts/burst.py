"""The two ends of a burst of numbered messages, whose prefixes alternate.

    burst.py XPUB|SUB PORT NAME COUNT

The publisher sends probes until stdin ends, and then the burst. The subscriber prints `ready` when
it has a probe of each prefix, and at its end what has gone wrong. It ignores other bursts' names.
"""

import itertools
import select
import signal
import sys
from collections.abc import Iterator
from contextlib import suppress

import zmq

ADDRESS, NAME, COUNT = f"tcp://127.0.0.1:{sys.argv[2]}", sys.argv[3].encode(), int(sys.argv[4])
PREFIXES, MESSAGE_BYTES = (b"row", b"sum"), 100
# Each prefix has a queue with its own limits. Unequal turns let a smaller burst reach them.
TURNS = [PREFIXES[0]] * 9 + [PREFIXES[1]]
# With the default, the publisher of a busy machine waits so often that the disks keep up.
HIGH_WATER_MARK = 100_000
PROBE, PROBE_SECONDS = -1, 0.2
# After this time without a message, the rest counts as lost.
SILENCE_SECONDS = 30


def message(prefix: bytes, number: int) -> bytes:
    return (b"%b %b %d" % (prefix, NAME, number)).ljust(MESSAGE_BYTES)


def publish() -> None:
    # The messages are made in advance, so that the publisher is faster than the disks.
    burst = [message(TURNS[it % len(TURNS)], it) for it in range(COUNT)]
    socket: zmq.Socket[bytes] = zmq.Context.instance().socket(zmq.XPUB)
    socket.xpub_nodrop, socket.sndhwm = 1, HIGH_WATER_MARK
    socket.connect(ADDRESS)
    while not select.select([sys.stdin], [], [], PROBE_SECONDS)[0]:
        for prefix in PREFIXES:
            socket.send(message(prefix, PROBE))

    for it in burst:
        socket.send(it)
    signal.pause()


def arrivals() -> Iterator[int]:
    socket: zmq.Socket[bytes] = zmq.Context.instance().socket(zmq.SUB)
    socket.rcvtimeo = 1000 * SILENCE_SECONDS
    for prefix in PREFIXES:
        socket.subscribe(prefix)
    socket.connect(ADDRESS)

    awaited = set(PREFIXES)
    with suppress(zmq.Again):
        while True:
            prefix, name, number = socket.recv().split()
            if name != NAME:
                continue
            if int(number) != PROBE:
                yield int(number)
            elif awaited and not (awaited := awaited - {prefix}):
                print("ready")


def subscribe() -> None:
    missing, numbers = set(range(COUNT)), []
    for number in arrivals():
        numbers.append(number)
        missing.discard(number)
        if not missing:
            break

    if missing:
        print(f"{len(missing)} lost, from number {min(missing)} to {max(missing)}")
    if repeated := len(numbers) + len(missing) - COUNT:
        print(f"{repeated} repeated")
    if late := [f"{b} after {a}" for a, b in itertools.pairwise(numbers) if b < a]:
        print(f"{len(late)} out of order, first {late[0]}")


if __name__ == "__main__":
    {"XPUB": publish, "SUB": subscribe}[sys.argv[1]]()
