"""Scenarios in which a client's only node is away, or can do little."""

from lab import Node, until

from .clients import Client
from .moving import drain
from .stage import LIBRARIES, Stage, numbers, scenario


def wait_for_state(client: Client, state: str) -> str:
    """Returns the reason."""

    def find() -> str | None:
        status = client.do("status")
        return status if status.split()[0] == state else None

    return until(f"the state {state}", find).removeprefix(state).strip()


@scenario(**LIBRARIES)
def the_test_fixture_restarts_nodes_with_the_settings_of_init(stage: Stage) -> None:
    client = stage.client(TEST_ZMESH=str(stage.lab.zmesh))
    assert client.do("fixture", "jobs", body="task") == "task"


@scenario(nodes=2, **LIBRARIES)
def a_restart_changes_the_status_and_logs_one_line(stage: Stage) -> None:
    own, name = stage.nodes[0], stage.name()
    client = stage.client(own)
    events, worker = client.start("events"), client.start("work", name)
    client.start("serve", name)
    client.start("subscribe", name).expect("ready")
    client.do("push", name, body="before")
    worker.expect("end")
    wait_for_state(client, "ready")
    logged = len(client.log())
    stage.together(lambda: drain(own))
    assert own.address in wait_for_state(client, "disconnected")
    stage.together(own.start)
    client.do("push", name, body="after")
    worker.expect("end", 2)
    events.expect("gap")
    wait_for_state(client, "ready")
    until("the last event", lambda: events.texts("status")[-1] == "ready")
    states = events.texts("status")
    assert states.index("leaving") < len(states) - 1 - states[::-1].index("disconnected"), states
    assert len(client.log()[logged:]) == 1, client.log()


@scenario(**LIBRARIES)
def a_client_of_a_lone_node_knows_why_its_push_fails(stage: Stage) -> None:
    alone = Node(stage.lab, f"lone-{stage.kind}", {"min-copies": 2})
    alone.start()
    until("the node", alone.is_ready)
    client = stage.client(alone)
    reason = wait_for_state(client, "unreachable")
    code, text = client.start("push", stage.name(), body="task", timeout=2).error()
    assert code == "timeout" and reason in text and "full" not in text, (code, text)
    assert any(reason in it for it in client.log()), client.log()
    alone.process.popen.kill()


@scenario(nodes=3, **LIBRARIES)
def only_an_interrupted_subscription_reports_a_gap(stage: Stage) -> None:
    own, prefixes = stage.nodes[0], [stage.name(suffix=it) for it in "ab"]
    clients = [stage.client(own), stage.client()]
    interrupted, unbroken = (it.start("events") for it in clients)
    subscriptions = [it.start("subscribe", ",".join(prefixes)) for it in clients]
    for it in subscriptions:
        it.expect("ready")
    stage.together(own.process.kill)
    stage.together(own.start)
    assert sorted(interrupted.expect("gap", 2)) == prefixes
    # Nothing is missed after the event.
    stage.peer().publish(prefixes[1], "after")
    assert [it.expect("message")[0] for it in subscriptions] == ["after"] * 2
    assert not unbroken.texts("gap")


@scenario(nodes=3, **LIBRARIES)
def a_subscription_reports_a_gap_after_its_only_node_has_hung(stage: Stage) -> None:
    own, prefixes = stage.nodes[0], [stage.name(suffix=it) for it in "ab"]
    client = stage.client(own)
    events, subscription = client.start("events"), client.start("subscribe", ",".join(prefixes))
    subscription.expect("ready")
    wait_for_state(client, "ready")
    # The system keeps the connections of a paused node open.
    stage.together(own.process.pause)
    wait_for_state(client, "disconnected")
    assert not events.texts("gap")
    stage.together(own.process.resume)
    assert sorted(events.expect("gap", 2)[:2]) == prefixes
    stage.peer().publish(prefixes[1], "after")
    assert subscription.expect("message") == ["after"]


@scenario(nodes=2, **LIBRARIES)
def a_buffer_keeps_unacked_messages_while_the_node_is_away(stage: Stage) -> None:
    own, topic = stage.nodes[0], stage.name()
    client, subscriber = stage.client(own, PUBLISH_BUFFER="100000"), stage.subscriber(topic)
    client.do("unacked", topic, count=1)
    assert subscriber.bodies(1) == numbers(1)
    stage.together(lambda: drain(own))
    wait_for_state(client, "disconnected")
    client.do("unacked", topic, count=50, size=1000, unflushed=True)
    code, text = client.start("unacked", topic, count=1, size=60_000, unflushed=True).error()
    assert code == "busy" and "buffer" in text, (code, text)
    stage.together(own.start)
    client.do("flush")
    assert subscriber.bodies(50) == numbers(50)
