"""A scene causes a finding, and watches it in `zmesh check` and in the metric."""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import lab

from . import expected, series
from .machines import Node
from .stage import Stage, eventually, result
from .viewers import Viewers

# Several findings outlast their cause for up to this long.
LINGER_SECONDS = 60

Finding = dict[str, Any]
# `None` stands for any.
Subject = str | Node | list[Node] | None
# The text of each target's metrics, or `None` if it is down.
Scrapes = dict[str, str | None]


@dataclass
class Sighting:
    """What was scraped before a finding, while it was present, and after it."""

    entry: Finding
    subject: str = ""
    phases: list[Scrapes] = field(default_factory=list)
    # The other findings that `check` has listed with it.
    company: set[str] = field(default_factory=set)


class Play(Stage):
    """A stage on which findings are watched."""

    def __init__(
        self, laboratory: lab.Lab, title: str, catalogue: dict[str, Finding], viewers: Viewers
    ) -> None:
        super().__init__(laboratory, title)
        self.catalogue, self.viewers = catalogue, viewers
        self.sightings: list[Sighting] = []

    @contextmanager
    def watch(
        self, name: str, at: Node, beside: Collection[str] = (), flags: Sequence[str] = ()
    ) -> Iterator[Watch]:
        """The finding is absent before the block, and ends after it.

        `check` asks the node `at`, with `flags`. It may list only the findings `beside` this one.
        """
        watch = Watch(self, self.catalogue[name], at, beside, flags)
        watch.is_absent(asks_check=self.catalogue[name]["source"] != "node")
        yield watch
        assert len(watch.sighting.phases) == 2, f"the scene has not seen {name}"
        watch.is_absent(asks_check=True)
        self.sightings.append(watch.sighting)


class Watch:
    def __init__(
        self, play: Play, entry: Finding, at: Node, beside: Collection[str], flags: Sequence[str]
    ) -> None:
        self.sighting = Sighting(entry)
        self._play, self._name, self._at, self._flags = play, entry["name"], at, flags
        self._tolerated = {*beside, *expected.OF_LOAD, *expected.AFTERMATH} - {self._name}
        self._has_metric = entry["source"] == "node"

    def is_absent(self, asks_check: bool) -> None:
        def attempt() -> Scrapes:
            scrapes = self._scrape()
            assert not (present := self._present(scrapes)), f"the metric has {present}"
            if asks_check:
                findings = self._judge(self.start_check())
                assert all(it["name"] != self._name for it in findings), f"check has {findings}"
            return scrapes if self._has_metric else self._scrape()

        self.sighting.phases.append(eventually(attempt, LINGER_SECONDS))

    def appears(self, subject: Subject, says: str = "", after: int = 0) -> Finding:
        """Waits for it, which can take `after` seconds."""

        def attempt() -> Finding:
            scrapes = self._scrape()
            assert self._present(scrapes) or not self._has_metric, f"the metric lacks {self._name}"
            self._is_not_hidden(scrapes)
            return self.is_in(self.start_check(), subject, says, scrapes)

        return eventually(attempt, after)

    def start_check(self, *flags: str) -> lab.Process:
        return self._play.start(self._at, "check", "--json", *self._flags, *flags)

    def is_in(
        self,
        check: lab.Process,
        subject: Subject,
        says: str = "",
        scrapes: Scrapes | None = None,
    ) -> Finding:
        findings = self._judge(check)
        own = [it for it in findings if it["name"] == self._name]
        assert own, f"check lacks {self._name}: {findings}"
        if subject is not None:
            subjects = subject if isinstance(subject, list) else [subject]
            names = sorted(it if isinstance(it, str) else it.name for it in subjects)
            assert sorted(it["subject"] for it in own) == names, own
        assert says in own[0]["text"], own
        assert own[0]["runbook"] == self.sighting.entry["alert"].lower(), own
        if scrapes and self._has_metric:
            self.sighting.subject = self._subject_in(scrapes, own[0])
        self.sighting.company = {it["name"] for it in findings} - {self._name}
        self.sighting.phases.append(scrapes if scrapes and self._has_metric else self._scrape())
        return own[0]

    def _judge(self, check: lab.Process) -> list[Finding]:
        code, report = result(check)
        findings: list[Finding] = report["findings"]
        others = [it for it in findings if it["name"] not in {self._name, *self._tolerated}]
        assert not others, f"check also has {others}"
        for it in findings:
            level = "minor" if it["muted"] else expected.level(it["name"])
            assert it["level"] == level and it["text"] and it["remedy"], it
        worst = max((expected.EXIT_CODES[it["level"]] for it in findings), default=0)
        assert code == worst, f"check exits with {code} for {findings}"
        return findings

    def _is_not_hidden(self, scrapes: Scrapes) -> None:
        """The replay holds a scrape for an hour, so a passing state must not hide the alert."""
        texts = list(filter(None, scrapes.values()))
        if other := expected.YIELDS_TO.get(self._name):
            samples = [it for text in texts for it in series.finding(text, other)]
            assert not any(it.value for it in samples), f"the metric still has {other}"
        if self._name in expected.NEEDS_ONE_VIEW:
            assert len(series.views(texts)) <= 1, "the views still differ"

    def _scrape(self) -> Scrapes:
        return {it.address: it.scrape() for it in self._play.scraped}

    def _present(self, scrapes: Scrapes) -> list[series.Sample]:
        present = []
        for text in filter(None, scrapes.values()):
            samples = series.finding(text, self._name)
            has_default = any(it.labels["subject"] == "" for it in samples)
            assert has_default == self._has_metric, f"the series of {self._name} are {samples}"
            present += [it for it in samples if it.value > 0]
        return present

    def _subject_in(self, scrapes: Scrapes, finding: Finding) -> str:
        """The label has the subject, unless that is the reporting node or has no bounded values."""
        present = self._present(scrapes)
        assert {it.labels["level"] for it in present} == {finding["level"]}, present
        subjects = {it.labels["subject"] or it.labels["node"] for it in present}
        if finding["about"] == "other" and not self._name.startswith(("uplink_", "outbox_")):
            assert all(it.labels["subject"] == "" for it in present), present
        else:
            assert finding["subject"] in subjects, f"{finding} is not in {present}"
        return max(it.labels["subject"] for it in present)


@dataclass
class Scene:
    play: Callable[[Play], None]
    findings: Sequence[str]
    seconds: int

    @property
    def name(self) -> str:
        return self.play.__name__.replace("_", " ")


SCENES: list[Scene] = []


def scene(*findings: str, seconds: int = 5) -> Callable[[Callable[[Play], None]], None]:
    """Names the findings that it watches. Scenes of many `seconds` begin first."""
    return lambda play: SCENES.append(Scene(play, findings, seconds))
