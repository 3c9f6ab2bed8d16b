"""Three ordinary outages and a muted finding, up to the console and a real Prometheus."""

import zmq

from .clients import KEY
from .machines import ROUTER
from .scene import Play, scene
from .stage import eventually, result
from .work import push_later, serve


@scene("service_down", seconds=50)
def a_service_loses_its_last_worker(play: Play) -> None:
    (prometheus, console), (a, b) = play.viewers.get(), play.mesh(2)
    worker, caller = serve(play, b, "billing", "--echo"), play.peer(a)
    assert caller.call("billing", "42") == ["42"]
    prometheus.discover(play.title, [a, b])
    with play.repeating(lambda: caller.call("billing", "42")):
        with play.watch("service_down", b) as finding:
            worker.popen.kill()
            console.shows(b, finding.appears("billing"), "billing")
            alert = {"alertname": "ZmeshServiceDown", "severity": "page", "subject": "billing"}
            prometheus.has_alerts(play.title, alert)
            serve(play, b, "billing", "--echo")
        console.is_green(b)
        # The past failures keep this one pending for another minute.
        prometheus.has_alerts(play.title, beside="ZmeshRequestsFail")


@scene("clients_refused", seconds=60)
def programs_connect_without_the_key(play: Play) -> None:
    (prometheus, console), a = play.viewers.get(), play.single(key=KEY, remote=True)
    prometheus.discover(play.title, [a])
    with play.watch("clients_refused", a) as finding:
        programs = [play.peer(a, kind) for kind in [zmq.SUB, zmq.PUB]]
        console.shows(a, finding.appears("encryption", says=ROUTER), ROUTER)
        alert = {"alertname": "ZmeshClientsRefused", "severity": "ticket", "subject": "encryption"}
        prometheus.has_alerts(play.title, alert)
        for it in programs:
            it.socket.close()
    console.is_green(a)
    prometheus.has_alerts(play.title)


@scene("member_dead", seconds=50)
def a_host_is_gone_for_good(play: Play) -> None:
    (prometheus, console), (a, b, c) = play.viewers.get(), play.mesh(3)
    prometheus.discover(play.title, [a, b, c])
    console.is_green(a)
    prometheus.has_alerts(play.title)
    with play.watch("member_dead", a) as finding:
        c.kill()
        play.scraped.remove(c)
        console.shows(a, finding.appears(c), c.name)
        # One death has one alert, whether Prometheus still knows the address or not.
        prometheus.has_alerts(play.title, {"severity": "page"})
        prometheus.discover(play.title, [a, b])
        alert = {"alertname": "ZmeshMemberDead", "severity": "page", "subject": c.name}
        prometheus.has_alerts(play.title, alert)
        play.run(a, "forget", c.name)
    console.is_green(a)
    prometheus.has_alerts(play.title)


@scene(seconds=30)
def a_paused_queue_is_muted(play: Play) -> None:
    (prometheus, console), a = play.viewers.get(), play.single(mute=["queue_paused:reports"])
    prometheus.discover(play.title, [a])

    def check(code: int, **muted: bool) -> None:
        found = result(play.start(a, "check", "--json"))
        assert {it["subject"]: it["muted"] for it in found[1]["findings"]} == muted, found
        assert found[0] == code, found

    for queue in ["reports", "mails"]:
        push_later(play, a, queue, 1)
        play.run(a, "queue", "pause", queue)
    eventually(lambda: check(1, reports=True, mails=False))
    prometheus.has_alerts(play.title, {"finding": "queue_paused", "subject": "mails"})
    a.reload(mute=["queue_paused"])
    eventually(lambda: check(0, reports=True, mails=True))
    prometheus.has_alerts(play.title)
    assert a.metric("zmesh_finding_muted", '"mails"') == 1
    console.is_green(a, saying="muted queue mails is paused")
    for command in [["check"], ["doctor"], ["top", "--once"]]:
        assert "muted: queue" in play.run(a, *command)
