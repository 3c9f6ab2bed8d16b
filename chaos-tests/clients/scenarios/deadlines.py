"""Scenarios in which a caller gives up, or a handler hangs."""

from lab import until

from .clients import Client, Operation
from .stage import LIBRARIES, Stage, scenario


def occupy(stage: Stage, service: str) -> tuple[Operation, Operation]:
    """Returns a service's only worker, and the call that keeps it busy until the gate opens."""
    worker = stage.client(stage.nodes[1]).start("serve", service)
    stage.wait_for_worker("services", service)
    held = stage.client().start("call", service, body="hold")
    worker.expect("begin")
    return worker, held


def pass_node(client: Client, stage: Stage) -> None:
    """Returns when the node has read the client's earlier calls."""
    assert client.start("call", stage.name(suffix="none"), body="x").error()[0] == "no_worker"


@scenario(**LIBRARIES)
def no_worker_begins_a_request_after_its_timeout(stage: Stage) -> None:
    service, other, client = stage.name(), stage.name(suffix="other"), stage.client()
    worker, held = occupy(stage, service)
    occupy(stage, other)
    # So many timeouts of the service would open its circuit breaker.
    for _ in range(25):
        assert client.start("call", service, body="late", timeout=0.1).error()[0] == "timeout"
    # The node times them from their arrival. It reads this call later, and ends it itself.
    assert client.start("call", other, body="x", deadline=0.5).error()[0] == "timeout"
    stage.open_gate()
    assert held.result() == "hold"
    assert client.do("call", service, body="last") == "last"
    assert worker.expect("end", 2) == ["hold", "last"]


@scenario(**LIBRARIES)
def no_worker_begins_a_request_that_its_caller_has_cancelled(stage: Stage) -> None:
    service, client = stage.name(), stage.client()
    worker, _ = occupy(stage, service)
    call = client.start("call", service, body="cancelled")
    until("the request", lambda: stage.nodes[-1].find("services", service).get("waiting"))
    client.do("cancel", number=call.number)
    pass_node(client, stage)
    stage.open_gate()
    assert client.do("call", service, body="last") == "last"
    assert worker.expect("end", 2) == ["hold", "last"]


@scenario(**LIBRARIES)
def a_handler_reads_the_earlier_of_timeout_and_deadline(stage: Stage) -> None:
    service, client = stage.name(), stage.client()
    worker = stage.client(stage.nodes[1]).start("serve", service)
    stage.wait_for_worker("services", service)
    for timeout in [25, 100]:
        client.do("call", service, body="x", timeout=timeout)
    timed, patient = map(float, worker.expect("deadline", 2))
    assert 0 < timed <= 25.1 < patient <= 60, (timed, patient)


@scenario(**LIBRARIES)
def a_handler_that_overruns_is_logged_and_finishes(stage: Stage) -> None:
    service, server = stage.name(), stage.client()
    worker = server.start("serve", service)
    stage.wait_for_worker("services", service)
    assert stage.client().start("call", service, body="hold", timeout=2).error()[0] == "timeout"
    until("the warning", lambda: any("deadline" in it and service in it for it in server.log()))
    stage.open_gate()
    assert worker.expect("end") == ["hold"]


@scenario(**LIBRARIES)
def an_option_cancels_a_handler_at_its_deadline(stage: Stage) -> None:
    service, client = stage.name(), stage.client()
    worker = stage.client().start("serve", service, cancels=True)
    stage.wait_for_worker("services", service)
    assert client.start("call", service, body="hold", timeout=2).error()[0] == "timeout"
    worker.expect("cancelled")
    assert client.do("call", service, body="next") == "next"
