"""Starts the nodes and programs of the tests in Python, and ends them."""

import argparse
import atexit
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Self

import diagnosis

# A script's background job ignores SIGINT, and the programs under test would inherit that.
if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

ROOT = Path(__file__).resolve().parents[2]
# The longest wait for anything. It is above the default of `drain-timeout`.
TIMEOUT = 45
PORT = 5555
# A failed test of pytest prints this much of the log of each node.
SHOWN_LOG_CHARACTERS = 6000


def until[T](what: str, condition: Callable[[], T | None]) -> T:
    """Asks ever less often, so that it takes little from the nodes of a busy machine."""
    deadline, pause = time.monotonic() + TIMEOUT, 0.01
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(pause := min(1.4 * pause, 0.2))
    return result


def reserve_port(stack: ExitStack, host: str = "127.0.0.1") -> int:
    """A socket that does not listen keeps the port from other tests, also during a restart."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((host, 0))
    return int(holder.getsockname()[1])


def parser(description: str | None) -> argparse.ArgumentParser:
    """The options that name what is tested."""
    parser = argparse.ArgumentParser(description=description)
    for name, default, text in [
        ("zmesh", ROOT / "target/debug/zmesh", "the program of the commands"),
        ("node", None, "the program of the nodes, if it is another one"),
        ("pyzmesh", ROOT / "packaging/python/src", "the folder that contains the module pyzmesh"),
        ("go", ROOT / "packaging/go", "the folder of the Go library"),
        ("rust", ROOT / "target/debug/examples", "the folder with the examples of zmesh-client"),
    ]:
        parser.add_argument(f"--{name}", type=os.path.abspath, default=default, help=text)
    return parser


def repetition(options: argparse.Namespace, module: str, *arguments: str) -> str:
    """The line with the command that repeats a part of a suite, with the same programs."""
    given, defaults = vars(options), vars(parser(None).parse_args([]))
    flags = [f"--{it}={given[it]}" for it in defaults if str(given[it]) != str(defaults[it])]
    return f"To repeat it: {diagnosis.command('-m', module, *arguments, *flags)}\n"


def isolate() -> None:
    """Restarts this program in namespaces, which end with it, together with all its children.

    Each node can then have an address of its own with the default ports, as on a real host.
    """
    if "LAB_ISOLATED" not in os.environ:
        user = ["--map-root-user"] if os.getuid() else []
        spaces = ["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        command = ["unshare", *user, *spaces, sys.executable, *sys.orig_argv[1:]]
        path = os.environ["PATH"] + ":/usr/sbin:/sbin"
        os.execvpe("unshare", command, {**os.environ, "LAB_ISOLATED": "1", "PATH": path})
    # The first process of a namespace ignores signals without a handler.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(1))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class Process:
    """A program that reports by lines. Its stderr goes to a log."""

    def __init__(
        self, popen: diagnosis.Popen, log: Path, on_line: Callable[[str], None] | None
    ) -> None:
        self.popen, self.log = popen, log
        self.lines: list[str] = []
        self._on_line = on_line or self.lines.append
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.popen.stdout
        with self.popen.stdout as lines:
            for line in lines:
                self._on_line(line.rstrip("\n"))

    def ready_fields(self) -> dict[str, str]:
        """The name and the addresses that a node prints when it is ready, or nothing."""
        line = next((it for it in self.lines if it.startswith("ready name=")), "")
        return dict(it.split("=", 1) for it in line.split()[1:])

    def pause(self) -> None:
        self.popen.send_signal(signal.SIGSTOP)
        # Until one thread has got the processor to take the signal, the others go on.
        flags = os.WSTOPPED | os.WNOHANG | os.WNOWAIT
        until(f"the pause of {self.log.stem}", lambda: os.waitid(os.P_PID, self.popen.pid, flags))

    def resume(self) -> None:
        self.popen.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.popen.kill()
        self.popen.wait()

    def tell(self, line: str) -> None:
        assert self.popen.stdin
        self.popen.stdin.write(line + "\n")
        self.popen.stdin.flush()

    def end_input(self) -> None:
        assert self.popen.stdin
        self.popen.stdin.close()

    def runs(self) -> bool:
        return self.popen.poll() is None

    def wait(self) -> int:
        """Returns the exit code, when all lines are read."""
        until(f"the end of {self.log.stem}", lambda: not self.runs())
        self._reader.join(TIMEOUT)
        return self.popen.returncode

    def succeed(self) -> None:
        code = self.wait()
        assert code == 0, f"{self.log.stem} has ended with {code}: {self.errors()[-400:]}"

    def errors(self) -> str:
        return self.log.read_text(errors="replace").strip()


class Lab:
    """A folder, and the processes that run in it."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.zmesh, self.node = str(options.zmesh), str(options.node or options.zmesh)
        self.rust = Path(options.rust)
        self._go = Path(options.go)
        self.folder = Path(tempfile.mkdtemp(prefix="zmesh-lab-"))
        (self.folder / "logs").mkdir()
        self._environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(options.pyzmesh),
            "PYTHONUNBUFFERED": "1",
            "XDG_RUNTIME_DIR": str(self.folder),
        }
        self._processes: list[Process] = []
        self._ports = ExitStack()
        self._building = threading.Lock()
        self._numbers, self._hosts = itertools.count(1), itertools.count(2)
        # A lab that is still open at the exit has met an exception.
        atexit.register(self.close, keeps_logs=True)

    @classmethod
    def of_program(cls, zmesh: str | None = None) -> Self:
        """A lab for this program, or for that of TEST_ZMESH."""
        zmesh = zmesh or os.environ.get("TEST_ZMESH")
        flags = [f"--zmesh={shutil.which(zmesh) or zmesh}"] if zmesh else []
        return cls(parser(None).parse_args(flags))

    @classmethod
    @contextmanager
    def of_test(cls) -> Iterator[Self]:
        """A lab for one test of pytest, which shows the output only if the test fails."""
        lab, test = cls.of_program(), os.environ["PYTEST_CURRENT_TEST"].rpartition(" ")[0]
        try:
            yield lab
        finally:
            for name, _, log in lab._nodes():
                print(f"---- log of {name} ----\n{log[-SHOWN_LOG_CHARACTERS:]}")
            lab._explain("-m", "pytest", test)
            lab.close(keeps_logs=False)

    def new_host(self) -> str:
        high, low = divmod(next(self._hosts), 250)
        return f"127.0.{high}.{low + 1}"

    def new_port(self, host: str) -> int:
        return reserve_port(self._ports, host)

    def start(
        self,
        name: str,
        command: Sequence[str | Path],
        variables: Mapping[str, str] | None = None,
        on_line: Callable[[str], None] | None = None,
    ) -> Process:
        log = self.folder / f"logs/{next(self._numbers):04}-{name}.log"
        with log.open("w") as stderr:
            popen = diagnosis.Popen(
                command,
                cwd=self.folder,
                env={**self._environment, **(variables or {})},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
            )
        self._processes.append(process := Process(popen, log, on_line))
        return process

    def run(self, *arguments: str) -> str:
        """Runs a command of zmesh that must succeed, and returns its output."""
        process = self.start(arguments[0], [self.zmesh, *arguments])
        process.succeed()
        return "\n".join(process.lines)

    def rust_program(self, name: str) -> Path:
        program = self.rust / name
        assert program.exists(), f"no {program}: run `cargo build -p zmesh-client --examples`"
        return program

    def go_program(self, name: str) -> Path:
        """Builds a test program of the Go library at its first use."""
        program, module = self.folder / f"go-{name}", self._go
        build = ["go", "build", "-buildvcs=false", "-o", str(program), f"./internal/cmd/{name}"]
        with self._building:
            if not program.exists():
                subprocess.run(build, cwd=module, check=True)
        return program

    def unplanned_faults(self) -> list[str]:
        """The pauses and deaths of nodes that no signal of the test has caused."""
        return list(diagnosis.unplanned_faults(self._nodes()))

    def _nodes(self) -> list[tuple[str, diagnosis.Popen, str]]:
        named = ((it.ready_fields().get("name"), it) for it in self._processes)
        return [(name, it.popen, it.errors()) for name, it in named if name]

    def _explain(self, *arguments: str) -> None:
        title = "Pauses and deaths that were not injected, unless by a network fault:"
        print(title, *self.unplanned_faults() or ["none"], sep="\n  ")
        print(f"To repeat this test: {diagnosis.command(*arguments)}")

    def close(self, keeps_logs: bool) -> None:
        atexit.unregister(self.close)
        if keeps_logs:
            self._explain(*sys.orig_argv[1:])
        for process in self._processes:
            process.kill()
        self._ports.close()
        if keeps_logs:
            print(f"The logs are in {self.folder / 'logs'}")
        else:
            until(f"the removal of {self.folder}", self._remove_folder)

    def _remove_folder(self) -> bool:
        """Children of a killed program, like the nodes of `zmesh dev`, write while they stop."""
        shutil.rmtree(self.folder, ignore_errors=True)
        return not self.folder.exists()


