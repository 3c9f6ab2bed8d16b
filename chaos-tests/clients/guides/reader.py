"""Saves the files of a page, and types its commands into their terminals."""

import os
import re
import signal
import sys
from collections.abc import Callable
from pathlib import Path

from lab import Lab, until

from .screen import Screen

BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
# The installation, which needs the network, commands for real hosts, and a crontab.
NOT_RUN = {"sh", "text"}
# The commands of this terminal end by themselves.
MAIN = "main"
# These commands change nothing, so a reader can repeat them until the mesh has caught up.
QUERY = re.compile(r"uniq |zmesh (check|edges|get|members|queues|queue (dead|in-flight|tasks))\b")
KILL = re.compile(r"\$ kill (?:-9 )?(PID\d)")


class Reader:
    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._screens: dict[str, Screen] = {}
        self._pids: dict[str, str] = {}
        programs = lab.folder / "bin"
        programs.mkdir()
        (programs / "zmesh").symlink_to(lab.zmesh)
        self._path = f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"

    def follow(self, page: Path) -> None:
        text = page.read_text("utf-8")
        for block in BLOCK.finditer(text):
            if block[1] not in NOT_RUN:
                title, _, body = block[2].partition("\n")
                line = text.count("\n", 0, block.start()) + 1
                print(f"{page.name}:{line}: {title}", flush=True)
                assert title.startswith("# "), "a block must name its file or terminal"
                self._do(block[1], title.removeprefix("# "), body)
        assert self._screens, f"{page} has no commands"
        for terminal, screen in self._screens.items():
            assert screen.agrees(is_complete=True), screen
            assert terminal == MAIN or screen.process.runs(), f"{terminal} has ended\n{screen}"

    def _do(self, language: str, name: str, body: str) -> None:
        if language == "console":
            for step in re.split(r"^(?=\$ |\^C$)", body, flags=re.MULTILINE):
                if lines := [it for it in step.splitlines() if it]:
                    self._step(name.removeprefix("terminal: "), lines)
        elif language == "diff":
            _edit(self._lab.folder / name, body)
        else:
            (self._lab.folder / name).write_text(body, "utf-8")

    def _step(self, terminal: str, lines: list[str]) -> None:
        if lines == ["^C"]:
            screen = self._screens[terminal]
            assert screen.process.runs(), f"{terminal} has ended\n{screen}"
            screen.process.popen.send_signal(signal.SIGINT)
            self._close(terminal)
        elif not lines[0].startswith("$ "):
            self._read(terminal, lines)
        elif terminal == MAIN:
            self._run(lines[0].removeprefix("$ "), lines[1:])
            if killed := KILL.fullmatch(lines[0]):
                self._close_terminal_of(int(self._pids[killed[1]]))
        else:
            assert terminal not in self._screens, f"the terminal {terminal} is busy"
            self._start(terminal, "exec " + lines[0].removeprefix("$ "))
            self._read(terminal, lines[1:])

    def _close(self, terminal: str) -> None:
        screen = self._screens.pop(terminal)
        screen.process.wait()
        assert screen.agrees(is_complete=True), screen

    def _close_terminal_of(self, pid: int) -> None:
        """Does nothing for a node of `zmesh dev`, which has no terminal of its own."""
        for terminal, screen in list(self._screens.items()):
            if screen.process.popen.pid == pid:
                self._close(terminal)

    def _start(self, terminal: str, command: str) -> Screen:
        command = re.sub(r"\bPID\d\b", lambda it: self._pids[it[0]], command)
        process = self._lab.start(terminal, ["sh", "-c", command], {"PATH": self._path})
        # After a fault, a worker can get a task again, and a subscriber a last value.
        self._screens[terminal] = Screen(process, may_repeat=terminal != MAIN)
        return self._screens[terminal]

    def _run(self, command: str, shown: list[str]) -> None:
        def agrees() -> bool:
            screen = self._start(MAIN, command)
            screen.shown += shown
            has_ended_as_shown = screen.process.wait() == 0 or screen.shows_error()
            return has_ended_as_shown and screen.agrees(is_complete=True)

        if QUERY.match(command):
            self._wait(MAIN, agrees)
        else:
            assert agrees(), f"{command}\n{self._screens[MAIN]}"

    def _read(self, terminal: str, shown: list[str]) -> None:
        screen = self._screens[terminal]
        screen.shown += shown
        self._wait(terminal, lambda: screen.agrees(is_complete=False))

    def _wait(self, terminal: str, agrees: Callable[[], bool]) -> None:
        try:
            until(f"the output of the terminal {terminal}", agrees)
        except AssertionError:
            print(self._screens[terminal])
            raise
        self._pids |= self._screens[terminal].pids


def _edit(file: Path, diff: str) -> None:
    lines = diff.splitlines(keepends=True)
    old, new = ("".join(it[1:] for it in lines if it[0] != sign) for sign in "+-")
    text = file.read_text("utf-8")
    assert text.count(old) == 1, f"{file.name} must contain this once: {old}"
    file.write_text(text.replace(old, new), "utf-8")
