"""Runs programs on three nodes while an operator works, and counts what they notice of it."""

import argparse
import sys
import time
import traceback
from datetime import UTC, datetime

import lab

from .history import History, Operation, during, program_of
from .judge import PROMISES, Verdict, is_complete, judge, seconds
from .programs import SHOPS, Load
from .prometheus import Alert, Prometheus
from .site import Site
from .steps import STEPS, deployment

EXAMPLES = 3
FULL, SHORT = Load(job_seconds=8, pause_seconds=0.05), Load(job_seconds=1.5, pause_seconds=0.15)


def operate(site: Site, options: argparse.Namespace) -> None:
    site.open()
    # The new key and the new host include a deployment, so a short run needs no third one.
    omitted = [deployment] if options.short and not options.steps else []
    for number in range(1, options.rounds + 1):
        for step in STEPS:
            if step in omitted or (options.steps and step.__name__ not in options.steps):
                continue
            name, begin = f"round {number}, {step.__name__.replace('_', ' ')}", time.monotonic()
            with during(site.history.steps, name):
                evidence = step(site)
                site.wait_for_traffic(SHOPS)
            print(f"{name:<26} {time.monotonic() - begin:5.1f} s  {evidence}", flush=True)
    with during(site.history.steps, "the end"):
        site.close()
    print(site.followers)


def print_totals(history: History, verdict: Verdict) -> None:
    print(f"\n{'operation':<14}", *(f"{it:>9}" for it in ("sent", "slow", "allowed")), "  slowest")
    for kind in PROMISES:
        lists = history.since(), verdict.slow, verdict.allowed
        numbers = (f"{sum(it.kind == kind for it in operations):>9}" for operations in lists)
        slowest = max((seconds(it) for it in history.since() if it.kind == kind), default=0)
        print(f"{kind:<14}", *numbers, f"{slowest:7.2f} s")


def print_operations(title: str, history: History, operations: list[Operation]) -> None:
    groups: dict[str, list[Operation]] = {}
    for it in operations:
        step, sender = history.step_at(it.sent), program_of(it.sender)
        groups.setdefault(f"{step}: {it.kind} of {sender}", []).append(it)
    if groups:
        print(f"\n{title}")
    for name, group in groups.items():
        print(f"  {name}: {len(group)}")
        for it in group[:EXAMPLES]:
            moment = datetime.fromtimestamp(it.sent, UTC)
            outcome = f"{seconds(it):.1f} s" if is_complete(it) else it.error or "lost"
            print(f"      {moment:%T.%f} {it.id}: {outcome}")


def print_alerts(history: History, alerts: list[Alert]) -> None:
    print(f"\nAlerts that were pending or firing: {len(alerts)}")
    for it in alerts:
        print(f"  {history.step_at(it.since)}: {it}")


def main() -> int:
    parser = lab.parser(__doc__)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument(
        "--short",
        action="store_true",
        help="for a busy machine: shorter jobs, less traffic, no time limit and no Prometheus",
    )
    names = [it.__name__ for it in STEPS]
    parser.add_argument("--steps", nargs="+", choices=names, help="only these steps")
    options = parser.parse_args()
    lab.isolate()
    place = lab.Lab(options)
    oracle = place.rust.parent / "chaos-tests"
    assert oracle.exists(), f"no {oracle}: run `cargo build -p chaos-tests`"
    prometheus = None if options.short else Prometheus(place)
    site = Site(place, SHORT if options.short else FULL, prometheus)
    has_ended, alerts = False, []
    try:
        operate(site, options)
        alerts = prometheus.alerts() if prometheus else []
        has_ended = True
    except AssertionError, OSError:
        print(f"Stopped in {site.history.step_at(time.time())}:\n{traceback.format_exc(-3)}")
        print("What was under way then counts as lost.")
    verdict = judge(site.history, not options.short, oracle)
    print_totals(site.history, verdict)
    print_operations("Losses that the manual allows:", site.history, verdict.allowed)
    print_operations("Slow operations:", site.history, verdict.slow)
    if verdict.violations:
        print("\nViolations:", *verdict.violations, sep="\n  ")
    if prometheus and has_ended:
        print_alerts(site.history, alerts)
    has_failed = verdict.violations or verdict.slow or any(it.pages() for it in alerts)
    has_passed = has_ended and not has_failed
    site.lab.close(keeps_logs=not has_passed)
    print("passed" if has_passed else "FAILED")
    return int(not has_passed)


sys.exit(main())