class Node:
    """A node on a host of its own. `settings` is the content of its configuration file."""

    def __init__(self, lab: Lab, name: str, settings: Mapping[str, Any]) -> None:
        self.lab, self.name, self.host = lab, name, lab.new_host()
        self.address, self.gossip = f"{self.host}:{PORT}", f"{self.host}:{PORT + 1}"
        self.settings = {"name": name, "bind": self.host, **settings}
        self.file = lab.folder / f"{name}.toml"
        self.password = ""

    def write_settings(self) -> None:
        self.file.write_text("".join(f"{k} = {_toml(v)}\n" for k, v in self.settings.items()))

    def start(self) -> None:
        self.write_settings()
        self.process = self.lab.start(self.name, [self.lab.node, "node", f"--config={self.file}"])

    def is_ready(self) -> bool:
        assert self.process.runs(), f"{self.name} has ended: {self.process.errors()[-400:]}"
        try:
            return bool(self.process.lines and self.http("/readyz"))
        except OSError:
            return False

    def http(self, path: str, body: str | None = None, **headers: str) -> str:
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if self.password:
            headers["Authorization"] = f"Bearer {self.password}"
        data = None if body is None else body.encode()
        request = urllib.request.Request(f"http://{self.address}{path}", data, headers)
        with HTTP.open(request, timeout=TIMEOUT) as response:
            return str(response.read().decode())

    def list(self, what: str) -> list[dict[str, Any]]:
        """The members, connections, queues or services."""
        return list(json.loads(self.http(f"/api/v1/{what}"))[what])

    def find(self, what: str, name: str) -> dict[str, Any]:
        return next((it for it in self.list(what) if it["name"] == name), {})

    def metric(self, name: str, label: str) -> float:
        lines = self.http("/metrics").splitlines()
        return sum(float(it.split()[-1]) for it in lines if it.startswith(name) and label in it)


