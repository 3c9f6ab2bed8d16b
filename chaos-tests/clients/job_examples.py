"""Runs `acked_pusher` and `job_worker` of one language while their nodes restart, die and hang.

Each task is a URL of a web server in this program, which thus counts the jobs and decides when
they end.
"""

import json
import os
import re
import signal
import threading
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import lab
from lab import Lab, Process, until

QUEUE = "downloads"
TIME_SECONDS = 3
# More than the credit of both workers, so that a fault finds waiting tasks, too.
BURST = 12
# These tasks exceed the queue's 1 MiB and a pusher's 4 MiB of uncommitted tasks together.
LARGE_TASKS, LARGE_BYTES = 130, 50_000
MAX_MESSAGE_KIB = 56


@dataclass(frozen=True)
class Examples:
    """How the examples run. In the command, NAME stands for the name of one."""

    command: list[str]
    has_key: bool
    other_workers: list[str]

    def start(self, place: Lab, name: str, addresses: list[str], key_file: str | None) -> Process:
        variables = {key: it for key, it in os.environ.items() if key.startswith("DOTNET_")}
        if key_file:
            variables["ZMESH_SERVER_KEY"] = key_file
        command = [it.replace("NAME", name) for it in self.command]
        return place.start(name, command + [f"tcp://{it}" for it in addresses], variables)


class Site(ThreadingHTTPServer):
    """Counts the requests for each path. `/long` waits for `release`, and `/bad` fails."""

    request_queue_size = 64

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.release = threading.Event()
        site = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                site.requests.append(self.path)
                if self.path == "/long":
                    site.release.wait()
                with suppress(ConnectionError):
                    self.send_response_only(500 if self.path == "/bad" else 200)
                    self.send_header("Content-Length", "0")
                    self.send_header("Connection", "close")
                    self.end_headers()

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Node(lab.Node):
    """A node that chooses free ports, and keeps them across restarts."""

    def __init__(self, place: Lab, name: str, settings: Mapping[str, Any]) -> None:
        super().__init__(place, name, settings)
        client, gossip, link = (place.new_port(self.host) for _ in range(3))
        self.address, self.gossip = f"{self.host}:{client}", f"{self.host}:{gossip}"
        self.settings |= {"port": client, "gossip-port": gossip, "link-port": link}

    def join(self, others: Sequence[Node]) -> None:
        self.settings["seed"] = [it.gossip for it in others if it is not self]
        self.start()
        until(self.name, lambda: self.process.lines)

    def tasks(self, kind: str) -> list[dict[str, Any]]:
        return list(json.loads(self.http(f"/api/v1/{kind}?queue={QUEUE}"))["tasks"])


