"""The rate of an uplink beside that of a NATS leaf node: -m edges.rate NATS_SERVER MESSAGES

The clients write prepared bytes and count what arrives, so only the servers limit the rate.
"""

import json
import re
import select
import socket
import statistics
import sys
import threading
import time

from .crowd import GREETING
from .stage import TIMEOUT, Lab, Node, until, uplink

PAYLOAD = bytes(range(128))

# So many batches of messages are on their way. More would make either server drop some.
BATCH, WINDOW = 1000, 50

CONNECT = b'CONNECT {"verbose":false}\r\n'


def connect(address: str, hello: bytes) -> socket.socket:
    host, port = address.split(":")
    connection = socket.create_connection((host, port), TIMEOUT)
    connection.sendall(hello)
    return connection


def ready(kind: bytes) -> bytes:
    return GREETING + b"\x04\x19\x05READY\x0bSocket-Type\0\0\0\x03" + kind


def drain(subscriber: socket.socket) -> bytes:
    data = b""
    while select.select([subscriber], [], [], 0.2)[0] and (more := subscriber.recv(1 << 20)):
        data += more
    return data


def measure(ends: list[str], hellos: list[bytes], message: bytes, size: int, count: int) -> float:
    """`size` is that of a message at the subscriber."""
    with connect(ends[0], hellos[0]) as publisher, connect(ends[1], hellos[1]) as subscriber:
        until(lambda: publisher.send(message) and PAYLOAD in drain(subscriber), 0)
        room, batch, buffer = threading.Semaphore(WINDOW), message * BATCH, bytearray(size * BATCH)

        def publish() -> None:
            for _ in range(count // BATCH):
                room.acquire()
                publisher.sendall(batch)

        start, reader = time.monotonic(), subscriber.makefile("rb")
        threading.Thread(target=publish, daemon=True).start()
        with reader:
            for _ in range(count // BATCH):
                assert reader.readinto(buffer) == len(buffer)
                room.release()
        return count / (time.monotonic() - start)


def nats(lab: Lab, name: str, leaves: dict) -> dict[str, str]:
    """Returns its addresses for `client` and `leafnode` connections."""
    (lab.folder / name).write_text(
        json.dumps({"host": "127.0.0.1", "port": -1, "leafnodes": leaves}, indent=1)
    )
    server = lab.start("nats", [sys.argv[1], "-c", name])
    until(lambda: "Server is ready" in server.errors())
    print(f"{name}: NATS", *re.findall(r"Version: +(\S+)", server.errors()))
    return dict(re.findall(r"Listening for (\w+) connections on (\S+)", server.errors()))


def main() -> None:
    count = int(sys.argv[2])
    lab = Lab.of_program()
    hub = Node(lab, "hub")
    ours = [Node(lab, "edge", uplink([hub])).address, hub.address]
    centre = nats(lab, "hub.conf", {"host": "127.0.0.1", "port": -1})
    leaf = nats(lab, "leaf.conf", {"remotes": [{"url": f"nats://{centre['leafnode']}"}]})
    theirs = [leaf["client"], centre["client"]]
    framed, text = b"\x01\x01t\0\x80" + PAYLOAD, b"PUB t 128\r\n" + PAYLOAD + b"\r\n"
    systems = [
        (ours, [ready(b"PUB"), ready(b"SUB") + b"\0\x02\x01t"], framed, len(framed)),
        (theirs, [CONNECT, CONNECT + b"SUB t 1\r\n"], text, len(text) + 2),
    ]
    for way, step in [("to the hub", 1), ("to the edge", -1)]:
        runs = [[measure(it[0][::step], *it[1:], count) for it in systems] for _ in range(5)]
        own, other = map(statistics.median, zip(*runs, strict=True))
        print(f"{way}: zmesh {own:,.0f}/s, NATS {other:,.0f}/s, ratio {own / other:.2f}")
    lab.close(keeps_logs=False)


if __name__ == "__main__":
    main()
