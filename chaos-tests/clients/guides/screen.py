"""Compares the output of a command with the lines that a page shows."""

import re

from lab import Process

OMISSION = "…"
# Pages give nodes and workers these process ids.
EXAMPLE_PID = re.compile(r"\b4100(\d)\b")
# The id of a task or a request, and a duration.
VARYING = re.compile(r"\b[0-9a-f]{16}(-[0-9a-f]+){2}|\b[\d.]+ ?[mµ]?s\b")


def _normalized(line: str) -> str:
    return VARYING.sub("VARYING", " ".join(line.split()))


def _pattern(shown: str) -> re.Pattern[str]:
    pattern = re.escape(_normalized(shown)).replace(OMISSION, ".*")
    return re.compile(EXAMPLE_PID.sub(r"(?P<PID\1>\\d+)", pattern))


class Screen:
    """A page must show all of stdout, in order. It can leave out warnings on stderr."""

    def __init__(self, process: Process, may_repeat: bool) -> None:
        self.process = process
        self.shown: list[str] = []
        # The real process ids, by their placeholders such as PID1.
        self.pids: dict[str, str] = {}
        self._may_repeat = may_repeat

    def agrees(self, is_complete: bool) -> bool:
        """Unless `is_complete`, the command may be ahead of the page."""
        output = [_normalized(it) for it in self.process.lines if it.strip()]
        if self._may_repeat:
            output = list(dict.fromkeys(output))
        errors = map(_normalized, self.process.errors().splitlines())
        skips = False
        for shown in self.shown:
            if shown != OMISSION:
                pattern = _pattern(shown)
                if not (self._take(output, pattern, skips) or any(map(pattern.fullmatch, errors))):
                    return False
            skips = shown == OMISSION
        return skips or not (is_complete and output)

    def shows_error(self) -> bool:
        """Whether the page shows just what the command has written to stderr."""
        error = _normalized(self.process.errors())
        return bool(error) and error == _normalized(" ".join(self.shown))

    def _take(self, output: list[str], pattern: re.Pattern[str], skips: bool) -> bool:
        for index, line in enumerate(output if skips else output[:1]):
            if found := pattern.fullmatch(line):
                self.pids |= found.groupdict()
                del output[: index + 1]
                return True
        return False

    def __str__(self) -> str:
        printed = ["-- stdout:", *self.process.lines, "-- stderr:", self.process.errors()[-2000:]]
        return "\n".join(["-- the page shows:", *self.shown, *printed])
