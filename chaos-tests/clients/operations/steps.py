"""What operators do, in the way that the manual tells them. Each step checks that it happened."""

import json
import time
from collections.abc import Callable
from typing import Any

import zmq.auth
from lab import Node, until, wait_for_mesh

from .history import Operation
from .judge import MAX_SECONDS, is_complete
from .programs import PROGRAMS, SHOPS
from .site import QUEUE_ROOM, Site


def rolling_restart(site: Site) -> str:
    """docs/operations.md, "Upgrade"."""
    jobs = 0
    for node in site.nodes:
        jobs += _jobs_at(site, node)
        _restart(site, node)
    assert jobs, "no node was stopped during a long job"
    return f"{len(site.nodes)} nodes stopped during {jobs} long jobs"


def deployment(site: Site) -> str:
    """docs/security.md: start each program before you stop the old one."""
    jobs = until("a long job", lambda: sum(_jobs_at(site, it) for it in site.nodes))
    site.deploy()
    return f"{len(PROGRAMS)} programs replaced during {jobs} long jobs"


def reload(site: Site) -> str:
    """docs/operations.md, "Change settings". It changes rules that are in use."""
    seconds = 30 + len(site.history.steps)
    rules = [*site.queue_rules, {"prefix": "job.", "time": f"{seconds}s"}]
    services = [{"prefix": "price.", "deadline": f"{5000 + seconds}ms"}]
    site.reload({"work-queue": rules, "service": services})
    return f"{len(site.nodes)} nodes applied new rules"


def new_key(site: Site) -> str:
    """docs/security.md, "Replace a key"."""
    old, new = site.key, site.new_key()
    site.reload({"key": [f"{old}.key_secret", f"{new}.key_secret"]})
    site.reload({"key": [f"{new}.key_secret", f"{old}.key_secret"]})
    site.use_key(new)
    site.deploy()
    # docs/edges.md: the edge uses the new key from its next connection on.
    hub_node = json.loads(site.edge.http("/api/v1/edges"))["uplink"]["hub_node"]
    _restart(site, next(it for it in site.nodes if it.name == hub_node))

    def last_use(key: str) -> float:
        public = zmq.auth.load_certificate(site.lab.folder / f"{key}.key")[0].decode()
        name, label = "zmesh_key_last_used_timestamp_seconds", f'key="{public[:8]}"'
        return max(it.metric(name, label) for it in site.nodes)

    until("the last use of the old key", lambda: 0 < last_use(old) < last_use(new))
    site.reload({"key": [f"{new}.key_secret"]})
    words = ["members", f"--node={site.nodes[0].address}", f"--key={old}.key_secret"]
    assert site.lab.start("old-key", [site.lab.zmesh, *words]).wait(), "the old key still works"
    return f"{new} is in use, and {old} is refused"


def backup(site: Site) -> str:
    """docs/disks.md, "Backups". A node of another mesh shows that the file is usable."""
    name = f"backup{len(site.history.steps)}"
    site.command("backup", f"{name}.zmesh")
    other = Node(site.lab, name, {"topic": site.nodes[0].settings["topic"]})
    other.start()
    wait_for_mesh([other])
    site.lab.run("restore", f"{name}.zmesh", f"--node={other.address}")
    values = other.http("/api/v1/values?prefix=stock.")
    other.process.popen.kill()
    assert "stock.catalogue" in values, "the backup lacks the catalogue"
    return f"{len(json.loads(values)['values'])} values restored elsewhere"


def full_queue(site: Site) -> str:
    """docs/work-queues.md, "Managing queues". The shops go on pushing to it."""
    queues, mark = [f"report.{it.name}" for it in SHOPS], site.history.mark()

    def waiting() -> int:
        return sum(it.kind == "report" and not is_complete(it) for it in site.history.since(mark))

    def is_full() -> bool:
        return all(site.nodes[0].find("queues", it)["ready"] >= QUEUE_ROOM for it in queues)

    for queue in queues:
        site.command("queue", "pause", queue)
    try:
        for shop in SHOPS:
            site.instances[shop].process.tell("reports")
        until("full queues", is_full)
        # Whatever the full queues hold back must wait long enough to count as slow.
        end = time.monotonic() + 1.5 * MAX_SECONDS
        while time.monotonic() < end:
            site.wait_for_traffic(SHOPS)
        held = sum(it.kind == "report" and not it.answered for it in site.history.since(mark))
    finally:
        for queue in queues:
            site.command("queue", "resume", queue)
    assert held, "no push had to wait"
    until("the reports", lambda: not waiting())
    return f"{held} pushes waited for room"


def failing_jobs(site: Site) -> str:
    """docs/failing-jobs.md: a broken worker, a bad batch and an outage, one after the other."""
    mailer, start = site.start_mailer(), site.history.mark()

    def mails(kind: str, mark: int = start) -> list[Operation]:
        return [it for it in site.history.since(mark) if it.kind == kind]

    def wait_for_mails() -> None:
        mark = site.history.mark()
        until("good mails", lambda: sum(map(is_complete, mails("mail", mark))) >= 10)

    def queue() -> dict[str, Any]:
        return site.nodes[0].find("queues", "mail")

    wait_for_mails()
    mailer.tell("broken")
    until("failures of the broken worker", lambda: sum(it.refusals for it in mails("mail")) >= 6)
    wait_for_mails()
    mailer.tell("batch")
    until("the failure of the batch", lambda: sum(it.refusals for it in mails("failing-mail")) > 30)
    wait_for_mails()
    mailer.tell("outage")
    until("the outage", lambda: len(mails("failing-mail")) > 45 and "outage_for_seconds" in queue())
    mailer.tell("repair")
    wait_for_mails()
    mailer.tell("close")
    until("all mails", lambda: all(map(is_complete, mails("failing-mail") + mails("mail"))))
    until("the last reports", lambda: not any(queue().get(it) for it in ("ready", "given")))
    assert not queue().get("dead"), f"mails have died: {queue()}"
    mailer.popen.kill()
    return f"{len(mails('mail'))} mails flowed, and {len(mails('failing-mail'))} after the repair"


def new_host(site: Site) -> str:
    """docs/operations.md, "Add a host"."""
    node = site.new_node(site.nodes[0].settings)
    node.start()
    site.use_nodes([*site.nodes, node])
    wait_for_mesh(site.nodes)
    site.deploy(retiring=site.nodes[0])
    site.wait_for_subscribers(node)
    return f"{node.name} has joined, and has {len(node.list('connections'))} connections"


def retired_host(site: Site) -> str:
    """docs/operations.md, "Remove a host"."""
    node = site.nodes[0]
    jobs = until(f"a long job at {node.name}", lambda: _jobs_at(site, node))
    site.use_nodes(site.nodes[1:])
    site.stop_node(node)
    site.reload({"seed": [it.gossip for it in site.nodes]})
    wait_for_mesh(site.nodes)
    return f"{node.name} has left during {jobs} long jobs"


def _restart(site: Site, node: Node) -> None:
    site.stop_node(node)
    node.start()
    wait_for_mesh(site.nodes)
    site.wait_for_subscribers(node)
    site.wait_for_traffic(SHOPS)


def _jobs_at(site: Site, node: Node) -> int:
    lists = (node.http(f"/api/v1/running-tasks?queue=job.{it.name}") for it in SHOPS)
    return sum(task["node"] == node.name for it in lists for task in json.loads(it)["tasks"])


STEPS: list[Callable[[Site], str]] = [
    rolling_restart,
    deployment,
    reload,
    new_key,
    backup,
    full_queue,
    failing_jobs,
    new_host,
    retired_host,
]
