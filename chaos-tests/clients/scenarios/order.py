"""Scenarios of the order of messages."""

from .stage import LIBRARIES, Stage, numbers, scenario


@scenario(**LIBRARIES)
def a_sticky_consumer_runs_one_message_of_a_topic_at_a_time(stage: Stage) -> None:
    prefix, peer = stage.name(), stage.peer()
    member = stage.client().start("work", prefix, group=prefix, sticky=True, concurrency=4)
    member.expect("joined")
    # They exceed the concurrency, and must not hold the other topic up.
    for body in ["hold", *numbers(8)]:
        peer.publish(f"{prefix}busy", body)
    peer.publish(f"{prefix}other", "other")
    member.expect("end")
    assert member.texts("begin") == ["hold", "other"]
    stage.open_gate()
    assert member.expect("end", 10) == ["other", "hold", *numbers(8)]


@scenario(**LIBRARIES)
def later_messages_of_a_sticky_topic_wait_for_a_failed_one(stage: Stage) -> None:
    prefix, peer = stage.name(), stage.peer()
    member = stage.client().start("work", prefix, group=prefix, sticky=True, concurrency=4)
    member.expect("joined")
    bodies = ["hold", "flaky", *numbers(3)]
    for body in bodies:
        peer.publish(prefix, body)
    stage.open_gate()
    assert member.expect("end", 5) == bodies
    assert member.texts("begin").count("flaky") == 2


@scenario(**LIBRARIES)
def a_subscription_keeps_the_order_across_its_prefixes(stage: Stage) -> None:
    first, second, other = (stage.name(suffix=it) for it in "abc")
    # The third prefix overlaps with the first.
    subscription = stage.client().start("subscribe", f"{first},{second},{first}1")
    subscription.expect("ready")
    peer = stage.peer()
    for number in numbers(300):
        for topic in [other, [first, second][int(number) % 2] + number]:
            peer.send("$zmesh.publish", topic + number, topic, number)
    assert subscription.expect("message", 300) == numbers(300)
