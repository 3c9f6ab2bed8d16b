"""Programs that are refused, denied or too slow."""

import signal

import lab
import zmq

from . import series
from .machines import ROUTER, Node
from .scene import Play, scene
from .stage import eventually

KEY = ["mesh.key_secret"]


@scene("max_connections")
def too_many_programs_connect(play: Play) -> None:
    a = play.single(max_connections=3)
    with play.watch("max_connections", a) as finding:
        programs = [play.peer(a) for _ in range(3)]
        finding.appears(a)
        for it in programs:
            it.socket.close()


@scene("wrong_server_key", seconds=35)
def a_program_has_the_key_of_another_mesh(play: Play) -> None:
    a = play.single(key=KEY, remote=True)
    public, secret = zmq.curve_keypair()
    keys = {"publickey": public, "secretkey": secret, "serverkey": zmq.curve_keypair()[0]}
    program = play.socket(zmq.SUB, **{f"curve_{name}": it for name, it in keys.items()})
    with play.watch("wrong_server_key", a) as finding:
        program.connect(f"tcp://{a.address}")
        finding.appears(None, says=ROUTER)
        program.close()


@scene("clients_denied", seconds=35)
def a_program_lacks_a_right(play: Play) -> None:
    a = play.single(key=KEY, plain_clients="allow", client=[{"name": "*", "push": ["orders"]}])
    with play.watch("clients_denied", a) as finding:
        program = play.peer(a)
        program.send("$zmesh.push", "1", "payroll", "raise")
        finding.appears("push")


@scene()
def only_a_subscription_that_gets_nothing_counts_as_denied(play: Play) -> None:
    rule = {"name": "*", "subscribe": ["STOCK."]}
    a = play.single(key=KEY, plain_clients="allow", client=[rule])
    program = play.peer(a, zmq.SUB)
    program.socket.subscribe("$zmesh.denied")
    program.socket.subscribe("$zmesh.dropped")
    for prefix, findings in [("", 0), ("ORDER.", 1)]:
        program.socket.subscribe(prefix)
        assert program.receive()[:2] == ["$zmesh.denied", prefix]
        assert a.metric("zmesh_finding", '"clients_denied"') == findings, prefix
    assert "such as ORDER." in play.run(a, "check", "--json")


@scene("subscriber_duplicate", seconds=35)
def two_subscribers_have_one_name(play: Play) -> None:
    a, programs = play.single(), [play.socket(zmq.SUB) for _ in range(2)]
    with play.watch("subscriber_duplicate", a) as finding:
        for it in programs:
            it.subscribe("$zmesh.client.desk")
            it.connect(f"tcp://{a.address}")
        # libzmq subscribes again only when its socket is used.
        with play.repeating(lambda: [it.poll(0) for it in programs]):
            finding.appears(a, says="desk")
        programs[1].close()


def stuck_subscriber(play: Play, node: Node) -> zmq.Socket[bytes]:
    subscriber = play.socket(zmq.SUB, rcvhwm=1, rcvbuf=4096)
    subscriber.subscribe("news")
    subscriber.connect(f"tcp://{node.address}")
    lab.until("the subscription", lambda: node.metric("zmesh_subscriptions", ""))
    return subscriber


@scene("subscriber_slow")
def a_subscriber_stops_reading(play: Play) -> None:
    a = play.single(queue_size="64KiB")
    subscriber, publisher = stuck_subscriber(play, a), play.peer(a)
    with play.watch("subscriber_slow", a) as finding:

        def overflows() -> float:
            for _ in range(50):
                publisher.publish("news", "x" * 30_000)
            return a.metric("zmesh_messages_dropped_total", "queue_full")

        lab.until("a full buffer", overflows)
        finding.appears(a)
        subscriber.close()


@scene("subscriber_slow", seconds=120)
def subscribers_are_stuck_at_a_low_rate(play: Play) -> None:
    a = play.single()
    plain, publisher = stuck_subscriber(play, a), play.peer(a)
    paused, _healthy = (play.start(a, "sub", "news") for _ in range(2))
    play.peer(a, zmq.SUB).subscribe("news")
    with (
        play.repeating(lambda: publisher.publish("news", "x" * 500)),
        play.watch("subscriber_slow", a) as finding,
    ):
        lab.until("a message", lambda: paused.lines)
        paused.popen.send_signal(signal.SIGSTOP)
        assert "nothing read" in finding.appears(a, says="2 slow subscribers", after=90)["text"]
        paused.popen.send_signal(signal.SIGCONT)
        plain.close()


@scene("publishers_throttled")
def a_subscriber_blocks_a_publisher(play: Play) -> None:
    a = play.single(queue_size="64KiB", queue_policy="block")
    subscriber, publisher = stuck_subscriber(play, a), play.peer(a, zmq.XPUB)
    with play.watch("publishers_throttled", a, beside=["subscriber_slow"]) as finding:
        publisher.receive()
        for _ in range(400):
            publisher.send("news", "x" * 30_000)
        finding.appears(a)
        subscriber.close()


@scene("messages_dropped")
def a_publisher_sends_too_large_messages(play: Play) -> None:
    a = play.single(max_message="1KiB")
    publisher = play.socket(zmq.PUB)
    publisher.connect(f"tcp://{a.address}")
    with (
        play.watch("messages_dropped", a) as finding,
        play.repeating(lambda: publisher.send_multipart([b"news", bytes(2000)])),
    ):
        finding.appears("over_limit")


@scene("scrape_password", seconds=35)
def prometheus_has_an_old_password(play: Play) -> None:
    a = play.single(key=KEY)
    with play.watch("scrape_password", a) as finding:
        own = series.finding(series.scrape(a.address, "an-outdated-password"), "scrape_password")
        assert any(it.value for it in own), "the scrape itself must tell"
        finding.appears(a)


@scene()
def a_scrape_without_the_password_shows_no_names(play: Play) -> None:
    a = play.single(key=KEY)
    play.run(a, "push", "payroll", "raise", "--ack")
    assert play.start(a, "request", "merger", "when?").wait() == 1

    def counts(password: str, names: list[str]) -> str:
        text = series.scrape(a.address, password)
        for finding, name in zip(["queue_without_workers", "service_unknown"], names, strict=True):
            present = [it for it in series.finding(text, finding) if it.value]
            assert [it.labels["subject"] for it in present] == [name], present
        return text

    eventually(lambda: counts(a.password, ["payroll", "merger"]))
    text = counts("", ["", ""])
    assert "payroll" not in text and "merger" not in text, text