class Scene:
    """A mesh, a pusher at its first node, and the web server of their tasks."""

    def __init__(
        self, place: Lab, examples: Examples, names: str, rule: Mapping[str, object]
    ) -> None:
        self.lab, self.examples, self.site = place, examples, Site()
        settings = {
            "cluster": f"jobs-{os.environ.get('TEST_SEED', 0)}",
            "max-message": f"{MAX_MESSAGE_KIB}KiB",
            "work-queue": [{"name": QUEUE, **rule}],
        }
        password = ""
        if examples.has_key:
            place.run("key", "mesh")
            password = place.run("key", "--http-password", "mesh.key_secret")
            settings["key"] = ["mesh.key_secret"]

        self.nodes: list[Node] = []
        for name in names:
            self.nodes.append(node := Node(place, name, settings))
            node.password = password
            node.join(self.nodes)
        lab.wait_for_mesh(self.nodes)
        self.pusher = self.start("acked_pusher", 0)
        self.workers: list[Process] = []
        self.pushed: list[str] = []
        self.checked = 0
        self.repeatable: set[str] = set()

    def start(self, name: str, first: int) -> Process:
        addresses = [it.address for it in self.nodes[first:] + self.nodes[:first]]
        key_file = "mesh.key" if self.examples.has_key else None
        return self.examples.start(self.lab, name, addresses, key_file)

    def node_of(self, program: Process) -> Node:
        def find() -> Node | None:
            assert program.runs(), f"{program.log.stem} has ended: {program.errors()[-400:]}"
            steps = re.findall(r"connecting to|\S+ is \w+$", program.errors(), re.MULTILINE)
            ready = (it for it in self.nodes if steps[-1:] == [f"tcp://{it.address} is ready"])
            return next(ready, None)

        return until(f"a node for {program.log.stem}", find)

    def queue(self) -> dict[str, Any]:
        return self.nodes[0].find("queues", QUEUE)

    def registered(self) -> int:
        return sum(it["credit"] > 0 for it in self.queue().get("workers", []))

    def wait_for_queue(self, what: str, **fields: object) -> None:
        until(what, lambda: fields.items() <= self.queue().items())

    def push(self, path: str, padding: int = 0) -> None:
        self.pushed.append(path)
        self.pusher.tell(f"{self.site.url}{path}#{'x' * padding}")

    def push_burst(self, count: int = BURST, padding: int = 0) -> None:
        for _ in range(count):
            self.push(f"/{len(self.pushed)}", padding)

    def wait_for_jobs(self) -> None:
        until("all acks", lambda: len(self.pusher.lines) == len(self.pushed))
        until("all jobs", lambda: set(self.site.requests) >= set(self.pushed))

    def check(self, what: str, may_repeat: bool = False) -> None:
        """All tasks but the long one are done once. Only a fault may repeat some, with a mark."""
        self.wait_for_jobs()
        lab.wait_for_mesh(self.nodes)
        self.wait_for_queue("only the long job", ready=0, delayed=0, given=1, dead=0, copied=True)
        until("the claim of the long job", self.is_long_job_claimed)
        runs = Counter(self.site.requests)
        assert runs["/long"] == 1, f"{what}: the long job has begun again"
        until("the lines of all jobs", lambda: len(self.ids_by_path()) == len(self.pushed) - 1)
        ids, paths = self.ids_by_path(), self.pushed[self.checked :]
        self.checked = len(self.pushed)
        self.repeatable.update(paths if may_repeat else [])
        for path in (it for it in self.pushed if runs[it] > 1):
            is_marked = sum("." not in it for it in ids[path]) <= 1
            assert path in self.repeatable and is_marked, f"{what}: {path} ran as {ids[path]}"
        print(f"{what}: {len(paths)} tasks, {sum(runs[it] > 1 for it in paths)} twice", flush=True)

    def is_long_job_claimed(self) -> bool:
        holders = [it["node"] for it in self.nodes[0].tasks("running-tasks")]
        return holders == [self.node_of(self.workers[0]).name]

    def ids_by_path(self) -> dict[str, list[str]]:
        ids = defaultdict(list)
        for worker in self.workers:
            for line in worker.lines:
                id, url = line.partition("#")[0].split()[:2]
                ids[url.removeprefix(self.site.url)].append(id)
        return ids

    def disturb(self, node: Node, fault: signal.Signals) -> None:
        """The tasks must be done while the node is away."""
        self.push_burst()
        node.process.popen.send_signal(fault)
        self.push_burst()
        if fault == signal.SIGTERM:
            node.process.succeed()
        self.wait_for_jobs()
        if fault == signal.SIGSTOP:
            node.process.popen.send_signal(signal.SIGCONT)
        else:
            node.process.wait()
            node.join(self.nodes)


def begin_long_job(scene: Scene) -> Process:
    """The job lasts through all faults. A second worker would get it if the first one lost it."""
    scene.workers.append(worker := scene.start("job_worker", 1))
    scene.push("/long")
    scene.wait_for_jobs()
    scene.workers.append(scene.start("job_worker", 2))
    until("two workers", lambda: scene.registered() == 2)

    def age() -> float:
        assert scene.site.requests == ["/long"], "the long job has begun again"
        return sum(it["age_seconds"] for it in scene.nodes[0].tasks("running-tasks"))

    # An owner allows about 2 s more for reports that are on their way.
    until("a job that is older than the queue's time", lambda: age() > 2 * TIME_SECONDS)
    scene.check("a long job")
    return worker


def disturb_nodes(scene: Scene, worker: Process) -> None:
    for node in scene.nodes:
        scene.disturb(node, signal.SIGTERM)
        scene.check(f"a restart of {node.name}")
    for fault in [signal.SIGKILL, signal.SIGSTOP]:
        programs = {"pusher": scene.pusher, "worker": worker}
        while programs:
            victim = scene.node_of(next(iter(programs.values())))
            hit = {name: it for name, it in programs.items() if scene.node_of(it) is victim}
            programs = {name: it for name, it in programs.items() if name not in hit}
            scene.disturb(victim, fault)
            scene.check(f"{fault.name} at the node of the {' and '.join(hit)}", may_repeat=True)


