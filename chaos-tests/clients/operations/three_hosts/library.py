"""The program on pyzmesh of one host, and its worker for long jobs.

    library.py HOST SOURCE JOB_SECONDS

It receives from the host SOURCE, and prints the events of ledger.py.
"""

import asyncio
import itertools
import json
import sys
import time
from collections.abc import Awaitable, Callable

import pyzmesh

HOST, SOURCE, JOB_SECONDS = sys.argv[1], sys.argv[2], float(sys.argv[3])
NODE, PAUSE_SECONDS = "127.0.0.1:5555", 0.1


def record(event: str, message: str) -> None:
    sys.stdout.write(json.dumps([(event, message, time.monotonic())]) + "\n")


async def repeat(kind: str, send: Callable[[str, str], Awaitable[object]]) -> None:
    for number in itertools.count():
        record("sent", message := f"{kind} {HOST} {number}")
        try:
            await send(f"{kind}.{HOST}", message)
            record(f"{kind}-answer", message)
        except pyzmesh.Error as error:
            record("failed", f"{message}: {error!r}")
        await asyncio.sleep(PAUSE_SECONDS)


async def echo(body: list[bytes]) -> list[bytes]:
    return body


async def send_mail(task: pyzmesh.Task) -> None:
    record("worker", task.body[0].decode())


async def do_job(task: pyzmesh.Task) -> None:
    record("begun", task.body[0].decode())
    await asyncio.sleep(JOB_SECONDS)
    record("finished", task.body[0].decode())


async def main() -> None:
    mesh = pyzmesh.AsyncClient(NODE)

    async def call(service: str, message: str) -> object:
        # The only server is away while its node restarts. Any other error counts.
        while True:
            try:
                return await mesh.call(service, message)
            except pyzmesh.NoWorker:
                await asyncio.sleep(PAUSE_SECONDS)

    async def read_news() -> None:
        async for _, message in await mesh.subscribe(f"news.{SOURCE}"):
            record("subscriber", message.decode())

    await asyncio.gather(
        repeat("news", mesh.publish),
        repeat("mail", mesh.push),
        repeat("call", call),
        read_news(),
        mesh.serve(f"call.{SOURCE}", echo),
        mesh.work(f"mail.{SOURCE}", send_mail, 10),
        pyzmesh.AsyncClient(NODE).work(f"job.{HOST}", do_job),
    )


if __name__ == "__main__":
    asyncio.run(main())
