"""Members that cannot join, hang, die or stop."""

import signal

import lab
import zmq

from .machines import LINK_PORT, Node
from .scene import Play, scene


def lose_seed(play: Play, node: Node, **settings: str) -> Node:
    """Restarts the node with a seed that does not run, and returns that."""
    seed = play.node("seed", seed=[node.gossip])
    node.restart(seed=[seed.gossip], **settings)
    return seed


@scene("node_not_ready")
def the_asked_node_waits_for_its_seed(play: Play) -> None:
    a = play.single()
    with play.watch("node_not_ready", a, beside=["node_alone"]) as finding:
        seed = lose_seed(play, a, join_timeout="5m")
        finding.appears(a, says="joining")
        seed.start()


@scene("node_joining", seconds=10)
def a_member_waits_for_another_to_answer(play: Play) -> None:
    a = play.single(remote=True)
    b = play.node("b", remote=True, seed=[a.gossip])
    with play.watch("node_joining", a, beside=["link_down", "member_unreachable"]) as finding:
        a.drop(f"tcp dport {LINK_PORT}")
        b.start()
        play.scraped.append(b)
        finding.appears(b)
        a.open_firewall()


@scene("node_alone", seconds=10)
def a_node_starts_without_its_seed(play: Play) -> None:
    a = play.single()
    with play.watch("node_alone", a) as finding:
        seed = lose_seed(play, a)
        finding.appears(a, says=seed.gossip)
        seed.start()


@scene("seeds_gone", seconds=10)
def the_only_seed_is_retired(play: Play) -> None:
    a, b, c = play.mesh(3)
    with play.watch("seeds_gone", a) as finding:
        a.reload(seed=[c.gossip])
        c.drain()
        play.scraped.remove(c)
        finding.appears(a)
        a.reload(seed=[b.gossip])


@scene("node_silent")
def the_asked_node_is_down(play: Play) -> None:
    a = play.single()
    with play.watch("node_silent", a) as finding:
        a.kill()
        finding.appears(a.address)
        a.start()


@scene("member_flapping", seconds=30)
def a_node_crashes_again_and_again(play: Play) -> None:
    a, _, c = nodes = play.mesh(3)
    with play.watch("member_flapping", a) as finding:
        for _crash in range(3):
            c.kill()
            c.start()
            lab.wait_for_mesh(nodes)
        finding.appears(c)


@scene("members_too_few", seconds=10)
def one_host_does_not_return_after_a_power_failure(play: Play) -> None:
    a, b, c = nodes = play.mesh(3)
    with play.watch("members_too_few", a, flags=["--members=3"]) as finding:
        for node in nodes:
            node.kill()
        play.scraped.remove(c)
        a.start()
        b.start()
        lab.wait_for_mesh([a, b])
        finding.appears(None, says="2 members")
        c.start()
        play.scraped.append(c)


@scene("members_too_many")
def a_stranger_joins(play: Play) -> None:
    a = play.single()
    b = play.node("b", seed=[a.gossip])
    with play.watch("members_too_many", a, flags=["--members=1"]) as finding:
        b.start()
        finding.appears(None, says="2 members")
        b.drain()


@scene("drain_slow", seconds=35)
def a_job_delays_a_drain(play: Play) -> None:
    a, b = play.mesh(2, drain_timeout="1m", work_queue=[{"name": "jobs", "time": "1h"}])
    worker = play.peer(b)
    worker.send("$zmesh.work", "jobs", "1")
    play.peer(a).push("jobs", "long")
    id, _body = worker.receive()
    with play.watch("drain_slow", a, beside=["seeds_gone", "single_copy"]) as finding:
        b.process.popen.terminate()
        finding.appears(b, after=30)
        worker.send("$zmesh.done", id)
        b.process.wait()
        play.scraped.remove(b)


@scene(seconds=20)
def a_job_with_progress_reports_is_no_stuck_drain(play: Play) -> None:
    a, b = play.mesh(2, drain_timeout="20s")
    play.peer(a).push("jobs", "long")
    play.start(b, "pull", "jobs", "--command=sleep 100")
    lab.until("the job", lambda: a.find("queues", "jobs")["given"])
    b.process.popen.terminate()
    lab.until("half the time", lambda: b.metric("zmesh_drain_seconds", "") > 10)
    assert not b.metric("zmesh_finding", "drain_slow")


@scene("messages_lost", seconds=15)
def a_node_crashes_with_messages_in_flight(play: Play) -> None:
    a, b = play.mesh(2)
    play.peer(b, zmq.SUB).subscribe("news")
    with play.watch("messages_lost", a) as finding:
        # The loss must fall between the snapshots. A later check ends after the first of them.
        check = finding.start_check("--interval=10s")
        finding.start_check().wait()
        check.popen.send_signal(signal.SIGSTOP)
        b.pause()
        play.peer(a).send("$zmesh.publish", "1", "news", "lost")
        lab.until("the message", lambda: a.metric("zmesh_unacked_messages", ""))
        b.kill()
        b.start()
        lab.wait_for_mesh([a, b])
        lab.until("the loss", lambda: a.metric("zmesh_messages_dropped_total", "unreachable"))
        check.popen.send_signal(signal.SIGCONT)
        finding.is_in(check, "unreachable")
