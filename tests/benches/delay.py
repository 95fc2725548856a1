"""Forwards the loopback port 8000 to 9000, and delays each direction by half of a round trip of ARGV[1] ms."""

import asyncio
import sys
import time
from contextlib import closing, suppress

ONE_WAY = float(sys.argv[1]) / 2000


async def forward(reader, writer):
    on_the_way = asyncio.Queue(256)

    async def receive():
        with suppress(ConnectionError):
            while data := await reader.read(1 << 18):
                await on_the_way.put((time.monotonic() + ONE_WAY, data))
        await on_the_way.put(None)

    receiving = asyncio.create_task(receive())
    with suppress(ConnectionError), closing(writer):
        while piece := await on_the_way.get():
            due, data = piece
            await asyncio.sleep(due - time.monotonic())
            writer.write(data)
            await writer.drain()
    receiving.cancel()


async def connect(from_client, to_client):
    from_server, to_server = await asyncio.open_connection("127.0.0.1", 9000)
    await asyncio.gather(forward(from_client, to_server), forward(from_server, to_client))


async def main():
    server = await asyncio.start_server(connect, "127.0.0.1", 8000)
    await server.serve_forever()


asyncio.run(main())
