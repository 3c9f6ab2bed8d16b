"""Runs the failover examples of one language while their nodes are killed, drained and paused."""

import argparse
import os
import signal

from lab import Lab, LocalNode, Process, until

# The faults alternate between two nodes, so a program must also return to a restarted one.
FAULTS = [signal.SIGKILL, signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP]
# This many rates and replies show that the programs work. Fewer could have been in flight.
PROGRESS = 20


def wait_for_clients(node: LocalNode) -> None:
    until(f"two clients at {node.name}", lambda: len(node.list("connections")) >= 2)


def run(lab: Lab, path: str, hits_senders: bool) -> None:
    """Either the senders or the receivers use the two failing nodes, and the others a third."""
    steady = LocalNode(lab, "steady")
    failing = [LocalNode(lab, name, "--seed", steady.gossip) for name in "ab"]
    senders, receivers = (failing, [steady]) if hits_senders else ([steady], failing)

    def example(name: str, nodes: list[LocalNode]) -> Process:
        addresses = [f"tcp://{node.address}" for node in nodes]
        runtime = {key: it for key, it in os.environ.items() if key.startswith("DOTNET_")}
        return lab.start(name, [path.replace("NAME", f"failover_{name}"), *addresses], runtime)

    subscriber, _ = example("subscriber", receivers), example("worker", receivers)
    _, requester = example("publisher", senders), example("request", senders)

    def wait_for_progress(when: str) -> None:
        rates, replies = len(subscriber.lines), requester.lines.count("ok")
        until(f"rates {when}", lambda: len(subscriber.lines) >= rates + PROGRESS)
        until(f"replies {when}", lambda: requester.lines.count("ok") >= replies + PROGRESS)

    for turn, fault in enumerate(FAULTS):
        victim = failing[turn % 2]
        for node in receivers:
            wait_for_clients(node)
        wait_for_progress(f"before {fault.name}")
        if turn > 0:
            # The last fault has left both programs at this node, so this one hits them.
            wait_for_clients(victim)
        victim.process.popen.send_signal(fault)
        if fault != signal.SIGSTOP:
            victim.process.wait()
        wait_for_progress(f"after {fault.name}")
        victim.process.kill()
        victim.start()

    rates = [int(line.split()[1]) for line in subscriber.lines]
    missed = max(rates) - min(rates) + 1 - len(set(rates))
    failed = sum(line != "ok" for line in requester.lines[requester.lines.index("ok") :])
    print(
        f"faults at the {'senders' if hits_senders else 'receivers'}: {len(rates)} rates, "
        f"{missed} missed; {requester.lines.count('ok')} replies, {failed} failed"
    )
    assert len(set(rates)) == len(rates), "a rate arrived twice"
    assert hits_senders or missed == 0, "a subscriber at two nodes missed rates"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("zmesh", help="the program of the nodes")
    parser.add_argument("path", help="the path of each compiled example, with NAME for its name")
    options = parser.parse_args()
    for hits_senders in (True, False):
        lab = Lab.of_program(options.zmesh)
        run(lab, os.path.abspath(options.path), hits_senders)
        lab.close(keeps_logs=False)


if __name__ == "__main__":
    main()
