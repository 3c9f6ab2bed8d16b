"""Causes each finding on real nodes, and prints the table of the results."""

import argparse
import importlib
import json
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import lab

from . import alerts, expected, machines
from .scene import SCENES, Play, Scene, Sighting
from .viewers import Viewers

LONG_SECONDS = 120
MODULES = [
    "members",
    "links",
    "clients",
    "work",
    "backlogs",
    "waits",
    "drops",
    "storage",
    "history",
    "settings",
    "edges",
    "losses",
    "whole_way",
]


class Runner:
    def __init__(self, options: argparse.Namespace) -> None:
        self.lab, self.options = lab.Lab(options), options
        self.catalogue = {
            it["name"]: it
            for it in json.loads(self.lab.run("check", "--list", "--json"))["findings"]
        }
        self.viewers = Viewers(self.lab)
        self.sightings: list[Sighting] = []
        self.failures: list[str] = []
        machines.prepare(self.lab)
        self.lab.run("key", "mesh")

    def compare_with_catalogue(self) -> None:
        tested = {name for it in SCENES for name in it.findings} | expected.WITHOUT_SCENE
        for name in sorted(tested ^ self.catalogue.keys()):
            self.failures.append(f"{name} needs both a scene and an entry in the catalogue")
        for name, entry in self.catalogue.items():
            if entry["level"] != expected.level(name):
                self.failures.append(f"{name} is {entry['level']}, unlike in expected.py")

    def play(self, scene: Scene) -> None:
        begin, outcome = time.monotonic(), "ok"
        play = Play(self.lab, f"s{SCENES.index(scene)}", self.catalogue, self.viewers)
        try:
            scene.play(play)
            seen = {it.entry["name"] for it in play.sightings}
            assert seen == set(scene.findings), f"it has watched {seen}"
        except Exception:
            outcome = "FAILED"
            title = f"{scene.name} ({play.title})"
            flags = ["--long"] if scene.seconds >= LONG_SECONDS else []
            command = lab.repetition(self.options, "findings", scene.name, *flags)
            self.failures.append(f"\n{title}:\n{traceback.format_exc(chain=False)}{command}")
        finally:
            play.close()
        self.sightings += play.sightings
        names = (" + ".join([it.entry["name"], *sorted(it.company)]) for it in play.sightings)
        seconds = time.monotonic() - begin
        print(f"{scene.name:<56}{outcome:<7}{seconds:3.0f} s  {', '.join(names)}", flush=True)


def main() -> int:
    parser = lab.parser(__doc__)
    parser.add_argument("words", nargs="*", help="only the findings or scenes with one of these")
    parser.add_argument("--long", action="store_true", help="also the scenes that take minutes")
    parser.add_argument("--at-once", type=int, default=16, help="scenes; most of them only wait")
    options = parser.parse_args()
    lab.isolate()
    for module in MODULES:
        importlib.import_module(f"{__package__}.{module}")
    chosen = [
        it
        for it in sorted(SCENES, key=lambda it: -it.seconds)
        if any(word in " ".join([it.name, *it.findings]) for word in options.words or [""])
        and (options.long or it.seconds < LONG_SECONDS)
    ]
    if not chosen:
        parser.error("no finding or scene has one of these words, or it needs --long")
    runner = Runner(options)
    runner.compare_with_catalogue()
    with ThreadPoolExecutor(options.at_once) as pool:
        list(pool.map(runner.play, chosen))
    runner.viewers.close()
    runner.failures += filter(None, [alerts.test(runner.sightings, runner.lab.folder)])
    print(*runner.failures, sep="\n", file=sys.stderr)
    runner.lab.close(keeps_logs=bool(runner.failures))
    print("FAILED" if runner.failures else "passed")
    return int(bool(runner.failures))


sys.exit(main())
