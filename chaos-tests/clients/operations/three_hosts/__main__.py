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
# The race of a REQ socket is rare. It may occur once, and in this share of the restarts.
RACE_SHARE = 0.1
STALLED = {"no": [False], "yes": [True], "both": [False, True]}


def operate(mesh: Mesh, options: argparse.Namespace, verdicts: dict[bool, list[Verdict]]) -> None:
    if not mesh.hosts[0].has_group:
        print("These nodes refuse `group` at an endpoint, so that subscriber runs without it.")
    mesh.open()
    for number, is_stalled, host in itertools.product(range(options.rounds), verdicts, mesh.hosts):
        verdict, evidence = mesh.restart(host, is_stalled)
        verdicts[is_stalled].append(verdict)
        own = max((it.pause, name) for name, it in verdict.own.items() if name != WORK)
        others = max((it.pause, name) for name, it in verdict.others.items())
        title = f"round {number + 1}, host {host.name}{', stalled' * is_stalled}"
        pauses = f"pause {own[0]:.1f} s ({own[1]}), elsewhere {others[0]:.1f} s ({others[1]})"
        print(f"{title}: {evidence}, {pauses}", *verdict.violations, sep="\n    ", flush=True)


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
    add("--stalled", choices=STALLED, default="both", help="whether a subscriber stalls")
    add("--backlog", type=int, default=30_000, help="the number of tasks of 1 KB that wait")
    add("--job-seconds", type=float, default=15)
    add(
        "--request-pause", type=float, default=0.02, help="seconds from a reply to the next request"
    )
    options = parser.parse_args()
    lab.isolate()
    place, has_ended = lab.Lab(options), False
    verdicts: dict[bool, list[Verdict]] = {it: [] for it in STALLED[options.stalled]}
    try:
        operate(Mesh(place, options), options, verdicts)
        has_ended = True
    except (AssertionError, OSError, subprocess.SubprocessError):
        print(f"Stopped:\n{traceback.format_exc(-3)}")
    for is_stalled, group in verdicts.items():
        if group:
            print_table(is_stalled, group)
    restarts = [it for group in verdicts.values() for it in group]
    races = sum(it.own[REQ].lost for it in restarts)
    allowed = 1 + int(RACE_SHARE * len(restarts))
    print(f"\nA REQ socket got no reply in {races} of {len(restarts)} restarts, {allowed} allowed.")
    has_passed = has_ended and races <= allowed and not any(it.violations for it in restarts)
    place.close(keeps_logs=not has_passed)
    print("passed" if has_passed else "FAILED")
    return int(not has_passed)


sys.exit(main())
