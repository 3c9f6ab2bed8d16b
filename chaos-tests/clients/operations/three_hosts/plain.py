"""The plain sockets of one host, with default options. One process saves processor time.

    plain.py HOST SOURCE REQUEST_PAUSE PORTS

It receives from the host SOURCE, and prints the events of ledger.py. On stdin, `reopen` replaces
the REQ socket, `stall` fills a subscriber that never reads, and `unstall` closes that one. `slow`
lowers the rate of the PUB socket, and `fast` restores it.
"""

import itertools
import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

import zmq

HOST, SOURCE, REQUEST_PAUSE = sys.argv[1], sys.argv[2], float(sys.argv[3])
PORTS = json.loads(sys.argv[4])
TICK_SECONDS = 1 / 200
# Ticks between two orders, tasks and reports. The other messages of the PUB socket are quotes.
ORDER_TICKS, TASK_TICKS, REPORT_TICKS = 5, 4, 40
# Ticks between two messages of the PUB socket. At the slow rate, its queue outlasts an outage.
PUB_TICKS = {"fast": 1, "slow": 20}


def connect(kind: int, port: int = 5555, **options: int) -> zmq.Socket[bytes]:
    socket: zmq.Socket[bytes] = zmq.Context.instance().socket(kind)
    for name, value in options.items():
        setattr(socket, name, value)
    socket.connect(f"tcp://127.0.0.1:{port}")
    return socket


def waiting(socket: zmq.Socket[bytes]) -> Iterator[bytes]:
    with suppress(zmq.Again):
        while True:
            yield socket.recv(zmq.DONTWAIT)


class Programs:
    def __init__(self) -> None:
        self.events: list[tuple[str, str, float]] = []
        self.pub, self.bulk, sub = connect(zmq.PUB), connect(zmq.PUB), connect(zmq.SUB)
        self.push, pull = connect(zmq.PUSH, PORTS["PUSH"]), connect(zmq.PULL, PORTS["PULL"])
        self.rep, durable = connect(zmq.REP, PORTS["REP"]), connect(zmq.SUB, PORTS["SUB"])
        sub.subscribe(f"quote {SOURCE}")
        sub.subscribe(f"order {SOURCE}")
        durable.subscribe("order")
        self.receivers = {"sub": sub, "durable": durable, "pull": pull}
        self.stalled: zmq.Socket[bytes] | None = None
        self.pub_ticks = PUB_TICKS["fast"]
        self.requests, self.poller = itertools.count(), zmq.Poller()
        self.poller.register(self.rep, zmq.POLLIN)
        self.poller.register(0, zmq.POLLIN)
        self.open_requester()

    def open_requester(self) -> None:
        self.req, self.request_at = connect(zmq.REQ, PORTS["REQ"]), 0.0
        self.poller.register(self.req, zmq.POLLIN)

    def record(self, event: str, message: bytes) -> None:
        self.events.append((event, message.decode(), time.monotonic()))

    def send(self, socket: zmq.Socket[bytes], kind: str, number: int) -> None:
        socket.send(message := f"{kind} {HOST} {number}".encode(), zmq.DONTWAIT)
        self.record("sent", message)

    def tick(self, number: int) -> None:
        if number % self.pub_ticks == 0:
            self.send(self.pub, "quote" if number % ORDER_TICKS else "order", number)
        if number % TASK_TICKS == 0:
            # A program of its own would block here.
            with suppress(zmq.Again):
                self.send(self.push, "task", number)
            for name, socket in self.receivers.items():
                for message in waiting(socket):
                    self.record(name, message)
        if number % REPORT_TICKS == 0:
            print(json.dumps(self.events))
            self.events.clear()

    def poll(self, seconds: float) -> None:
        if time.monotonic() >= self.request_at:
            self.send(self.req, "request", next(self.requests))
            self.request_at = float("inf")
        ready = dict(self.poller.poll(int(1000 * seconds) + 1))
        if self.rep in ready:
            self.rep.send(self.rep.recv())
        if self.req in ready:
            # libzmq discards a reply that belongs to no request.
            with suppress(zmq.Again):
                self.record("req", self.req.recv(zmq.DONTWAIT))
                self.request_at = time.monotonic() + REQUEST_PAUSE
        if 0 in ready:
            for line in os.read(0, 4096).decode().split():
                self.obey(line)

    def obey(self, line: str) -> None:
        if line == "reopen":
            self.poller.unregister(self.req)
            self.req.close(0)
            self.open_requester()
        elif line in PUB_TICKS:
            self.pub_ticks = PUB_TICKS[line]
        elif line == "stall":
            if not self.stalled:
                self.stalled = connect(zmq.SUB, rcvhwm=1, rcvbuf=4096)
                self.stalled.subscribe(f"bulk {HOST}")
                self.stalled.subscribe(f"order {HOST}")
            for _ in range(32):
                self.bulk.send_multipart([f"bulk {HOST}".encode(), bytes(32_000)])
        elif self.stalled:
            self.stalled.close(0)
            self.stalled = None


def main() -> None:
    programs, begin = Programs(), time.monotonic()
    for number in itertools.count():
        programs.tick(number)
        while (left := begin + number * TICK_SECONDS - time.monotonic()) > 0:
            programs.poll(left)


if __name__ == "__main__":
    main()
