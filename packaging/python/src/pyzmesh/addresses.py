"""The addresses of nodes, and the look-up of their names.

libzmq never gets a name: it would look it up in the thread that serves all sockets of the process,
and use only its first address.
"""

import contextlib
import ipaddress
import math
import re
import socket
import threading
import time
from dataclasses import dataclass
from weakref import WeakValueDictionary

from .process import PerProcess
from .sockets import Socket

# The commands also take the address of the HTTP API, which is the client port.
DEFAULT_PORTS = {"tcp": 5555, "http": 80, "https": 443}
# libzmq takes a source address before a semicolon.
ADDRESS = re.compile(
    r"(?:(?P<scheme>tcp|https?)://)?(?P<source>[^;/]+;)?"
    r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<host>[^\s:/\[\]]+))(?::(?P<port>[0-9]{1,5}))?/*"
)


@dataclass(frozen=True)
class Endpoint:
    """One way to a node. `address` is what the program has listed, and `target` has no name."""

    address: str
    target: str

    def connect(self, socket: Socket) -> None:
        socket.ipv6 = "[" in self.target
        socket.connect(self.target)


class Address:
    """An entry of the list of nodes. `name` is its host, unless that needs no look-up."""

    def __init__(self, given: str) -> None:
        self.text = given
        self.name: bytes | None = None
        if given.startswith("ipc://"):
            return
        wrong = ValueError(f"{given!r} is no address of a node: write HOST or HOST:PORT")
        if not (parts := ADDRESS.fullmatch(_with_brackets(given))):
            raise wrong
        host = parts["ipv6"] or parts["host"]
        self._port = int(parts["port"] or DEFAULT_PORTS[parts["scheme"] or "tcp"])
        self._source = parts["source"] or ""
        # A number alone is meant as a port.
        if self._port > 65_535 or (host.isdigit() and not parts["port"]):
            raise wrong
        self.text = self._with_host(host)
        if not _is_numeric(host):
            try:
                self.name = host.encode("idna")
            except UnicodeError:
                raise wrong from None

    def endpoints(self, lookup: Lookup | None) -> list[Endpoint]:
        targets = map(self._with_host, lookup.hosts) if lookup else [self.text]
        return [Endpoint(self.text, it) for it in targets]

    def _with_host(self, host: str) -> str:
        host = f"[{host}]" if ":" in host else host
        return f"tcp://{self._source}{host}:{self._port}"


class Lookup:
    """The last known IP addresses of a name. At most one thread asks for them at a time."""

    def __init__(self, name: bytes) -> None:
        self.hosts: list[str] = []
        self.error: str | None = None
        self.created_at, self.ended_at = time.monotonic(), -math.inf
        self._name = name
        self._running = threading.Lock()

    def refresh(self, max_age: float) -> None:
        if time.monotonic() < self.ended_at + max_age or not self._running.acquire(blocking=False):
            return
        try:
            # The exit of the process would wait for the thread of an executor.
            threading.Thread(target=self._run, name="pyzmesh-lookup", daemon=True).start()
        except RuntimeError:
            # Python starts no thread in an exit handler, which may still use a client.
            if self.hosts:
                self._running.release()
            else:
                self._run()

    def _run(self) -> None:
        try:
            found = socket.getaddrinfo(self._name, None, type=socket.SOCK_STREAM)
            # Most nodes listen only on IPv4.
            found.sort(key=lambda it: it[0] != socket.AF_INET)
            self.hosts, self.error = list(dict.fromkeys(_host(*it[4]) for it in found)), None
        except OSError as error:
            self.error = f"cannot look up {self._name.decode()}: {error.strerror}"
            # A name server that fails says nothing about the nodes.
            if error.errno == socket.EAI_NONAME:
                self.hosts = []
        finally:
            self.ended_at = time.monotonic()
            self._running.release()


_lookups = PerProcess(WeakValueDictionary[bytes, Lookup])


def lookup(name: bytes) -> Lookup:
    """The clients of a process share it, so a silent name server costs one thread for each name."""
    return _lookups.get().setdefault(name, Lookup(name))


def _host(host: object, _port: object, _flow: int = 0, zone: int = 0) -> str:
    return f"{host}%{zone}" if zone else str(host)


def _with_brackets(given: str) -> str:
    """Like the commands, takes the end of `::1:5555` for a port."""
    scheme, separator, rest = given.rpartition("://")
    host, _, port = rest.rpartition(":")
    if ":" in host and port.isdigit() and _is_numeric(host):
        return f"{scheme}{separator}[{host}]:{port}"
    return f"{scheme}{separator}[{rest}]" if host and _is_numeric(rest) else given


def _is_numeric(host: str) -> bool:
    with contextlib.suppress(ValueError):
        return bool(ipaddress.ip_address(host))
    return False
