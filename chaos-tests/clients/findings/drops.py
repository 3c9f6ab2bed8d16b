"""Drops that have ended, but are still reported. A restart of the node ends that finding."""

import json

import lab
import zmq

from .backlogs import start_anew
from .clients import KEY, stuck_subscriber
from .edges import hub_and_edge
from .machines import Node
from .scene import Play, scene
from .storage import KEEP


def drops(play: Play, node: Node) -> dict[str, str]:
    """The text for each subject. The mesh must count as healthy."""
    findings = json.loads(play.run(node, "check", "--json"))["findings"]
    return {it["subject"]: it["text"] for it in findings if it["name"] == "data_dropped"}


@scene("data_dropped", seconds=15)
def values_are_refused(play: Play) -> None:
    a = play.single(topic=[{**KEEP[0], "when-full": "refuse"}], kept_size="1MiB")
    publisher, beside = play.peer(a), ["values_nearly_full", "values_over_limit"]
    with play.watch("data_dropped", a, beside) as finding:
        for number in range(15):
            publisher.send("$zmesh.publish", str(number), f"state.{number}", "x" * 100_000)
            publisher.receive()
        finding.appears("values_refused")
        start_anew(a)


@scene("data_dropped", "uplink_denied", seconds=15)
def an_edge_acks_a_forbidden_topic(play: Play) -> None:
    _, edge = hub_and_edge(play, key=KEY, client=[{"name": "*", "publish": ["SALE."]}])
    till, local = play.peer(edge), play.peer(edge, zmq.SUB)
    local.subscribe("DISPLAY.")
    with (
        play.watch("data_dropped", edge, ["uplink_denied"]) as lasting,
        play.watch("uplink_denied", edge) as current,
    ):
        for topic in ["DISPLAY.total", "REFUND.tea"]:
            till.publish(topic, "1")
        current.appears(None, says="REFUND.tea")
        lasting.appears("edge_forbidden", says="1 message that")
        start_anew(edge)


@scene()
def a_drop_is_still_reported_when_its_publisher_has_gone(play: Play) -> None:
    a = play.single()
    publisher = play.peer(a, zmq.PUB)
    with play.repeating(lambda: publisher.send("$zmesh.news", "lost")):
        lab.until("a drop", lambda: a.metric("zmesh_messages_dropped_total", "reserved"))
    publisher.socket.close()
    lab.until("its end", lambda: not a.metric("zmesh_connections{", '"PUB"'))
    assert list(lab.until("the finding", lambda: drops(play, a))) == ["reserved"]


@scene()
def a_publisher_mistypes_its_topic(play: Play) -> None:
    a = play.single(topic=KEEP)
    member, publisher = play.peer(a), play.peer(a)
    member.send("$zmesh.subscribe", "ORDER.", "billing", "10")
    assert member.receive()[0] == "$zmesh.subscribed"
    for topic in ["ORDR.new", "ORDER.new", "state.door"]:
        publisher.publish(topic, "1")
    text = lab.until("the finding", lambda: drops(play, a).get("no_receiver"))
    assert "1 message without a receiver, such as on ORDR.new" in text, text


@scene()
def a_slow_subscriber_is_disconnected(play: Play) -> None:
    a = play.single(queue_size="64KiB", queue_policy="disconnect")
    subscriber, publisher = stuck_subscriber(play, a), play.peer(a)

    def is_disconnected() -> float:
        for _ in range(50):
            publisher.publish("news", "x" * 30_000)
        return a.metric("zmesh_slow_consumers_total", "disconnect")

    lab.until("the disconnection", is_disconnected)
    subscriber.close()
    lab.until("the finding", lambda: "slow_subscriber" in drops(play, a))


@scene()
def a_feed_is_trimmed_and_that_is_reported(play: Play) -> None:
    a = play.single(topic=[*KEEP, {"prefix": "log.", "keep": 100, "feed": True}], kept_size="1MiB")
    publisher = play.peer(a)
    publisher.publish("state.0", "on")
    for _ in range(15):
        publisher.publish("log.job", "x" * 100_000)

    text = lab.until("the finding", lambda: drops(play, a).get("feed_trimmed"))
    assert "5 messages" in text and "log.job" in text
    assert set(drops(play, a)) == {"feed_trimmed"}
    assert a.metric("zmesh_kept_trimmed_total", "") == 5


@scene()
def an_eviction_and_the_gap_of_a_follower_are_reported(play: Play) -> None:
    a = play.single(topic=KEEP, kept_size="1MiB")
    publisher, follower = play.peer(a), play.peer(a)
    follower.send("$zmesh.read", "1", "state.0", "now")
    cursor = follower.receive()[3]
    assert not drops(play, a)

    for number in range(15):
        publisher.publish(f"state.{number}", "x" * 100_000)
    follower.send("$zmesh.read", "2", "state.0", cursor)
    assert follower.receive()[2] == "gap"
    assert "1 gap" in lab.until("the gap", lambda: drops(play, a).get("follower_gap"))
    assert set(drops(play, a)) == {"values_evicted", "follower_gap"}
    assert a.metric("zmesh_follower_gaps_total", "") == 1
