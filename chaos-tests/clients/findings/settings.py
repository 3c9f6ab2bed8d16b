"""Mistakes in settings, endpoints without a program, and old certificates."""

import lab
import zmq

from .clients import KEY
from .machines import shell
from .scene import Play, scene
from .stage import eventually, result
from .storage import KEEP
from .work import push_later


@scene("settings_differ")
def only_one_node_is_reloaded(play: Play) -> None:
    a, b = play.mesh(2)
    with play.watch("settings_differ", a) as finding:
        a.reload(topic=KEEP)
        finding.appears(None, says="state.")
        b.reload(topic=KEEP)


@scene("editions_differ")
def only_one_node_has_the_new_edition(play: Play) -> None:
    a, b = play.mesh(2)
    with play.watch("editions_differ", a) as finding:
        a.reload(edition=2)
        finding.appears(None, says="edition differs: 2 at")
        b.reload(edition=2)


@scene("rule_incomplete")
def a_rule_drops_the_retries_of_all_queues(play: Play) -> None:
    a = play.single()
    with play.watch("rule_incomplete", a) as finding:
        a.reload(work_queue="prefix=:attempts=20,mails:time=2m")
        finding.appears(None, says="does not inherit attempts")
        a.reload(edition=2)


@scene("rule_ending", seconds=10)
def the_only_node_with_a_rule_leaves(play: Play) -> None:
    a = play.single()
    b = play.node("b", seed=[a.gossip], topic=KEEP)
    with play.watch("rule_ending", a) as finding:
        b.start()
        lab.wait_for_mesh([a, b])
        b.drain()
        finding.appears(None, says="state.")
        a.reload(topic=KEEP)


@scene("rule_removed")
def a_deployment_omits_a_rule(play: Play) -> None:
    a = play.single(topic=KEEP)
    play.run(a, "pub", "state.a", "17", "--ack")
    with play.watch("rule_removed", a) as finding:
        a.reload(topic=None)
        finding.appears(None, says="state.")
        a.reload(topic=KEEP)


@scene("reload_refused")
def a_reload_has_a_typo(play: Play) -> None:
    a = play.single()
    with play.watch("reload_refused", a) as finding:
        a.reload(queue_sise="1MiB")
        finding.appears(a, says="queue-sise")
        a.reload(queue_sise=None)


@scene("rule_without_key")
def the_rule_of_an_edge_lacks_its_key(play: Play) -> None:
    a, folder, rule = play.single(key=KEY), f"{play.title}-clients", {"name": "shop51"}
    (play.lab.folder / folder).mkdir()
    with play.watch("rule_without_key", a) as finding:
        a.reload(client=[rule])
        finding.appears("shop51", says="no setting `clients`")
        # These are the manual's rules for tokens.
        a.reload(client=[rule, {"name": "*"}])
    with play.watch("rule_without_key", a) as finding:
        a.reload(clients=folder)
        finding.appears("shop51", says="no file shop51.key")
        play.lab.run("key", f"{folder}/shop51")
        a.reload()


@scene("endpoint_down")
def the_program_of_an_endpoint_stops(play: Play) -> None:
    address = f"tcp://{play.lab.new_host()}:{lab.PORT}"
    program = play.socket(zmq.PUB)
    program.bind(address)
    a = play.single(endpoint=[{"connect": address, "socket": "PUB"}])
    with play.watch("endpoint_down", a) as finding:
        program.close()
        finding.appears(None, says=address)
        play.socket(zmq.PUB).bind(address)


@scene("certificate_expiring", "certificate_expired", seconds=10)
def a_certificate_is_not_renewed(play: Play) -> None:
    def issue(days: int) -> None:
        script = f"""
            openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=zmesh \\
                -addext subjectAltName=DNS:zmesh -keyout tls.key -out tls.request
            openssl x509 -req -in tls.request -copy_extensions copy -signkey tls.key \\
                -days {days} -out tls.crt"""
        shell(script, folder=play.lab.folder)

    issue(90)
    a = play.single(tls_cert="tls.crt", tls_key="tls.key")
    for name, days in [("certificate_expiring", 2), ("certificate_expired", 0)]:
        with play.watch(name, a) as finding:
            issue(days)
            a.reload()
            finding.appears(a)
            issue(90)
            a.reload()
    assert a.metric("zmesh_certificate_valid_seconds", "") > 89 * 86400


@scene()
def doctor_and_top_show_the_findings_of_check(play: Play) -> None:
    a = play.single()

    def agree(names: set[str], doctors_code: int) -> None:
        findings = result(play.start(a, "check", "--json"))[1]["findings"]
        assert {it["name"] for it in findings} == names, findings
        doctor, top = play.start(a, "doctor"), play.start(a, "top", "--once")
        assert (doctor.wait(), top.wait()) == (doctors_code, 0), doctor.lines
        for command in [doctor, top]:
            text = " ".join(" ".join(command.lines).split())
            assert all(it["text"] in text for it in findings), f"{findings} are not in {text}"

    play.run(a, "push", "jobs", "broken")
    play.start(a, "pull", "jobs", "--command=exit 65")
    eventually(lambda: agree({"dead_letters"}, 0))
    push_later(play, a, "paused", 1)
    play.run(a, "queue", "pause", "paused")
    a.reload(queue_sise="1MiB")
    eventually(lambda: agree({"dead_letters", "queue_paused", "reload_refused"}, 1))