def fill_queue(scene: Scene) -> None:
    scene.nodes[0].http(f"/api/v1/pause?queue={QUEUE}", "")
    earlier = len(scene.pusher.errors())
    scene.push_burst(LARGE_TASKS, LARGE_BYTES)
    until("a refusal", lambda: "busy: " in scene.pusher.errors()[earlier:])
    scene.nodes[0].http(f"/api/v1/resume?queue={QUEUE}", "")
    scene.check("a full queue")


def stop_in_mid_job(scene: Scene, worker: Process) -> None:
    until("two workers", lambda: scene.registered() == 2)
    worker.popen.terminate()
    until("one worker", lambda: scene.registered() == 1)
    done = len(worker.lines)
    scene.push_burst()
    scene.check("a stopping worker")
    scene.site.release.set()
    worker.succeed()
    assert len(worker.lines) == done + 1, "a stopping worker has taken new tasks"
    assert "bad_request" not in worker.errors(), worker.errors()
    scene.wait_for_queue("the ack of the long job", ready=0, given=0)
    assert scene.site.requests.count("/long") == 1, "the long job has begun again"


def survive_faults(place: Lab, examples: Examples) -> None:
    scene = Scene(place, examples, "abc", {"time": f"{TIME_SECONDS}s", "size": "1MiB"})
    worker = begin_long_job(scene)
    disturb_nodes(scene, worker)
    fill_queue(scene)
    stop_in_mid_job(scene, worker)
    scene.push_burst()
    scene.pusher.end_input()
    scene.pusher.succeed()
    assert len(set(scene.pusher.lines)) == len(scene.pushed), "the pusher has not waited for acks"


def report_failures(place: Lab, examples: Examples) -> None:
    scene = Scene(place, examples, "a", {"attempts": 1, "time-limit": f"{TIME_SECONDS}s"})
    worker = scene.start("job_worker", 0)
    scene.push("/bad")
    [letter] = until("a dead letter", lambda: scene.nodes[0].tasks("dead-tasks"))
    assert "500" in letter["reason"], letter
    scene.push("/long")
    until("the time limit", lambda: "has failed: time_limit" in worker.errors())
    worker.popen.send_signal(signal.SIGINT)
    worker.succeed()
    scene.push_burst(1, MAX_MESSAGE_KIB * 1024)
    scene.pusher.end_input()
    assert scene.pusher.wait() == 1, "the pusher has hidden a refusal"
    assert "bad_request: " in scene.pusher.errors(), scene.pusher.errors()
    print("a failed job, a time limit, Ctrl-C, and a task that is too large")


def register_other_workers(place: Lab, examples: Examples) -> None:
    scene = Scene(place, examples, "a", {})
    [node] = scene.nodes

    def is_registered() -> bool:
        return any(it["workers"] for kind in ["services", "queues"] for it in node.list(kind))

    for name in examples.other_workers:
        worker = scene.start(name, 0)
        until(f"the registration of {name}", is_registered)
        worker.kill()
        until(f"the end of the registration of {name}", lambda: not is_registered())
        print(f"{name} has registered")


def refuse_bad_key_files(place: Lab, examples: Examples) -> None:
    (place.folder / "short.key").write_text('curve\n    public-key = "short"\n')
    for name in ["acked_pusher", "job_worker", *examples.other_workers]:
        for file in ["missing.key", "short.key"]:
            address = f"127.0.0.1:{place.new_port('127.0.0.1')}"
            program = examples.start(place, name, [address], file)
            assert program.wait() == 1 and file in program.errors(), program.errors()
    print("a missing key file, and a damaged one")


def main() -> None:
    parser = lab.parser(__doc__)
    parser.add_argument("command", nargs="+", help="runs an example, with NAME for its name")
    parser.add_argument("--key", action="store_true", help="give the mesh a key")
    parser.add_argument(
        "--worker", action="append", default=[], help="another example that must register"
    )
    options = parser.parse_args()
    trials = [survive_faults, report_failures]
    trials += [register_other_workers] if options.worker else []
    trials += [refuse_bad_key_files] if options.key else []
    for trial in trials:
        place, has_failed = Lab(options), True
        try:
            trial(place, Examples(options.command, options.key, options.worker))
            has_failed = False
        finally:
            place.close(keeps_logs=has_failed)


if __name__ == "__main__":
    main()
