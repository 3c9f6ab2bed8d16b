# An asyncio server and its client, which survive the loss of a node. Run `zmesh dev`, then:
#   python3 upper.py [127.0.0.1:5565 127.0.0.1:5575]
import asyncio
import sys

import pyzmesh


async def upper(body: list[bytes]) -> bytes:
    return body[0].upper()


async def main() -> None:
    async with pyzmesh.AsyncClient(sys.argv[1:] or ["127.0.0.1:5565", "127.0.0.1:5575"]) as mesh:
        server = asyncio.create_task(mesh.serve("upper", upper, 10, cancel_at_deadline=True))
        while not server.done():
            print(await mesh.call("upper", "hello", retry=True), flush=True)
            await asyncio.sleep(0.1)


asyncio.run(main())
