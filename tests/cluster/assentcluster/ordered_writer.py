"""Pipelines numbered writes through one handle until the file in argv[1] exists.

Prints a line after each 1,000 confirmed writes. Fails unless all are confirmed in sender order.
"""

import asyncio
import os
import sys
from collections import deque

from assent.asyncio import Store

WINDOW = 256


async def main():
    async with Store(timeout=60) as store:
        in_flight = deque()
        confirmed = last_index = 0
        while not os.path.exists(sys.argv[1]):
            while len(in_flight) < WINDOW:
                value = str(confirmed + len(in_flight)).encode()
                in_flight.append(asyncio.create_task(store.put("key", value)))
            reply = await in_flight.popleft()
            assert (
                reply.index > last_index
            ), f"write {confirmed} must follow index {last_index}: {reply}"
            confirmed, last_index = confirmed + 1, reply.index
            if confirmed % 1000 == 0:
                print(confirmed, flush=True)
        await asyncio.gather(*in_flight)


asyncio.run(main())
