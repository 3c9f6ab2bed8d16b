"""A real Prometheus with the project's rules, which watches the mesh while the operator works."""

import json
import time
import urllib.parse
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab import HTTP, ROOT, TIMEOUT, Lab, Node, until

# Of scrapes and rules, as in dashboards/prometheus.yml.
INTERVAL = 5


@dataclass(frozen=True)
class Alert:
    """An alert that was pending or firing, and when it first was."""

    since: float
    labels: dict[str, str]

    def pages(self) -> bool:
        return (self.labels["severity"], self.labels["alertstate"]) == ("page", "firing")

    def __str__(self) -> str:
        rest = dict(self.labels)
        name, severity, state = (rest.pop(it) for it in ("alertname", "severity", "alertstate"))
        shown = (f"{k}={v}" for k, v in rest.items() if k not in ("__name__", "cluster", "job"))
        return f"{name} ({severity}) {state} {' '.join(shown)}"


class Prometheus:
    """It reads its targets and the password from files, so it needs no reload."""

    def __init__(self, lab: Lab) -> None:
        self._lab, self._began = lab, time.time()
        self._address = f"{lab.new_host()}:9090"
        self._targets, self._password = lab.folder / "targets.json", lab.folder / "password"

    def use_key(self, key: str) -> None:
        password = self._lab.run("key", "--read-only-password", f"{key}.key_secret")
        _replace(self._password, password)

    def watch(self, nodes: Sequence[Node]) -> None:
        _replace(self._targets, json.dumps([{"targets": [it.address for it in nodes]}]))

    def start(self, nodes: Sequence[Node]) -> None:
        self.watch(nodes)
        job = {
            "job_name": "zmesh",
            "authorization": {"credentials_file": str(self._password)},
            "file_sd_configs": [{"files": [str(self._targets)], "refresh_interval": "5s"}],
        }
        self.scrape([job])

    def scrape(self, jobs: Sequence[dict[str, Any]]) -> None:
        """Starts with these jobs."""
        settings = {
            "global": {"scrape_interval": f"{INTERVAL}s", "evaluation_interval": f"{INTERVAL}s"},
            "rule_files": [f"{ROOT}/dashboards/rules/{it}.yml" for it in ("recording", "alerts")],
            "scrape_configs": jobs,
        }
        (self._lab.folder / "prometheus.yml").write_text(json.dumps(settings))
        # Debian's defaults are the files of the system's own Prometheus.
        files = ["--config.file=prometheus.yml", "--storage.tsdb.path=metrics"]
        listen = f"--web.listen-address={self._address}"
        self._lab.start("prometheus", ["prometheus", *files, listen])

    def wait_for(self, nodes: Sequence[Node]) -> None:
        """Waits until the rules have seen exactly these nodes, and their findings."""
        names = sorted(it.name for it in nodes)
        seen = 'zmesh:node_info and on (instance) zmesh_finding{finding="member_dead"}'

        def is_watching() -> bool:
            try:
                series = self._ask("query", query=seen)["result"]
                targets = self._ask("query", query="up")["result"]
            except OSError:
                return False
            scraped = sorted(it["metric"]["node"] for it in series)
            return scraped == names and len(targets) == len(names)

        until(f"Prometheus to watch {names}", is_watching)

    def alerts(self) -> list[Alert]:
        """All alerts since the start. A page that is still pending gets the time to fire."""
        pending = 'ALERTS{severity="page", alertstate="pending"}'
        deadline = time.monotonic() + 2 * TIMEOUT
        while self._ask("query", query=pending)["result"]:
            assert time.monotonic() < deadline, "a page stays pending"
            time.sleep(1)
        rules = (rule for group in self._ask("rules")["groups"] for rule in group["rules"])
        errors = [f"{it['name']}: {it['lastError']}" for it in rules if it["health"] == "err"]
        assert not errors, errors
        series = self._ask("query", query=f"ALERTS[{int(time.time() - self._began) + 1}s]")
        alerts = (Alert(it["values"][0][0], it["metric"]) for it in series["result"])
        return sorted(alerts, key=lambda it: it.since)

    def firing(self) -> list[tuple[Alert, str]]:
        """The alerts that fire now, each with its summary."""
        now, state = time.time(), {"alertstate": "firing"}
        active = (it for it in self._ask("alerts")["alerts"] if it["state"] == "firing")
        return [(Alert(now, it["labels"] | state), it["annotations"]["summary"]) for it in active]

    def _ask(self, path: str, **query: str) -> Any:
        url = f"http://{self._address}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        with HTTP.open(url, timeout=TIMEOUT) as response:
            return json.load(response)["data"]


def _replace(file: Path, text: str) -> None:
    """Prometheus must not read half of a file."""
    new = file.with_suffix(".new")
    new.write_text(text)
    new.replace(file)
