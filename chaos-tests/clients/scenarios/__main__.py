"""Plays each scenario with each client, and prints the table of the results."""

import argparse
import importlib
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import lab

from .stage import CLIENTS, SCENARIOS, Company, Scenario, Stage, start_mesh

# Most of them wait for nodes. The slowest are listed first.
SCENARIOS_AT_ONCE = 5
MODULES = [
    "watchers",
    "outages",
    "moving",
    "followers",
    "senders",
    "workers",
    "deadlines",
    "endings",
    "order",
    "values",
]


def numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


class Runner:
    def __init__(self, options: argparse.Namespace) -> None:
        self.lab = lab.Lab(options)
        self.release: str | None = options.release
        self.kinds, self.options = options.clients, options
        self.failures: list[str] = []
        for key in ["mesh", "other"]:
            self.lab.run("key", key)
        self.shared = start_mesh(self.lab, "shared", 3)

    def play(self, scenario: Scenario) -> str:
        """Returns its row of the table."""
        begin = time.monotonic()
        cells = {it: self.obstacle(scenario, it) for it in self.kinds}
        if kinds := [it for it in self.kinds if not cells[it]]:
            title, key = f"s{SCENARIOS.index(scenario)}", "mesh" if scenario.has_key else ""
            own = start_mesh(self.lab, f"{title}-", scenario.nodes, key, scenario.has_disks)
            company = Company(len(kinds))
            stages = [Stage(self.lab, title, it, own or self.shared, company) for it in kinds]
            with ThreadPoolExecutor(len(kinds)) as pool:
                results = pool.map(lambda it: self.run(scenario, it, company), stages)
                cells.update(zip(kinds, results, strict=True))
            for node in own:
                node.process.popen.kill()
        reasons = "".join(f"  {it}: {scenario.lacks[it]}" for it in cells if it in scenario.lacks)
        row = "".join(f"{it:<10}" for it in cells.values())
        return f"{scenario.name:<62}{row}{time.monotonic() - begin:4.1f} s{reasons}"

    def obstacle(self, scenario: Scenario, kind: str) -> str:
        if self.release and numbers(scenario.since) > numbers(self.release):
            return "is newer"
        return "lacks it" if kind in scenario.lacks else ""

    def run(self, scenario: Scenario, stage: Stage, company: Company) -> str:
        try:
            scenario.play(stage)
        except Exception:
            title = f"{scenario.name} with {stage.kind} ({stage.name()})"
            flags = [f"--clients={stage.kind}"]
            command = lab.repetition(self.options, "scenarios", scenario.name, *flags)
            self.failures.append(f"\n{title}:\n{traceback.format_exc(chain=False)}{command}")
            return "FAILED"
        finally:
            stage.close()
            company.leave()
        return "ok"


def main() -> int:
    parser = lab.parser(__doc__)
    parser.add_argument("words", nargs="*", help="only the scenarios with one of these words")
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=list(CLIENTS))
    parser.add_argument(
        "--release",
        metavar="VERSION",
        help="the release of --node, --pyzmesh or --go: play only what that can do",
    )
    options = parser.parse_args()
    lab.isolate()
    for module in MODULES:
        importlib.import_module(f"{__package__}.{module}")
    chosen = [it for it in SCENARIOS if any(word in it.name for word in options.words or [""])]
    if not chosen:
        parser.error("no scenario has one of these words in its name")
    runner = Runner(options)
    print(f"{'scenario':<62}" + "".join(f"{it:<10}" for it in runner.kinds))
    with ThreadPoolExecutor(SCENARIOS_AT_ONCE) as pool:
        for row in pool.map(runner.play, chosen):
            print(row, flush=True)
    print(*runner.failures, sep="")
    runner.lab.close(keeps_logs=bool(runner.failures))
    print("FAILED" if runner.failures else "passed")
    return int(bool(runner.failures))


sys.exit(main())
