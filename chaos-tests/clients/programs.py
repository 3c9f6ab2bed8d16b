"""Programs that use their libraries as these document it, and know nothing of zmesh.

`programs.py NAME ADDRESS` runs one. Senders send numbered items for ever. Receivers print the
number of each item, or fail if it has changed.
"""

# These libraries have no type information, and each program loads only its own.
# mypy: disable-error-code="import-not-found, import-untyped"

import itertools
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

INTERVAL = 0.01


def numbers(pause: Callable[[float], object] = time.sleep) -> Iterator[int]:
    """Counts at the pace of a camera or sensor."""
    for number in itertools.count():
        yield number
        pause(INTERVAL)


def picture(number: int) -> Any:
    import numpy

    return numpy.random.default_rng(number).integers(0, 256, (120, 160, 3), "uint8")


def send_images(address: str, waits: bool) -> None:
    import imagezmq

    sender = imagezmq.ImageSender(connect_to=address, REQ_REP=waits)
    for number in numbers():
        reply = sender.send_image(str(number), picture(number))
        if waits:
            assert reply == f"OK {number}".encode(), reply


def receive_images(address: str, replies: bool) -> None:
    import imagezmq

    hub = imagezmq.ImageHub(open_port=address, REQ_REP=replies)
    while True:
        name, image = hub.recv_image()
        assert (image == picture(int(name))).all(), name
        print(name, flush=True)
        if replies:
            hub.send_reply(f"OK {name}".encode())


def publish_files(address: str) -> None:
    from posttroll.message import Message
    from posttroll.publisher import Publisher

    publisher = Publisher(address).start()
    for number in numbers():
        for subject in ["/radar/scan", "/satellite/pass"]:
            publisher.send(str(Message(subject, "file", {"orbit": number})))


def receive_files(address: str) -> None:
    from posttroll.subscriber import Subscriber

    for message in Subscriber([address], "/satellite").recv():
        assert (message.subject, message.type) == ("/satellite/pass", "file"), message
        print(message.data["orbit"], flush=True)


def push_calls(address: str) -> None:
    import gevent
    import zerorpc

    pusher = zerorpc.Pusher()
    pusher.connect(address)
    for number in numbers(gevent.sleep):
        pusher.store(number, bytes(range(256)))


def pull_calls(address: str) -> None:
    import zerorpc

    def store(number: int, data: bytes) -> None:
        print(number if data == bytes(range(256)) else "changed", flush=True)

    puller = zerorpc.Puller({"store": store})
    puller.bind(address)
    puller.run()


def publish_with_curve(address: str) -> None:
    """Admits only the client with the key on stdin. Prints its own key first."""
    import zmq
    from zmq.utils import z85

    client = input().encode()
    context = zmq.Context()
    guard = context.socket(zmq.REP)
    guard.bind("inproc://zeromq.zap.01")
    publisher = context.socket(zmq.PUB)
    public, publisher.curve_secretkey = zmq.curve_keypair()
    publisher.curve_server = True
    publisher.bind(address)
    print(public.decode(), flush=True)
    for number in numbers():
        if guard.poll(0):
            version, request, *_, key = guard.recv_multipart()
            status = b"200" if key == z85.decode(client) else b"400"
            guard.send_multipart([version, request, status, b"", b"", b""])
        publisher.send_multipart([b"secret", str(number).encode()])


PROGRAMS: dict[str, Callable[[str], None]] = {
    "imagezmq-req": lambda address: send_images(address, True),
    "imagezmq-rep": lambda address: receive_images(address, True),
    "imagezmq-pub": lambda address: send_images(address, False),
    "imagezmq-sub": lambda address: receive_images(address, False),
    "posttroll-pub": publish_files,
    "posttroll-sub": receive_files,
    "zerorpc-push": push_calls,
    "zerorpc-pull": pull_calls,
    "curve-pub": publish_with_curve,
}

if __name__ == "__main__":
    PROGRAMS[sys.argv[1]](sys.argv[2])
