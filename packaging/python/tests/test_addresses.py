"""The forms of addresses, and names with several, changing or no IP addresses."""

import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import TIMEOUT, ZMESH, Mesh

import pyzmesh
from pyzmesh.nodes import Nodes

Names = dict[bytes, list[str]]


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Iterator[Names]:
    """The look-up of any other name hangs."""
    known: Names = {}
    ended = threading.Event()

    def look_up(name: bytes, *_: object, **__: object) -> list[Any]:
        if name not in known:
            ended.wait()
        return [(socket.AF_INET, 0, 0, "", (it, 0)) for it in known.get(name, [])]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    yield known
    ended.set()


def port(address: str) -> str:
    return address.rpartition(":")[2]


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        ("db", "db:5555"),
        ("tcp://10.0.0.1", "10.0.0.1:5555"),
        ("http://db:7/", "db:7"),
        ("https://db", "db:443"),
        ("::1", "[::1]:5555"),
        ("[::1]", "[::1]:5555"),
        ("::1:7", "[::1]:7"),
        ("tcp://10.0.0.2:0;db:7", "10.0.0.2:0;db:7"),
    ],
)
def test_addresses_mean_what_they_mean_to_the_commands(given: str, meant: str) -> None:
    assert Nodes(given, None, None).addresses == [f"tcp://{meant}"]


@pytest.mark.parametrize("given", ["5555", "db:", "db:x", "db:70000", "a b", "a,", "a..b", "x://a"])
def test_a_wrong_address_is_refused(given: str) -> None:
    with pytest.raises(ValueError, match="HOST:PORT"):
        pyzmesh.AsyncClient(given)


def test_the_first_key_of_the_variable_is_used(
    mesh: Mesh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    subprocess.run([ZMESH, "key", tmp_path / "new"], check=True, capture_output=True)
    nodes = mesh.start(1, "--key", tmp_path / "new.key_secret")
    monkeypatch.setenv("ZMESH_KEY", f"{tmp_path}/new.key_secret,old.key_secret")
    with pyzmesh.Client(nodes) as client:
        client.connect()


def test_each_address_of_a_name_has_its_turn_while_another_name_hangs(
    mesh: Mesh, names: Names
) -> None:
    names[b"mesh.test"] = ["127.0.0.2", "127.0.0.1"]
    address = f"tcp://mesh.test:{port(mesh.start(1, '--bind', '127.0.0.1')[0])}"
    with pyzmesh.Client(["silent.test", address]) as client:
        client.push("jobs")
        client.publish_unacked("news")
        assert client.node == address


def test_a_slow_look_up_is_not_taken_for_silent_nodes(
    names: Names, caplog: pytest.LogCaptureFixture
) -> None:
    with pyzmesh.Client("slow.test") as client, pytest.raises(pyzmesh.Timeout):
        client.connect(timeout=0.3)
    assert not caplog.records


def test_a_name_is_looked_up_again(mesh: Mesh, names: Names) -> None:
    names[b"moved.test"] = ["127.0.0.2"]
    with pyzmesh.Client(f"moved.test:{port(mesh.start(1, '--bind', '127.0.0.1')[0])}") as client:
        with pytest.raises(pyzmesh.Timeout):
            client.connect(timeout=0.1)
        names[b"moved.test"] = ["127.0.0.1"]
        client.connect()


def test_a_hanging_look_up_holds_neither_a_child_nor_the_exit(mesh: Mesh) -> None:
    source = """if True:
    import os, socket, sys, threading, pyzmesh
    real, asked = socket.getaddrinfo, threading.Event()
    socket.getaddrinfo = lambda *_, **__: (asked.set(), threading.Event().wait())
    client = pyzmesh.Client("localhost:" + sys.argv[1])
    try:
        client.connect(timeout=0.01)
    except pyzmesh.Timeout:
        asked.wait()
    if os.fork():
        sys.exit(os.wait()[1] != 0)
    socket.getaddrinfo = real
    client.connect()
    """
    program = mesh.run(sys.executable, "-c", source, port(mesh.start(1)[0]))
    assert program.process.wait(TIMEOUT) == 0
