"""Scenarios in which a watcher must end with what a get returns."""

from lab import until, wait_for_mesh

from .moving import drain
from .stage import Stage, numbers, scenario

WATCH = {"lacks": {"commands": "`sub` keeps no state"}}


@scenario(nodes=2, since="0.2.2", **WATCH)
def a_watch_learns_what_has_changed_during_a_restart(stage: Stage) -> None:
    prefix, own, peer = stage.name("kept"), stage.nodes[0], stage.peer()
    for it in "abc":
        peer.publish(prefix + it, "1")
    watch = stage.client(own).start("watch", prefix)
    watch.expect("current")
    stage.together(lambda: drain(own))
    peer.publish(f"{prefix}a", "2")
    peer.publish(f"{prefix}b", "")
    stage.together(own.start)
    watch.expect("deleted")
    assert watch.values() == {f"{prefix}a": "2", f"{prefix}c": "1"}, watch.events
    assert len(watch.texts("current")) == watch.texts("value").count(f"{prefix}c=1") == 1


@scenario(nodes=2, has_disks=True, since="0.2.2", **WATCH)
def a_watch_concludes_nothing_while_values_are_missing(stage: Stage) -> None:
    prefix, (own, other), peer = stage.name("kept"), stage.nodes, stage.peer()
    peer.publish(f"{prefix}gone", "1")
    running = stage.client().start("watch", prefix)
    running.expect("current")
    stage.together(lambda: drain(own))
    values = {prefix + it: "1" for it in numbers(5)}
    for topic, value in [*values.items(), (f"{prefix}gone", "")]:
        peer.publish(topic, value)
    until("the values", lambda: running.values() == values)
    stage.together(lambda: drain(other))
    stage.together(own.start)
    until("the node", own.is_ready)
    client = stage.client(own)
    new = client.start("watch", prefix)
    for value in "12":
        client.do("publish", f"{prefix}late", body=value)
        for it in [running, new]:
            it.expect_value(f"{prefix}late", value)
    assert not new.texts("current"), new.events
    stage.together(other.start)
    wait_for_mesh(stage.nodes)
    new.expect("current")
    values[f"{prefix}late"] = "2"
    assert new.values() == values, new.events
    until("the current values", lambda: running.values() == values)
    assert set(running.texts("deleted")) == {f"{prefix}gone"}, running.events


@scenario(since="0.2.1", **WATCH)
def a_watch_without_a_rule_still_gets_its_mark_and_changes(stage: Stage) -> None:
    watch = stage.client().start("watch", topic := stage.name())
    watch.expect("current")
    stage.peer().publish(topic, "1")
    watch.expect_value(topic, "1")
