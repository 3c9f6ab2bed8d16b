"""Replays the scrapes of all scenes to the project's rules, in one run of promtool.

Each sighting is a cluster of its own. Its three scrapes are held for long enough that its alert
fires, and then ends.
"""

import itertools
import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import expected, series
from .scene import Sighting
from .viewers import RULES


@dataclass
class Pace:
    """In minutes: the time between two evaluations, and the length of each phase."""

    step: int
    phases: tuple[int, int, int]


# Evaluations take processor time. The alerts of nodes wait for up to an hour, but need no history.
PACES = {"node": Pace(20, (20, 80, 40)), "mesh": Pace(1, (6, 20, 10))}


def test(sightings: Sequence[Sighting], folder: Path) -> str:
    """Returns the complaints of promtool."""
    rules = "".join(it.read_text() for it in RULES)
    used = "|".join(set(re.findall(r"\b(?:zmesh|process)_\w+\b(?<!_bucket)", rules)))
    files = []
    for source, pace in PACES.items():
        own = [it for it in sightings if it.entry["source"] == source]
        clusters = {f"{it.entry['name']}-{number}": it for number, it in enumerate(own)}
        group = {
            "interval": f"{pace.step}m",
            "input_series": [it for k, v in clusters.items() for it in _inputs(k, v, pace, used)],
            "promql_expr_test": [it for k, v in clusters.items() for it in _checks(k, v, pace)],
        }
        tests = {
            "rule_files": list(map(str, RULES)),
            "evaluation_interval": f"{pace.step}m",
            # Alerts need what the same evaluation has recorded.
            "group_eval_order": re.findall(r"^  - name: (\S+)", rules, re.MULTILINE),
            "tests": [group],
        }
        files.append(folder / f"logs/promtool-{source}.yml")
        files[-1].write_text(json.dumps(tests, indent=1))
    done = subprocess.run(["promtool", "test", "rules", *files], capture_output=True, text=True)
    return "" if done.returncode == 0 else f"promtool:\n{done.stdout}{done.stderr}"


def _inputs(cluster: str, sighting: Sighting, pace: Pace, used: str) -> Iterator[dict[str, str]]:
    values: dict[str, dict[int, float]] = {}
    for phase, scrapes in enumerate(sighting.phases):
        for address, text in scrapes.items():
            target = {"job": "zmesh", "instance": f"{cluster}/{address}"}
            for it in [series.Sample("up", {}, bool(text)), *series.samples(text or "", used)]:
                labels = it.labels | target | ({"cluster": cluster} if it.labels else {})
                pairs = ",".join(f'{k}="{v}"' for k, v in sorted(labels.items()))
                values.setdefault(f"{it.name}{{{pairs}}}", {})[phase] = float(it.value)
    for name, of_phase in values.items():
        if name.startswith("process_start_time_seconds"):
            of_phase = _on_replay_clock(of_phase, pace)
        held = (_held(of_phase.get(k), v // pace.step) for k, v in enumerate(pace.phases))
        yield {"series": name, "values": " ".join(held)}


def _held(value: float | None, samples: int) -> str:
    first, rest = ("stale", "_") if value is None else [f"{value:f}"] * 2
    return " ".join([first, *[rest] * (samples - 1)])


def _on_replay_clock(starts: dict[int, float], pace: Pace) -> dict[int, float]:
    """A process starts with the first phase that has it, or a day before the replay."""
    begins = [-24 * 60, *itertools.accumulate(pace.phases)]
    first = {start: phase for phase, start in reversed(starts.items())}
    return {phase: 60 * begins[first[start]] for phase, start in starts.items()}


def _checks(cluster: str, sighting: Sighting, pace: Pace) -> Iterator[dict[str, Any]]:
    name = sighting.entry["name"]
    if name in expected.WITHOUT_ALERT:
        return

    def check(labels: str, begin: int, end: int, *severities: str) -> dict[str, Any]:
        """Expects these severities among the alerts that are active from `begin` until `end`."""
        owners = [f'cluster="{cluster}"', f'instance=~"{cluster}/.*"']
        alerts = [f"max_over_time(ALERTS{{{labels},{it}}}[{end - begin}m])" for it in owners]
        return {
            "expr": f"group by (severity) ({' or '.join(alerts)})",
            "eval_time": f"{60 * end - 1}s",
            "exp_samples": [{"labels": f'{{severity="{it}"}}', "value": 1} for it in severities],
        }

    own, subject = f'alertname="{sighting.entry["alert"]}"', ""
    if sighting.entry["source"] == "node":
        own, subject = f'{own},finding="{name}"', f',subject="{sighting.subject}"'
    appears, ends, end = itertools.accumulate(pace.phases)
    yield check(own, 0, appears)
    yield check(f'{own}{subject},alertstate="firing"', appears, ends, expected.severity(name))
    yield check(own, end - pace.step, end)
    if name in expected.NEVER_PAGES:
        yield check('severity="page"', 0, end)
