"""Runs programs on three nodes while an operator works, and counts what they notice of it."""

import argparse
import sys
import time
import traceback
from collections import Counter
from datetime import datetime, timezone

import lab

from .history import History, during, program_of
from .judge import PROMISES, Finding, judge, seconds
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


def print_totals(history: History, faults: list[Finding], allowed: list[Finding]) -> None:
    verdicts = ["failed", "lost", "slow", "repeated"]
    counts = Counter((it.operation.kind, it.verdict) for it in faults)
    counts.update((it.operation.kind, "allowed") for it in allowed)
    columns = [*verdicts, "allowed"]
    print(f"\n{'operation':<14}{'sent':>9}", *(f"{it:>9}" for it in columns), "  slowest")
    for kind in PROMISES:
        times = [seconds(it) for it in history.since() if it.kind == kind]
        numbers = (f"{counts[kind, it]:>9}" for it in columns)
        print(f"{kind:<14}{len(times):>9}", *numbers, f"{max(times, default=0):7.2f} s")


def print_findings(title: str, history: History, findings: list[Finding]) -> None:
    groups: dict[str, list[Finding]] = {}
    for it in findings:
        operation = it.operation
        step, sender = history.step_at(operation.sent), program_of(operation.sender)
        groups.setdefault(f"{step}: {operation.kind} of {sender} {it.verdict}", []).append(it)
    if groups:
        print(f"\n{title}")
    for name, group in groups.items():
        print(f"  {name}: {len(group)}")
        for it in group[:EXAMPLES]:
            moment = datetime.fromtimestamp(it.operation.sent, timezone.utc)
            print(f"      {moment:%T.%f} {it.operation.id}: {it.text}")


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
    prometheus = None if options.short else Prometheus(place)
    site = Site(place, SHORT if options.short else FULL, prometheus)
    is_complete, alerts = False, []
    try:
        operate(site, options)
        alerts = prometheus.alerts() if prometheus else []
        is_complete = True
    except (AssertionError, OSError):
        print(f"Stopped in {site.history.step_at(time.time())}:\n{traceback.format_exc(-3)}")
        print("What was under way then counts as lost.")
    faults, allowed = judge(site.history, is_timed=not options.short)
    print_totals(site.history, faults, allowed)
    print_findings("Losses that the manual allows:", site.history, allowed)
    print_findings("Faults:", site.history, faults)
    if prometheus and is_complete:
        print_alerts(site.history, alerts)
    has_passed = is_complete and not faults and not any(it.pages() for it in alerts)
    site.lab.close(keeps_logs=not has_passed)
    print("passed" if has_passed else "FAILED")
    return int(not has_passed)


sys.exit(main())
