"""What people watch a mesh with: the console in a real Chromium, and a real Prometheus."""

import json
import threading
import urllib.parse
import urllib.request
from collections.abc import Mapping, Sequence
from typing import Any

import lab

from . import expected
from .machines import Node
from .series import HTTP
from .stage import eventually

# Chromium starts slowly on a busy machine.
PATIENCE = 3 * lab.TIMEOUT
RULES = [lab.ROOT / f"dashboards/rules/{it}.yml" for it in ["recording", "alerts"]]


def _ask(url: str, body: object = None, method: str | None = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, method=method)
    with HTTP.open(request, timeout=PATIENCE) as response:
        return json.load(response)


class Prometheus:
    """It scrapes with the project's rules, and finds its targets in files."""

    def __init__(self, laboratory: lab.Lab) -> None:
        self._folder, self._address = laboratory.folder, f"{laboratory.new_host()}:9090"
        password = laboratory.run("key", "--http-password", "mesh.key_secret")
        jobs = [
            {"job_name": f"zmesh-{kind}", "file_sd_configs": [{"files": [f"*.{kind}.json"]}], **it}
            for kind, it in [("open", {}), ("key", {"authorization": {"credentials": password}})]
        ]
        settings = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": list(map(str, RULES)),
            "scrape_configs": jobs,
        }
        (self._folder / "prometheus.yml").write_text(json.dumps(settings))
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]
        laboratory.start(
            "prometheus", ["prometheus", *flags, f"--web.listen-address={self._address}"]
        )

    def discover(self, cluster: str, nodes: Sequence[Node]) -> None:
        """Makes these nodes the targets of a cluster, and waits until it scrapes exactly them."""
        addresses = {it.address for it in nodes}
        kind = "key" if nodes[0].password else "open"
        new = self._folder / f"{cluster}.new"
        new.write_text(json.dumps([{"targets": list(addresses)}]))
        new.replace(self._folder / f"{cluster}.{kind}.json")

        def scrapes_them() -> None:
            up = self._query(
                f'up and on (instance) last_over_time(zmesh_ready{{cluster="{cluster}"}}[1h])'
            )
            assert {it["instance"] for it in up} == addresses, up

        eventually(scrapes_them)

    def has_alerts(self, cluster: str, *wanted: dict[str, str], beside: str = "") -> None:
        """Waits until the cluster has just these alerts, pending or firing."""
        own = f'{{cluster="{cluster}"}}'
        query = f"ALERTS{own} or ALERTS and on (instance) last_over_time(zmesh_ready{own}[1h])"
        ignored = {beside, *expected.ALERTS_OF_LOAD}

        def agree() -> None:
            active = self._query(query)
            active = [it for it in active if it["alertname"] not in ignored]
            assert len(active) == len(wanted), f"the alerts are {active}"
            for labels in wanted:
                assert any(labels.items() <= it.items() for it in active), active

        eventually(agree)

    def _query(self, query: str) -> list[dict[str, str]]:
        answer = _ask(f"http://{self._address}/api/v1/query?query={urllib.parse.quote(query)}")
        return [it["metric"] for it in answer["data"]["result"]]


class Browser:
    """A headless Chromium, controlled by WebDriver. Scenes take turns at its only page."""

    def __init__(self, laboratory: lab.Lab) -> None:
        self._lock = threading.Lock()
        # As root, Chromium would raise its own priority, and starve the nodes.
        as_user = ["unshare", "--map-user=1", "--map-group=1"]
        driver = laboratory.start("chromedriver", [*as_user, "chromedriver", "--port=0"])
        line = lab.until(
            "the port of chromedriver",
            lambda: next((it for it in driver.lines if "successfully on port" in it), None),
        )
        root = f"http://127.0.0.1:{line.split()[-1].rstrip('.')}/session"
        flags = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"]
        flags += [f"--user-data-dir={laboratory.folder}/chromium", "--window-size=1280,720"]
        wanted = {"capabilities": {"alwaysMatch": {"goog:chromeOptions": {"args": flags}}}}
        self._session = f"{root}/{_ask(root, wanted)['value']['sessionId']}"
        self._devtools("Network.enable")

    def shows(self, node: Node, finding: Mapping[str, str], cause: str) -> None:
        """Waits until the first screen names the cause and the remedy, and is not green."""
        parts = [finding["level"], cause, finding["remedy"].replace("`", "")]

        def agrees() -> None:
            text, is_green = self._health(node)
            assert all(it in text.lower() for it in map(str.lower, parts)), f"it shows {text!r}"
            assert not is_green

        eventually(agrees)

    def is_green(self, node: Node, saying: str = "") -> None:
        def agrees() -> None:
            text, is_green = self._health(node)
            assert is_green and saying in text, f"the console shows {text!r}"

        eventually(agrees)

    def close(self) -> None:
        _ask(self._session, method="DELETE")

    def _health(self, node: Node) -> tuple[str, bool]:
        script = """
            const health = document.querySelector("#health");
            if (!health?.querySelector("li, .good")) return null;
            if (health.getBoundingClientRect().bottom > innerHeight) return ["too little", false];
            return [health.innerText, Boolean(health.querySelector(".good"))];"""
        headers = {"Authorization": f"Bearer {node.password}"} if node.password else {}
        with self._lock:
            self._devtools("Network.setExtraHTTPHeaders", headers=headers)
            self._command("url", url=f"http://{node.address}/")
            text, is_green = lab.until(
                "the console", lambda: self._command("execute/sync", script=script, args=[])
            )
            # An open console would keep drawing.
            self._command("url", url="about:blank")
        return text, is_green

    def _devtools(self, command: str, **parameters: object) -> None:
        self._command("goog/cdp/execute", cmd=command, params=parameters)

    def _command(self, path: str, **body: object) -> Any:
        return _ask(f"{self._session}/{path}", body)["value"]


class Viewers:
    """All scenes share them, because each takes seconds to start."""

    def __init__(self, laboratory: lab.Lab) -> None:
        self._lab, self._lock = laboratory, threading.Lock()
        self._started: tuple[Prometheus, Browser] | None = None

    def get(self) -> tuple[Prometheus, Browser]:
        with self._lock:
            self._started = self._started or (Prometheus(self._lab), Browser(self._lab))
            return self._started

    def close(self) -> None:
        if self._started:
            self._started[1].close()
