"""A program with one context, and a REQ or REP socket in each of its threads.

    threaded.py REQ|REP PORT

The requester prints `ready` when each thread has had a reply. At the end of stdin, each thread
finishes its call. The program then prints what has gone wrong.
"""

import itertools
import sys
import threading
import time

import zmq

THREADS = 16
# The servers limit the rate, because only a request right after a reply provokes the race.
WORK_SECONDS = 0.05
# When stdin ends, all other traffic flows again. A reply that takes this long counts as lost.
LATE_SECONDS = 10


def connect(kind: int) -> zmq.Socket[bytes]:
    socket: zmq.Socket[bytes] = zmq.Context.instance().socket(kind)
    socket.connect(f"tcp://127.0.0.1:{sys.argv[2]}")
    return socket


def serve() -> None:
    socket = connect(zmq.REP)
    while request := socket.recv():
        time.sleep(WORK_SECONDS)
        socket.send(request)


def call(thread: int, ready: threading.Barrier, stop: threading.Event) -> None:
    socket = connect(zmq.REQ)
    for number in itertools.count():
        socket.send_string(request := f"request {number} of thread {thread}")
        if (reply := socket.recv_string()) != request:
            print(f"{request} got the reply {reply!r}")
        if number == 0:
            ready.wait()
        if stop.is_set():
            return


def run_requester() -> None:
    ready, stop = threading.Barrier(THREADS, lambda: print("ready")), threading.Event()
    threads = [
        threading.Thread(target=call, args=(it, ready, stop), daemon=True) for it in range(THREADS)
    ]
    for it in threads:
        it.start()

    sys.stdin.read()
    stop.set()
    deadline = time.monotonic() + LATE_SECONDS
    for it in threads:
        it.join(deadline - time.monotonic())
    if hung := sum(it.is_alive() for it in threads):
        print(f"{hung} of {THREADS} threads hang")


def run_server() -> None:
    for _ in range(THREADS):
        threading.Thread(target=serve).start()


if __name__ == "__main__":
    threading.excepthook = lambda it: print(f"a thread has failed: {it.exc_value!r}")
    {"REQ": run_requester, "REP": run_server}[sys.argv[1]]()
