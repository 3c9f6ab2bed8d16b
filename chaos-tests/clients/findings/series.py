"""Scrapes a node as Prometheus does."""

import re
import urllib.request
from dataclasses import dataclass

from lab import TIMEOUT

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


@dataclass
class Sample:
    name: str
    labels: dict[str, str]
    value: float


def scrape(address: str, password: str) -> str:
    headers = {"Authorization": f"Bearer {password}"} if password else {}
    request = urllib.request.Request(f"http://{address}/metrics", headers=headers)
    with HTTP.open(request, timeout=TIMEOUT) as response:
        return str(response.read().decode())


def samples(text: str, pattern: str) -> list[Sample]:
    """Those of the metrics whose whole name matches the pattern."""
    lines = re.findall(rf"^({pattern})(\{{.*\}})? (\S+)$", text, re.MULTILINE)
    return [Sample(name, dict(LABEL.findall(it)), float(value)) for name, it, value in lines]


def views(texts: list[str]) -> set[float]:
    """The hashes of the views that the ready nodes have."""
    ready = [text for text in texts if any(it.value for it in samples(text, "zmesh_ready"))]
    return {it.value for text in ready for it in samples(text, "zmesh_view_hash")}


def finding(text: str, name: str) -> list[Sample]:
    return [it for it in samples(text, "zmesh_finding") if it.labels["finding"] == name]
