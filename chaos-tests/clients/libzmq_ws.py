"""Uses libzmq's own WebSocket transport, with NULL and PLAIN, and prints what arrives."""

import sys

import zmq

context = zmq.Context()


def connect(kind, username=None):
    socket = context.socket(kind)
    if username:
        socket.plain_username, socket.plain_password = username, b"-"
    socket.connect(sys.argv[1])
    return socket


subscriber, publisher = connect(zmq.SUB), connect(zmq.XPUB)
subscriber.subscribe("$zmesh.ready")
subscriber.subscribe("news")
subscriber.recv_multipart()
publisher.recv()
publisher.send_multipart([b"news", bytes(1_000_000)])
print([len(frame) for frame in subscriber.recv_multipart()])

pusher, puller = connect(zmq.PUSH), connect(zmq.PULL, b"work:jobs")
pusher.send_multipart([b"jobs", b"task"])
print(puller.recv_multipart())
