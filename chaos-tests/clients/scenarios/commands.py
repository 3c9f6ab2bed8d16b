"""The adapter for the commands: each operation of clients.py is a process."""

import itertools
import json
import re
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from lab import Lab, Process

from .clients import Client, Operation

PAUSE = 0.02
# It reports on stderr, which it shares with its worker. A group's message begins with its topic.
HANDLER = """
body=$(tail -n 1); echo "event delivery $TASK_DELIVERY" >&2; echo "event begin $body" >&2
case $body in
hold*) until [ -e "$GATE" ]; do sleep 0.05; done ;;
fail) exit 1 ;;
large) head -c 2000000 /dev/zero ;;
esac
echo "$body"; echo "event end $body" >&2
"""
FLAGS = {
    "id": "--id={}",
    "key": "--idempotency-key={}",
    "timeout": "--timeout={}s",
    "deadline": "--deadline={}s",
    "concurrency": "--concurrency={}",
    "group": "--group={}",
}
WORDS = {
    "call": ["call", "--json"],
    "push": ["push", "--ack"],
    "track": ["push", "--track", "--json"],
    "revoke": ["queue", "--json", "cancel"],
    "publish": ["pub", "--ack", "--json"],
    "unacked": ["pub"],
    "get": ["get", "--json"],
    "delete": ["delete", "--yes"],
    "subscribe": ["sub", "--json"],
    "follow": ["sub", "--json"],
    "serve": ["serve", f"--command={HANDLER}"],
    "work": ["work", f"--command={HANDLER}"],
}
# What the commands say on stderr, and the events that it stands for.
NOTICES = {
    r"^event (\w+) (.*)": r"\1 \2",
    r"^the group \w+ (new|continued)": r"group \1",
    r"^subscribed": "ready ",
    r"missing here .* (\d+) in all": r"dropped \1",
}


class Commands(Client):
    def __init__(self, lab: Lab, title: str, variables: Mapping[str, str]) -> None:
        super().__init__(lab, title, variables)
        self._processes: list[tuple[str, Process]] = []

    def _begin(self, operation: Operation, verb: str, keys: dict[str, str]) -> None:
        if verb == "stop":
            for name, process in self._processes:
                if name in ("serve", "work"):
                    process.popen.terminate()
            operation.events.append(("ok", ""))
            return
        words = [*WORDS[keys.get("of", verb)], *keys["name"].split(",")]
        words += [keys["body"]] if "body" in keys else []
        words += [flag.format(keys[key]) for key, flag in FLAGS.items() if key in keys]
        if verb == "work" and "group" in keys:
            # A member prints its messages, and acks each when it is printed.
            words[:2] = WORDS["subscribe"]
        cursor_file = self.lab.folder / f"{uuid.uuid4()}.cursor"
        if verb == "follow":
            words.append(f"--cursor-file={cursor_file}")
            if keys.get("after") == "now":
                words.append("--from-now")
            elif "after" in keys:
                cursor_file.write_text(keys["after"])
        process = self.lab.start(f"{self.title}-{verb}", [self.lab.zmesh, *words], self.variables)
        self._processes.append((verb, process))
        command = Command(operation, verb, process, cursor_file)
        if verb in ("series", "unacked"):
            is_answered = keys.get("of") in ("call", "publish")
            _in_thread(lambda: command.feed(self._series(keys), is_answered))
        _in_thread(command.follow)

    def _series(self, keys: dict[str, str]) -> Iterator[str]:
        for number in range(int(keys["count"])) if "count" in keys else itertools.count():
            if "count" not in keys:
                time.sleep(PAUSE)
                if Path(self.variables["GATE"]).exists():
                    return
            yield str(number).ljust(int(keys.get("size", 0)))

    def kill(self) -> None:
        for _, process in self._processes:
            process.popen.kill()


class Command:
    """Turns the output of a command into events."""

    def __init__(
        self, operation: Operation, verb: str, process: Process, cursor_file: Path
    ) -> None:
        self._events, self._verb, self._process = operation.events, verb, process
        self._result = self._error = ""
        self._cursor_file, self._sent = cursor_file, 0

    def feed(self, lines: Iterable[str], is_answered: bool) -> None:
        with suppress(BrokenPipeError):
            for line in lines:
                self._process.tell(line)
                self._sent += 1
                # The command waits for each answer, so further lines would only pile up.
                while is_answered and self._sent > len(self._process.lines) + 1:
                    if not self._process.runs():
                        return
                    time.sleep(PAUSE)
            self._process.end_input()

    def follow(self) -> None:
        process, seen, runs = self._process, 0, True
        with process.log.open() as stderr:
            while runs:
                time.sleep(0.03)
                if not (runs := process.runs()):
                    process.wait()
                for line in stderr.readlines():
                    self._read_notice(line)
                for line in process.lines[seen:]:
                    self._read_output(line)
                    seen += 1
        # A cancellation that is too late has a result, and the exit code 1.
        if process.popen.returncode and not (self._verb == "revoke" and self._result):
            self._events.append(("error", self._error or f"exit {process.errors()[-400:]}"))
        else:
            self._events.append(("ok", str(self._sent) if self._sent else self._result))

    def _read_notice(self, line: str) -> None:
        for pattern, template in NOTICES.items():
            if found := re.search(pattern, line):
                event, text = found.expand(template).split(" ", 1)
                if self._verb == "follow":
                    text = self._cursor_file.read_text().strip()
                is_member = (self._verb, event) == ("work", "ready")
                self._events.append(("joined" if is_member else event, text))

    def _read_output(self, line: str) -> None:
        match self._verb, json.loads(line) if line.startswith("{") else None:
            case _, {"error": code, "text": text, **rest}:
                self._events.append(("id", str(rest.get("id", ""))))
                self._error = f"{code} {text}"
            case "call", {"frames": [*_, reply]}:
                self._result = reply
            case ("track", {"id": result}) | ("revoke", {"outcome": result}):
                self._result = result or ""
            case "publish", {"receivers": receivers}:
                self._result = str(receivers)
            case "subscribe", {"frames": [*_, body]}:
                self._events.append(("message", body.strip()))
            case "follow", {"frames": [*_, body], "cursor": cursor}:
                self._events.append(("entry", f"{cursor} {body.strip()}"))
            case "follow", {"gap": True, "cursor": cursor}:
                self._events.append(("gap", cursor))
            case "work", {"frames": [*_, body]}:
                self._events.extend([("begin", body), ("end", body)])
            case "get", {"values": values}:
                self._result = " ".join(f"{it['topic']}={it['messages'][-1][-1]}" for it in values)


def _in_thread(function: Callable[[], None]) -> None:
    threading.Thread(target=function, daemon=True).start()
