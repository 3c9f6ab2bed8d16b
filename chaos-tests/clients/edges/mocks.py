"""Small servers on loopback: fixed HTTP answers, and relays to TCP and into a WebSocket."""

import select
import socket
import socketserver
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from .stage import TIMEOUT

BINARY = 0x82


@contextmanager
def serving(handle: Callable[[socket.socket], object]) -> Iterator[str]:
    """Gives the address of a server that handles each connection in a thread."""

    class Server(socketserver.ThreadingTCPServer):
        daemon_threads, request_queue_size = True, 128

        def finish_request(self, request: Any, _: object) -> None:
            with suppress(OSError):
                handle(request)

    with Server(("127.0.0.1", 0), socketserver.BaseRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def read(connection: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        if not (more := connection.recv(count - len(data))):
            raise ConnectionResetError
        data += more
    return data


def read_header(connection: socket.socket) -> str:
    header = b""
    while not header.endswith(b"\r\n\r\n"):
        header += read(connection, 1)
    return header.decode()


def answer(header: str) -> Callable[[socket.socket], None]:
    def handle(connection: socket.socket) -> None:
        read_header(connection)
        connection.sendall(f"HTTP/1.1 {header}\r\n\r\n".encode())

    return handle


def upgrade(connection: socket.socket, path: str, protocol: str = "zmesh.uplink") -> int:
    """Asks for a WebSocket, and returns the status."""
    connection.sendall(
        f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n"
        f"Sec-WebSocket-Protocol: {protocol}\r\n\r\n".encode()
    )
    return int(read_header(connection).split()[1])


def forward(client: socket.socket, port: int) -> None:
    """Carries the bytes in both directions, until one side closes."""
    with socket.create_connection(("127.0.0.1", port), TIMEOUT) as server:
        while True:
            for source in select.select([client, server], [], [])[0]:
                if not (data := source.recv(1 << 16)):
                    return
                (server if source is client else client).sendall(data)


def relay(client: socket.socket, port: int, tls: ssl.SSLContext) -> None:
    """Carries any client's bytes to the ingress at this port, as an edge carries its own."""
    plain = socket.create_connection(("127.0.0.1", port), TIMEOUT)
    with tls.wrap_socket(plain, server_hostname="localhost") as hub:
        assert upgrade(hub, "/zmesh-uplink/1") == 101
        while True:
            if hub.pending() or hub in select.select([hub, client], [], [])[0]:
                kind, length = read(hub, 2)
                if kind != BINARY:
                    return
                length = int.from_bytes(read(hub, 2), "big") if length == 126 else length
                client.sendall(read(hub, length))
            elif data := client.recv(125):
                hub.sendall(bytes([BINARY, 0x80 | len(data), 0, 0, 0, 0]) + data)
            else:
                return
