"""Firewalls and bad lines between the nodes."""

import lab
import zmq

from .machines import GOSSIP_PORT, LINK_PORT
from .scene import Play, scene
from .work import push_later, queue_of


@scene("member_unreachable", seconds=15)
def a_link_port_is_closed(play: Play) -> None:
    a, _, c = play.mesh(3, remote=True)
    with play.watch("member_unreachable", a) as finding:
        c.drop(f"tcp dport {LINK_PORT}")
        finding.appears(c)
        c.open_firewall()


@scene("link_down", seconds=15)
def a_route_would_need_two_relays(play: Play) -> None:
    a, b, c, d = play.mesh(4, remote=True)
    with play.watch("link_down", a, beside=["link_relayed"]) as finding:
        c.drop(f"ip saddr {a.host} tcp dport {LINK_PORT}")
        d.drop(f"ip saddr {{ {a.host}, {b.host} }} tcp dport {LINK_PORT}")
        finding.appears(a, says=d.name)
        for node in [c, d]:
            node.open_firewall()


@scene("link_relayed", seconds=20)
def one_node_cannot_reach_another(play: Play) -> None:
    a, b, _ = play.mesh(3, remote=True)
    with play.watch("link_relayed", a) as finding:
        b.drop(f"ip saddr {a.host} tcp dport {LINK_PORT}")
        finding.appears(a, says=b.name)
        b.open_firewall()


@scene("link_lossy", seconds=55)
def a_host_loses_packets(play: Play) -> None:
    a, _, c = play.mesh(3, remote=True)
    with play.watch("link_lossy", a) as finding:
        # Never two in a row, which would soon count as a broken link.
        for it in play.scraped[:2]:
            c.drop(f"ip saddr {it.host} tcp dport {LINK_PORT} tcp flags psh numgen inc mod 3 0")
        finding.appears(c, after=30)
        c.open_firewall()


@scene("member_suspect", "views_differ", seconds=20)
def a_node_is_cut_off_except_for_http(play: Play) -> None:
    """It hears nobody, so it only suspects the others, long after they have given it up."""
    a, b, c = play.mesh(3, remote=True)
    with (
        play.watch("member_suspect", c, ["views_differ", "link_down", "member_dead"]) as suspect,
        play.watch("views_differ", c, ["link_down", "member_dead"]) as views,
    ):
        for direction in ["sport", "dport"]:
            c.drop(f"tcp {direction} {{ {GOSSIP_PORT}, {LINK_PORT} }}")
        suspect.appears([a, b])
        views.appears(None, says=f"{a.name} {b.name}")
        c.open_firewall()
        # `check` asks no dead members, so it can agree with them before the scrapes do.
        lab.wait_for_mesh([a, b, c])
        lab.until(
            "one view", lambda: len({it.metric("zmesh_view_hash", "") for it in [a, b, c]}) == 1
        )


@scene("link_backlog", seconds=10)
def messages_wait_for_a_slow_line(play: Play) -> None:
    a, b = play.mesh(2, remote=True, connection_budget="64MiB", link_compression="off")
    play.peer(b, zmq.SUB).subscribe("scans")
    publisher = play.peer(a)
    with play.watch("link_backlog", a, beside=["link_lossy"]) as finding:
        b.slow_line()
        for number in range(16):
            publisher.send("$zmesh.publish", str(number), "scans", "x" * 1_000_000)
        finding.appears(b)
        b.fast_line()


@scene("deliveries_wait", seconds=25)
def a_node_returns_behind_a_slow_line(play: Play) -> None:
    a, b = play.mesh(2, remote=True, link_compression="off", max_message="16MiB")
    for node in [a, b]:
        push_later(play, a, queue_of(node), 1)
    with play.watch("deliveries_wait", a, beside=["link_lossy", "link_backlog"]) as finding:
        b.slow_line()
        # The answer to the node's barrier waits behind the replica of this task.
        play.peer(a).send("$zmesh.push-later", "large", queue_of(a), "3600000", "x" * 12_000_000)
        b.pause()
        lab.until("a suspicion", lambda: a.metric("zmesh_finding", "member_suspect"))
        b.resume()
        finding.appears(a, says=f"{b.name} delivers no tasks")
        b.fast_line()


@scene("data_moving", seconds=10)
def a_replica_is_copied_over_a_slow_line(play: Play) -> None:
    a = play.single(remote=True, link_compression="off")
    push_later(play, a, "scans", 400, 50_000)
    b = play.node("b", remote=True, seed=[a.gossip], weight=0, link_compression="off")
    with play.watch("data_moving", a, beside=["link_lossy"]) as finding:
        b.slow_line()
        b.start()
        finding.appears(a, says="MiB) left to copy")
        assert a.metric("zmesh_move_left_bytes", "") > 0
        b.fast_line()


@scene("move_stuck", "queue_without_replica", seconds=80)
def a_disk_fails_while_it_gets_its_copies(play: Play) -> None:
    a = play.single(remote=True, disk=True, link_compression="off")
    for number in range(20):
        push_later(play, a, f"scans{number}", 10, 50_000)
    b = play.node("b", remote=True, disk=True, seed=[a.gossip], link_compression="off")
    causes = ["link_lossy", "disk_failing", "member_disk_failing"]
    with (
        play.watch("move_stuck", a, [*causes, "queue_without_replica"]) as move,
        play.watch("queue_without_replica", a, [*causes, "move_stuck"]) as queues,
    ):
        b.slow_line()
        b.start()
        lab.until("its data file", (b.disk / "reserve").exists)
        b.syncs("fail")
        b.fast_line()
        move.appears(None, says="without progress", after=70)
        queues.appears(None)
        b.syncs("work")
