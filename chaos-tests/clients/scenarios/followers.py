"""Scenarios in which a follower gets each message after its cursor, or a gap."""

from .moving import drain
from .stage import HISTORY, Stage, numbers, scenario


def publish(stage: Stage, topic: str, bodies: list[str]) -> None:
    peer = stage.peer()
    for body in bodies:
        peer.publish(topic, body)


@scenario(nodes=3, since="0.2.2")
def a_follower_misses_nothing_through_a_drain_and_a_kill(stage: Stage) -> None:
    topic, bodies = stage.name("history"), numbers(15)
    follower = stage.client().start("follow", topic, after="now")
    follower.expect("ready")
    publish(stage, topic, bodies[:5])
    stage.together(lambda: drain(stage.nodes[0]))
    publish(stage, topic, bodies[5:10])
    follower.expect("entry", 10)
    stage.together(stage.nodes[1].process.kill)
    publish(stage, topic, bodies[10:])
    assert follower.followed(15) == bodies


@scenario(since="0.2.2")
def a_follower_begins_at_the_oldest_message_a_cursor_or_now(stage: Stage) -> None:
    topic, client, bodies = stage.name("history"), stage.client(), numbers(7)
    # These need several pages.
    publish(stage, topic, [it.ljust(100_000) for it in bodies[:6]])
    oldest, new = client.start("follow", topic), client.start("follow", topic, after="now")
    resumed = client.start("follow", topic, after=oldest.expect("entry", 3)[2].split()[0])
    [start] = new.expect("ready")
    publish(stage, topic, bodies[6:])
    assert oldest.followed(7) == bodies
    assert resumed.followed(4) == bodies[3:]
    assert new.followed(1) == client.start("follow", topic, after=start).followed(1) == bodies[6:]


@scenario(since="0.2.2")
def a_follower_that_returns_too_late_gets_a_gap(stage: Stage) -> None:
    topic, client, bodies = stage.name("history"), stage.client(), numbers(HISTORY + 2)
    publish(stage, topic, bodies[:1])
    cursor = client.start("follow", topic).expect("entry")[0].split()[0]
    publish(stage, topic, bodies[1:])
    late = client.start("follow", topic, after=cursor)
    assert late.followed(HISTORY) == ["gap", *bodies[2:]]
    assert client.start("follow", topic, after=late.texts("gap")[0]).followed(HISTORY) == bodies[2:]


@scenario(since="0.2.2")
def a_follower_of_a_last_value_sees_its_deletion(stage: Stage) -> None:
    topic, bodies = stage.name("kept"), ["1", "2", "", "3"]
    follower = stage.client().start("follow", topic)
    follower.expect("ready")
    for count, body in enumerate(bodies, 1):
        publish(stage, topic, [body])
        assert follower.followed(count) == bodies[:count]


@scenario(since="0.2.2")
def a_follower_fails_with_a_bad_cursor_or_without_keep(stage: Stage) -> None:
    topic, client = stage.name("history"), stage.client()
    [cursor] = client.start("follow", topic, after="now").expect("ready")
    for name, after, word in [
        (topic, cursor[:-2], "cursor"),
        (f"{topic}other", cursor, "cursor"),
        (stage.name(), "now", "keep"),
    ]:
        code, text = client.start("follow", name, after=after).error()
        assert code == ("exit" if stage.kind == "commands" else "bad_request") and word in text


@scenario(since="0.2.2", lacks={"commands": "`sub` follows one topic"})
def the_followers_of_a_client_share_a_connection(stage: Stage) -> None:
    client, peer = stage.client(proxy := stage.proxy()), stage.peer()
    topics = [stage.name("history", it) for it in numbers(40)]
    followers = [client.start("follow", it) for it in topics]
    for topic in topics:
        peer.publish(topic, topic)
    assert [it.followed(1) for it in followers] == [[it] for it in topics]
    # A client may also have connected for other operations, or again on a busy machine.
    assert proxy.sent.count(b"Socket-Type") < 5