class LocalNode(Node):
    """A node with flags instead of a file, for tests without a private network. It starts at once.

    Its ports stay reserved after its end. Otherwise its peers and clients could reach the node of
    another test there. `enter` is a command that runs the node in another network.
    """

    def __init__(self, lab: Lab, name: str, *flags: str, enter: Sequence[str] = ()) -> None:
        super().__init__(lab, name, {})
        self._command = [*enter, lab.node, "node", f"--name={name}", *flags]
        for flag in ["--port=", "--gossip-port=", "--link-port="]:
            if not any(it.startswith(flag) for it in flags):
                # The flags can choose any host, so the reservation is for all of them.
                self._command.append(f"{flag}{0 if enter else lab.new_port('')}")
        self.start()

    def start(self) -> None:
        self.process = process = self.lab.start(self.name, self._command)
        until(f"{self.name} to be ready", lambda: process.ready_fields() or not process.runs())
        ready = process.ready_fields()
        assert ready, f"{self.name} has ended: {process.errors()[-400:]}"
        self.address, self.gossip, self.link = ready["client"], ready["gossip"], ready["link"]
        self.host = self.address.rpartition(":")[0]


def wait_for_mesh(nodes: Sequence[Node]) -> None:
    """Waits until the nodes are ready, and each sees exactly these members as alive."""
    names = {it.name for it in nodes}

    def agrees(node: Node) -> bool:
        return names == {it["name"] for it in node.list("members") if it["state"] == "alive"}

    until(f"a mesh of {sorted(names)}", lambda: all(it.is_ready() and agrees(it) for it in nodes))


def _toml(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{k} = {_toml(v)}" for k, v in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return json.dumps(value)


HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
