"""One interface to all clients.

A library runs in an adapter, which reads lines `NUMBER OPERATION KEY=VALUE…` and prints lines
`NUMBER EVENT TEXT`. Operations run at once. Each ends with the event `ok RESULT`, or with
`error CODE TEXT`. `name` is the topic, queue or service, and times are in seconds.

| operation       | keys                            | events and result                         |
|-----------------|---------------------------------|-------------------------------------------|
| call            | body, deadline, timeout         | the reply. `id ID` precedes an error      |
| push, publish   | body, id, key, timeout          | for publish, the number of receivers      |
| track           | body, id, key, timeout          | pushes, and returns the id of the task    |
| revoke          | body: the id of a task          | cancels it, and returns the outcome       |
| unacked         | count, size, unflushed          | ends when a node has read the messages    |
| flush           |                                 | waits for the `unflushed` messages        |
| series          | of, count, size, timeout        | the number of messages                    |
| burst           | of, count                       | begins to send, and closes at once        |
| get, value      |                                 | `TOPIC=VALUE…`; the value or `none`       |
| delete          |                                 |                                           |
| subscribe       | drain                           | `ready`, `message BODY`, `dropped COUNT`  |
| watch           |                                 | `value TOPIC=VALUE`, `deleted`, `current` |
| follow          | after, timeout                  | `ready`, `entry CURSOR BODY`, `gap`       |
| serve           | concurrency, cancels            | `deadline SECONDS`, `begin BODY`, `end`   |
| work            | concurrency, group, sticky      | `joined`, `begin BODY`, `delivery`, `end` |
| stop            | grace                           | stops all workers                         |
| status          |                                 | `STATE REASON`                            |
| events          |                                 | `status STATE`, `gap PREFIX`; never ends  |
| fixture         | body                            | the body, after a restart of a test mesh  |
| cancel          | number                          | cancels that operation                    |

A series sends the numbers from 0 with `call`, `push` or `publish`, and none waits for an earlier
one. Without a count, it goes on until the gate opens, with at most 20 open operations. Otherwise
its backlog would grow without end on a slow machine. A subscription with `drain` reads nothing
until the gate opens. The gate is the file that the variable GATE names.

The events `ready` and `gap` of a follower have its cursor as their text.

The name of a subscription or a group can have several prefixes, with commas between them.

A handler returns its body. It waits for the gate if the body begins with `hold`, fails for `fail`,
fails only in the first delivery of `flaky`, and returns 2 MB for `large`. If it is cancelled at the
gate, the event is `cancelled`. With `cancels`, a service cancels its handlers at their deadlines.
The event `deadline` has the time that is left, or `none`.

`fixture` starts three nodes with the library's test fixture and the settings of `zmesh init`. It
pushes a task at the first node, restarts each node in turn, and takes the task with the same
client. TEST_ZMESH names the program.

A library logs to stderr, at its level for information.
"""

import itertools
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path

from lab import Lab, until

HERE = Path(__file__).parent


class Operation:
    def __init__(self, number: int, title: str) -> None:
        self.number, self.title = number, title
        self.events: list[tuple[str, str]] = []

    def texts(self, event: str) -> list[str]:
        return [text for name, text in self.events if name == event]

    def has_ended(self) -> bool:
        return any(name in ("ok", "error") for name, _ in self.events)

    def expect(self, event: str, count: int = 1) -> list[str]:
        """Waits for this number of events, and returns the texts of all."""

        def is_over() -> bool:
            return len(self.texts(event)) >= count or self.has_ended()

        until(f"{count} of `{event}` from `{self.title}`", is_over)
        assert len(self.texts(event)) >= count, f"`{self.title}` has ended: {self.events[-3:]}"
        return self.texts(event)

    def values(self) -> dict[str, str]:
        """The state of a watch."""
        changes = (text.partition("=") for it, text in self.events if it in ("value", "deleted"))
        last = {topic: value for topic, _, value in changes}
        return {topic: value for topic, value in last.items() if value}

    def expect_value(self, topic: str, value: str) -> None:
        until(f"{topic}={value} from `{self.title}`", lambda: self.values().get(topic) == value)

    def followed(self, count: int) -> list[str]:
        """Waits for this number of a follower's messages. Returns the bodies, and each `gap`."""
        self.expect("entry", count)
        entries = (it for it in self.events if it[0] in ("entry", "gap"))
        return [name if name == "gap" else text.partition(" ")[2] for name, text in entries]

    def result(self) -> str:
        return self.expect("ok")[0]

    def error(self) -> tuple[str, str]:
        code, _, text = self.expect("error")[0].partition(" ")
        return code, text


class Client(ABC):
    """`variables` configure it. Libraries also read CLIENT_NAME and PUBLISH_BUFFER, in bytes."""

    def __init__(self, lab: Lab, title: str, variables: Mapping[str, str]) -> None:
        self.lab, self.title, self.variables = lab, title, variables
        self._numbers = itertools.count()

    def start(self, verb: str, name: str = "", **keys: object) -> Operation:
        operation = Operation(next(self._numbers), f"{verb} {name}".strip())
        self._begin(operation, verb, {"name": name} | {k: str(v) for k, v in keys.items()})
        return operation

    def do(self, verb: str, name: str = "", **keys: object) -> str:
        return self.start(verb, name, **keys).result()

    @abstractmethod
    def _begin(self, operation: Operation, verb: str, keys: dict[str, str]) -> None: ...

    @abstractmethod
    def kill(self) -> None: ...

    def log(self) -> list[str]:
        """The lines that a library has logged."""
        raise NotImplementedError


class Library(Client):
    def __init__(self, lab: Lab, title: str, variables: Mapping[str, str]) -> None:
        super().__init__(lab, title, variables)
        self._operations: dict[str, Operation] = {}
        self._process = lab.start(title, self._adapter(), variables, self._read)

    @abstractmethod
    def _adapter(self) -> list[str | Path]: ...

    def _begin(self, operation: Operation, verb: str, keys: dict[str, str]) -> None:
        self._operations[str(operation.number)] = operation
        words = (f"{key}={value}" for key, value in keys.items())
        self._process.tell(" ".join([str(operation.number), verb, *words]))

    def _read(self, line: str) -> None:
        number, event, text = line.split(" ", 2)
        self._operations[number].events.append((event, text))

    def kill(self) -> None:
        self._process.popen.kill()

    def log(self) -> list[str]:
        return self._process.errors().splitlines()


class Pyzmesh(Library):
    def _adapter(self) -> list[str | Path]:
        return [sys.executable, HERE / "adapter.py"]


class Rust(Library):
    def _adapter(self) -> list[str | Path]:
        return [self.lab.rust_program("adapter")]


class Go(Library):
    def _adapter(self) -> list[str | Path]:
        return [self.lab.go_program("adapter")]
