"""Restarts each node of the manual's mesh, judges what programs lose, and shows their pauses."""

import argparse
import itertools
import statistics
import subprocess
import sys
import traceback

import lab

from .ledger import PROGRAMS, REQ, WORK, Figures, Verdict
from .mesh import Mesh

OWN_SECONDS, OTHERS_SECONDS = 3, 1
STALLED = {"no": [False], "yes": [True], "both": [False, True]}
STEPS = "restart", "burst", "restart_two"
# The race of an idle REQ socket is rare. It may occur once, and in this share of the steps.
RACE_SHARE = 0.1


class Operator:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self.verdicts: list[Verdict] = []
        # The verdicts on the restarts of one node, by whether a subscriber was stalled.
        self.restarts: dict[bool, list[Verdict]] = {it: [] for it in STALLED[options.stalled]}

    def operate(self, mesh: Mesh) -> None:
        if not mesh.hosts[0].has_group:
            print("These nodes refuse `group` at an endpoint, so the subscribers run without it.")
        mesh.open()
        pairs = itertools.pairwise(itertools.cycle(mesh.hosts))
        for number in range(1, self._options.rounds + 1):
            host, following = next(pairs)
            if "restart" in self._options.steps:
                self._restart_each(mesh, number)
            if "burst" in self._options.steps:
                title = f"round {number}, burst from {host.name} to {following.name}"
                self._report(title, *mesh.burst(host, following, str(number)))
            if "restart_two" in self._options.steps:
                title = f"round {number}, hosts {following.name} and {host.name}"
                self._report(
                    title, *mesh.restart_two(host, following, do_drains_overlap=number % 2 == 0)
                )

    def _restart_each(self, mesh: Mesh, number: int) -> None:
        for is_stalled, host in itertools.product(self.restarts, mesh.hosts):
            verdict, evidence = mesh.restart(host, is_stalled)
            self.restarts[is_stalled].append(verdict)
            own = max((it.pause, name) for name, it in verdict.own.items() if name != WORK)
            others = max((it.pause, name) for name, it in verdict.others.items())
            title = f"round {number}, host {host.name}{', stalled' * is_stalled}"
            pauses = f"pause {own[0]:.1f} s ({own[1]}), elsewhere {others[0]:.1f} s ({others[1]})"
            self._report(title, verdict, f"{evidence}, {pauses}")

    def _report(self, title: str, verdict: Verdict, evidence: str) -> None:
        self.verdicts.append(verdict)
        print(f"{title}: {evidence}", *verdict.violations, sep="\n    ", flush=True)


def columns(figures: list[Figures], target: int | None) -> str:
    pauses, lost = [it.pause for it in figures if it.pause] or [0], [it.lost for it in figures]
    remark = "-" if target is None else f"{'MISSED ' * (max(pauses) > target)}{target} s"
    times = f"{statistics.median(pauses):6.2f} s{max(pauses):7.2f} s{remark:>11}"
    return f"{times}{sum(lost):7}{max(lost):8}{sum(it.repeated for it in figures):9}"


def print_table(is_stalled: bool, verdicts: list[Verdict]) -> None:
    print(f"\n{len(verdicts)} restarts {'with' if is_stalled else 'without'} a stalled subscriber")
    heads = f"{'median':>8}{'longest':>9}{'target':>11}{'lost':>7}{'at once':>8}{'repeated':>9}"
    print(f"{'':20}{'pauses and losses on the restarted host':<54}on the other hosts")
    print(f"{'program':<18}{heads}  {heads}")
    for name in PROGRAMS:
        own = columns([it.own[name] for it in verdicts], None if name == WORK else OWN_SECONDS)
        print(f"{name:<18}{own}  {columns([it.others[name] for it in verdicts], OTHERS_SECONDS)}")


def main() -> int:
    parser = lab.parser(__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=1)
    add("--steps", nargs="+", choices=STEPS, default=STEPS)
    add("--burst", type=int, default=200_000, help="the number of messages in a burst")
    add("--stalled", choices=STALLED, default="both", help="whether a subscriber stalls")
    add("--backlog", type=int, default=30_000, help="the number of tasks of 1 KB that wait")
    add("--job-seconds", type=float, default=15)
    add(
        "--request-pause", type=float, default=0.02, help="seconds from a reply to the next request"
    )
    options = parser.parse_args()
    lab.isolate()
    place, has_ended = lab.Lab(options), False
    operator = Operator(options)
    try:
        operator.operate(Mesh(place, options))
        has_ended = True
    except AssertionError, OSError, subprocess.SubprocessError:
        print(f"Stopped:\n{traceback.format_exc(-3)}")
    for is_stalled, group in operator.restarts.items():
        if group:
            print_table(is_stalled, group)
    verdicts = operator.verdicts
    races = sum(it.own[REQ].lost for it in verdicts)
    allowed = 1 + int(RACE_SHARE * len(verdicts))
    print(f"\nRequests of single REQ sockets without a reply: {races}, {allowed} allowed if idle.")
    has_passed = has_ended and races <= allowed and not any(it.violations for it in verdicts)
    place.close(keeps_logs=not has_passed)
    print("passed" if has_passed else "FAILED")
    return int(not has_passed)


sys.exit(main())
