"""One address for programs that know no other: `relay.py PORT` hands each connection to the first node that takes it.

The nodes are those of S3_ENDPOINTS. It is what a proxy or a floating address does for people.
"""

import asyncio
import os
import sys

NODES = [endpoint.removeprefix("http://").split(":") for endpoint in os.environ["S3_ENDPOINTS"].split()]


async def copy(reader, writer):
    """Passes on what comes until either side is gone."""
    try:
        while some := await reader.read(1 << 16):
            writer.write(some)
            await writer.drain()
    except OSError:
        pass
    finally:
        writer.close()


async def serve(reader, writer):
    """One connection of a client."""
    for host, port in NODES:
        try:
            there = await asyncio.open_connection(host, int(port))
        except OSError:
            continue
        await asyncio.gather(copy(reader, there[1]), copy(there[0], writer))
        return
    writer.close()


async def main():
    """Serves until it is killed."""
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]))
    await server.serve_forever()


asyncio.run(main())
