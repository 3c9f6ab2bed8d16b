"""Scenarios of last values and subscriptions."""

from lab import until

from .stage import Stage, numbers, scenario


@scenario(since="0.2.1", lacks={"commands": "`get` takes a prefix"})
def one_value_is_read_without_its_longer_topics(stage: Stage) -> None:
    topic, client, peer = stage.name("kept"), stage.client(), stage.peer()
    peer.publish(f"{topic}longer", "other")
    assert client.do("value", topic) == "none"
    peer.publish(topic, "own")
    assert client.do("value", topic) == "own"
    assert client.start("value", stage.name()).error()[0] == "bad_request"


@scenario(since="0.2.1")
def a_value_is_deleted(stage: Stage) -> None:
    prefix, client, peer = stage.name("kept"), stage.client(), stage.peer()
    for it in ["a", "ab", "b"]:
        peer.publish(prefix + it, it)
    client.do("delete", f"{prefix}a")
    # The command takes a prefix.
    left = ["b"] if stage.kind == "commands" else ["ab", "b"]
    assert client.do("get", prefix).split() == [f"{prefix}{it}={it}" for it in left]


@scenario(since="0.2.1", lacks={"commands": "`sub` prints messages, and `sub --last` ends there"})
def a_watch_marks_the_end_of_the_first_values(stage: Stage) -> None:
    prefix, client, peer = stage.name("kept"), stage.client(), stage.peer()
    empty = client.start("watch", prefix)
    empty.expect("current")
    assert empty.events == [("current", "")]
    for it in "ab":
        peer.publish(prefix + it, "1")
    watch = client.start("watch", prefix)
    watch.expect("current")
    peer.publish(f"{prefix}a", "2")
    watch.expect("value", 3)
    peer.publish(f"{prefix}b", "")
    watch.expect("deleted")
    assert sorted(watch.events[:2]) == [("value", f"{prefix}{it}=1") for it in "ab"], watch.events
    later = [("current", ""), ("value", f"{prefix}a=2"), ("deleted", f"{prefix}b")]
    assert watch.events[2:] == later, watch.events


@scenario(since="0.2.1", lacks={"commands": "`sub` ends at a signal, or after `--count`"})
def a_drained_subscription_ends_after_what_was_delivered(stage: Stage) -> None:
    topic, peer = stage.name(), stage.peer()
    subscription = stage.client().start("subscribe", topic, drain=True)
    subscription.expect("ready")
    for body in numbers(100):
        peer.publish(topic, body)
    stage.open_gate()
    subscription.result()
    assert subscription.texts("message") == numbers(100)


@scenario(since="0.2.1")
def a_slow_subscriber_learns_how_many_messages_it_has_missed(stage: Stage) -> None:
    topic, proxy, peer = stage.name("slow"), stage.proxy(), stage.peer()
    subscription = stage.client(proxy).start("subscribe", topic)
    subscription.expect("ready")
    proxy.flows.clear()
    for body in numbers(80):
        peer.publish(topic, body.ljust(100_000))
        # On a busy machine, a silence as long as this loop would make the client reconnect.
        proxy.allowed += 12_500
    proxy.flows.set()
    until("the last message", lambda: "79" in subscription.texts("message"))
    missed = 80 - len(subscription.texts("message"))
    assert missed, "the queue has not overflowed"
    until(f"a count of {missed}", lambda: str(missed) in subscription.texts("dropped"))
