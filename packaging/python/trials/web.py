"""The FastAPI application of gunicorn_kills.py. Both clients are used before the fork."""

import asyncio

from fastapi import FastAPI

import pyzmesh

app, mesh, blocking = FastAPI(), pyzmesh.AsyncClient(), pyzmesh.Client()
blocking.publish("S.a", "value")
asyncio.run(mesh.get("S.a"))


@app.get("/loop/{number}")
async def in_loop(number: str) -> list[bytes]:
    await mesh.push("jobs", number)
    return await mesh.call("echo", number, retry=True) + (await mesh.get("S.a"))[b"S.a"]


@app.get("/thread/{number}")
def in_thread(number: str) -> list[bytes]:
    blocking.push("jobs", number)
    return blocking.call("echo", number, retry=True) + blocking.get("S.a")[b"S.a"]
