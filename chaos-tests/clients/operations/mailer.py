"""Pushes mails, and sends them with three workers, which a line on stdin can make fail.

    mailer.py INSTANCE PAUSE_SECONDS

`broken` adds a worker that fails every task, `batch` pushes mails that no worker can send, and
`outage` lets all new mails fail. `repair` ends all of these, and `close` ends the pushes. A mail
counts as received only when it is sent. It prints the events of history.py.
"""

import asyncio
import itertools
import logging
import sys
import time
from collections.abc import Coroutine
from typing import Any

import pyzmesh

INSTANCE, PAUSE_SECONDS = sys.argv[1], float(sys.argv[2])
QUEUE, WORKERS, BATCH = "mail", 3, 30


def record(event: str, kind: str = "-", id: str = "-", text: str = "") -> None:
    sys.stdout.write(f"{time.time():.4f} {event} {kind} {id} {text}\n")


class Mailer:
    def __init__(self, mesh: pyzmesh.AsyncClient) -> None:
        self.mesh, self.numbers, self.fault = mesh, itertools.count(), ""
        self.is_open = True
        self.tasks: set[asyncio.Task[None]] = set()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self.tasks.discard)

    async def push(self, kind: str) -> None:
        record("sent", kind, id := f"{INSTANCE}/{next(self.numbers)}")
        try:
            await self.mesh.push(QUEUE, kind, id)
            record("answered", kind, id)
        except Exception as error:
            record("failed", kind, id, repr(error))

    async def work(self, is_broken: bool = False) -> None:
        async def send(task: pyzmesh.Task) -> None:
            kind, id = (it.decode() for it in task.body)
            if self.fault and (kind == "failing-mail" or (is_broken and self.fault == "broken")):
                record("refused", kind, id)
                raise OSError("the mail server refuses it")
            record("received", kind, id)

        async with pyzmesh.AsyncClient() as mesh:
            await mesh.work(QUEUE, send, 4)

    def obey(self) -> None:
        line = sys.stdin.readline().strip()
        self.is_open &= line != "close"
        self.fault = line if line in ("broken", "batch", "outage") else ""
        if line == "broken":
            self.spawn(self.work(is_broken=True))
        elif line == "batch":
            for _ in range(BATCH):
                self.spawn(self.push("failing-mail"))


async def main() -> None:
    logging.disable()
    async with pyzmesh.AsyncClient() as mesh:
        mailer = Mailer(mesh)
        for _ in range(WORKERS):
            mailer.spawn(mailer.work())
        asyncio.get_running_loop().add_reader(sys.stdin, mailer.obey)
        while True:
            if mailer.is_open:
                mailer.spawn(mailer.push("failing-mail" if mailer.fault == "outage" else "mail"))
            await asyncio.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    asyncio.run(main())
