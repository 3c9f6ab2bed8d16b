"""Runs a program of the manual with the key of the mesh, and prints the events of history.py.

    recorder.py INSTANCE PROGRAM ADDRESS...

Each socket gets the CURVE options of docs/security.md. The stock of an order becomes a unique id.
"""

import itertools
import os
import runpy
import signal
import sys
import time
from typing import Any

import zmq
import zmq.auth

INSTANCE, EVENTS = sys.argv[1], sys.stdout
NUMBERS = itertools.count()
# The open requests, by the program's own id. That of a REQ socket is empty.
OPEN: dict[bytes, tuple[str, str]] = {}


def record(event: str, kind: str, id: str, text: str = "") -> None:
    EVENTS.write(f"{time.time():.4f} {event} {kind} {id} {text}\n")


def answer(request: bytes, error: str = "") -> None:
    if request in OPEN:
        record("failed" if error else "answered", *OPEN.pop(request), error)


def ask(request: bytes, kind: str, id: str) -> None:
    answer(request, "no answer")
    OPEN[request] = kind, id
    record("sent", kind, id)


class Socket(zmq.Socket[bytes]):
    def send_multipart(self, msg_parts: Any, *args: Any, **options: Any) -> None:
        id = f"{INSTANCE}/{next(NUMBERS)}"
        super().send_multipart([id.encode() if it == b"AAPL" else it for it in msg_parts])
        match msg_parts:
            case [b"FOREX.EURUSD", _, own_id]:
                record("sent", "plain-message", own_id.decode())
            case [b"orders", *_]:
                record("sent", "plain-task", id)
            case [b"risk", *_]:
                ask(b"", "plain-req", id)
            case [b"$zmesh.request", request, *_]:
                ask(request, "plain-dealer", id)

    def recv_multipart(self, *args: Any, **options: Any) -> Any:
        frames = super().recv_multipart()
        match INSTANCE.partition(".")[0], frames:
            case _, [b"FOREX.EURUSD", _, id]:
                record("received", "plain-message", id.decode())
            case "task_worker", [_, id, _]:
                record("received", "plain-task", id.decode())
            case "failover_request", _:
                answer(b"", "" if frames == [b"ok"] else str(frames))
            case "failover_dealer", [b"$zmesh.error", *error, request]:
                answer(request, str(error))
            case "failover_dealer", [_, request, *reply]:
                answer(request, "" if reply == [b"ok"] else str(reply))
        return frames


def main() -> None:
    context = zmq.Context()
    context.curve_serverkey = zmq.auth.load_certificate(os.environ["ZMESH_SERVER_KEY"])[0]
    context.curve_publickey, context.curve_secretkey = zmq.curve_keypair()
    sockets: list[zmq.Socket[bytes]] = []  # Without a reference, they would close early.

    class Context:
        def socket(self, kind: int) -> zmq.Socket[bytes]:
            sockets.append(socket := context.socket(kind, socket_class=Socket))
            return socket

    vars(zmq)["Context"] = Context
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    sys.argv = sys.argv[2:]
    try:
        with open(os.devnull, "w") as sys.stdout:
            runpy.run_path(sys.argv[0])
    finally:
        # As the manual advises, a publisher sends its last messages when it closes.
        context.destroy(linger=5000)
        sys.stdout = EVENTS


if __name__ == "__main__":
    main()
