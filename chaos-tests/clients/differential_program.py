"""A plain ZeroMQ program with one socket, in a process that the differential test controls."""

import multiprocessing
import os
import signal
import time
import zlib
from collections import defaultdict
from collections.abc import Callable
from multiprocessing.connection import Connection

import zmq
from zmq.utils.monitor import recv_monitor_message

FORK = multiprocessing.get_context("fork")
PROBE = [b"probe"]
# ZMTP encodes lengths above 255 differently, and the largest size exceeds a tunnel's least credit.
SIZES = (1, 0, 255, 256, 1000, 9000, 40_000)

# What a program has seen, by aspect, such as "messages" or "replies".
Seen = dict[str, list[str]]


def describe(frames: list[bytes]) -> str:
    return " ".join(repr(it) if len(it) < 16 else f"{len(it)}:{zlib.crc32(it)}" for it in frames)


class Program:
    """Knows its socket type and its address, but not what is behind that address."""

    def __init__(self, kind: str, name: bytes, address: str, binds: bool) -> None:
        self._kind = kind
        self._seen: Seen = defaultdict(list)
        self._socket = zmq.Context().socket(zmq.SocketType[kind])
        self._socket.routing_id = name
        self._monitor = self._socket.get_monitor_socket(
            zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED
        )
        if kind == "ROUTER":
            self._socket.router_handover = 1
        (self._socket.bind if binds else self._socket.connect)(address)
        for prefix in (b"message", *PROBE):
            if kind == "SUB":
                self._socket.subscribe(prefix)
            elif kind == "XSUB":
                self._socket.send(b"\x01" + prefix)

    def take_seen(self) -> Seen:
        seen, self._seen = self._seen, defaultdict(list)
        return dict(seen)

    def forget_events(self) -> None:
        while self._monitor.poll(0):
            self._monitor.recv_multipart()

    def await_event(self, event: int) -> None:
        happened = False
        while not happened:
            if self._monitor.poll(100):
                happened = recv_monitor_message(self._monitor)["event"] == event
            # A socket learns of new and lost peers only while it is in use.
            self._socket.poll(0)

    def send_probe(self) -> None:
        self._send(PROBE)

    def await_probe(self) -> None:
        self._socket.recv_multipart()

    def read_subscription(self) -> None:
        self._seen["subscriptions"].append(describe(self._socket.recv_multipart()))

    def send(self, numbers: range, expects_replies: bool) -> None:
        for number in numbers:
            self._send([b"message %d" % number, bytes([number % 256]) * SIZES[number % len(SIZES)]])
            if expects_replies and self._kind == "REQ":
                self._read_reply()
        if expects_replies and self._kind != "REQ":
            for _ in numbers:
                self._read_reply()

    def receive(self, count: int, replies: bool, seconds_each: float) -> None:
        for _ in range(count):
            while (frames := self._socket.recv_multipart())[-1:] == PROBE:
                pass
            time.sleep(seconds_each)
            if replies:
                self._socket.send_multipart([*frames, b"done"])
            if self._kind == "ROUTER":
                self._seen["identities"].append(describe([frames.pop(0)]))
            self._seen["messages"].append(describe(frames))

    def send_and_exit(self, numbers: range) -> None:
        self.send(numbers, expects_replies=False)
        self._socket.disable_monitor()
        self._socket.context.destroy(linger=-1)
        os._exit(0)

    def _send(self, body: list[bytes]) -> None:
        envelope = {"DEALER": [b""], "ROUTER": [b"receiver", b""]}.get(self._kind, [])
        self._socket.send_multipart(envelope + body)

    def _read_reply(self) -> None:
        self._seen["replies"].append(describe(self._socket.recv_multipart()))


class Process:
    """Runs the methods of a `Program`, one at a time."""

    def __init__(self, create: Callable[[], Program], timeout: float) -> None:
        self._timeout = timeout
        self._step = ""
        self._pipe, theirs = FORK.Pipe()
        self._process = FORK.Process(target=self._serve, args=(create, theirs), daemon=True)
        self._process.start()
        theirs.close()

    def begin(self, method: Callable[..., object], *arguments: object) -> None:
        self._step = f"{method.__name__}{arguments}"
        self._pipe.send((method, arguments))

    def is_done_within(self, seconds: float) -> bool:
        return self._pipe.poll(seconds)

    def finish(self) -> Seen:
        """Waits for the method, and returns what the program has seen in it."""
        if not self.is_done_within(self._timeout):
            raise TimeoutError(f"{self._step} did not end")
        seen: Seen = self._pipe.recv()
        return seen

    def call(self, method: Callable[..., object], *arguments: object) -> Seen:
        self.begin(method, *arguments)
        return self.finish()

    def await_exit(self) -> None:
        self._process.join(self._timeout)
        if self._process.exitcode != 0:
            raise TimeoutError(f"{self._step} did not exit")

    def send_signal(self, number: signal.Signals) -> None:
        assert self._process.pid
        os.kill(self._process.pid, number)

    def kill(self) -> None:
        self._process.kill()
        self._process.join()

    def _serve(self, create: Callable[[], Program], pipe: Connection) -> None:
        self._pipe.close()
        program = create()
        while True:
            method, arguments = pipe.recv()
            method(program, *arguments)
            pipe.send(program.take_seen())
