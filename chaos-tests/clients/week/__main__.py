"""Plays a small team's week, in which no alert may fire. Then each part breaks, and must alert."""

import math
import subprocess
import sys
import time
import traceback

import lab
from findings import machines
from operations.prometheus import INTERVAL, Prometheus

from . import troubles
from .team import Team


def say(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, flush=True)


def play_week(team: Team, prometheus: Prometheus, days: int) -> list[str]:
    """Returns the failures."""
    # The last day of a full week has no event, so that late alerts have time to fire.
    events = [(1, team.deployment), (3, team.rolling_restart), (4, team.deployment)]
    for day in range(days):
        begin = time.monotonic()
        time.sleep(team.day_seconds / 3)
        for event in (it for weekday, it in events if weekday * days // 7 == day):
            say(f"day {day + 1}: {event.__name__.replace('_', ' ')}")
            event()
        time.sleep(max(0, begin + team.day_seconds - time.monotonic()))
        team.night()
        say(f"day {day + 1}: backup and nightly job; {len(prometheus.firing())} alerts fire")
    say("as planned: " + ", ".join(f"{k} {team.successes[k]}/{v}" for k, v in team.runs.items()))
    team.assert_working()
    prometheus.wait_for(team.hosts)
    alerts = prometheus.alerts()
    fired = [it for it in alerts if it.labels["alertstate"] == "firing"]
    say(f"the healthy week is over: {len(fired)} alerts have fired")
    for it in alerts:
        say(f"    from {time.strftime('%H:%M:%S', time.localtime(it.since))}: {it}")
    return [f"false alert: {it}" for it in fired]


def break_all(team: Team, prometheus: Prometheus, patience_seconds: float) -> list[str]:
    """Returns the failures."""
    caused, begin = list(troubles.cause(team)), time.monotonic()
    say(f"{len(caused)} things are broken")
    awaited = [it for it in caused if it.within_seconds <= patience_seconds]
    for it in caused:
        if it not in awaited:
            say(f"NOT AWAITED: {it.title}")
    failures, seen = [], set()
    while awaited:
        time.sleep(INTERVAL)
        seconds = time.monotonic() - begin
        for alert, summary in prometheus.firing():
            if (labels := frozenset(alert.labels.items())) in seen:
                continue
            seen.add(labels)
            title = next((it.title for it in caused if it.explains(alert)), None)
            say(f"{seconds:4.0f} s  {title or 'NO CAUSE'}: {alert.labels['alertname']}: {summary}")
            if not title:
                failures.append(f"false alert: {alert}")
            awaited = [it for it in awaited if not it.is_named_by(alert, summary)]
        failures += [f"no {it.alert}: {it.title}" for it in awaited if seconds > it.within_seconds]
        awaited = [it for it in awaited if seconds <= it.within_seconds]
    return failures


def main() -> int:
    parser = lab.parser(__doc__)
    add = parser.add_argument
    add("--days", type=int, default=7)
    add("--day-seconds", type=float, default=360)
    add("--patience", type=float, default=math.inf, help="await no alerts that take more seconds")
    options = parser.parse_args()
    if options.days < 1 or options.day_seconds < 120:
        parser.error("the events need --days of at least 1, and --day-seconds of at least 120")
    lab.isolate()
    place, failures = lab.Lab(options), []
    machines.prepare(place)
    team, prometheus = Team(place, options.day_seconds), Prometheus(place)
    try:
        team.open()
        prometheus.scrape([it.scrape_config() for it in (team.production, team.staging)])
        prometheus.wait_for(team.hosts)
        say(f"the week begins in {place.folder}")
        failures += play_week(team, prometheus, options.days)
        failures += break_all(team, prometheus, options.patience)
    except AssertionError, OSError, subprocess.SubprocessError:
        failures.append(f"Stopped:\n{traceback.format_exc(-3)}")
    team.close()
    place.close(keeps_logs=bool(failures))
    print(*failures, "FAILED" if failures else "passed", sep="\n")
    return int(bool(failures))


sys.exit(main())
