"""The application without a store in the test matrix. Its only effect is a line for each event.

Usage: subscriber.py FILE
"""

import asyncio
import os
import signal
import sys

import assent


async def record_events(file):
    async with assent.Client("kv") as client:
        await client.join("matrix", subscribe=True)
        print("joined", os.getpid(), file=file, flush=True)
        async for event in client.events():
            if event.kind == assent.MemberEventKind.GAP:
                print("gap", event.gap_from, event.index, file=file, flush=True)
            if event.kind == assent.MemberEventKind.MESSAGE:
                head = event.data.decode().split()[:3]
                numbers = event.index, event.fencing_number, int(event.may_be_repeated)
                print("message", *numbers, *head, file=file, flush=True)


async def main():
    with open(sys.argv[1], "a", encoding="ascii") as file:
        while True:
            try:
                await record_events(file)
            except assent.LibraryError as error:
                print(error, flush=True)
                await asyncio.sleep(0.2)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    asyncio.run(main())
