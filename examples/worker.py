#!/usr/bin/python3
"""A queue of jobs, each done once by one of several workers on any hosts, however often they are killed.

usage: worker.py add TEXT...   puts jobs into the queue
       worker.py work          does jobs until none is left

A worker holds a job's claim while it works, so no two work on the same. Its result counts only if the claim is still its own, and the
job leaves the queue in the same txn. So a job may be begun twice, by one that is killed and by the next, but it is done once.
"""

import asyncio
import os
import sys
from typing import Optional

from assent import AssentError, Client
from assent_kv import Claim, Taken, delete, get, if_absent, if_claim, if_value, put, txn

COUNT = b"queue/count"


async def value_of(client: Client, key: bytes) -> Optional[bytes]:
    return (await txn(client, [get(key)])).found[0].value


async def add(client: Client, text: str) -> None:
    while True:
        count = await value_of(client, COUNT)
        number = int(count or 0) + 1
        unchanged = if_value(COUNT, count) if count else if_absent(COUNT)
        if (await txn(client, [unchanged, put(COUNT, b"%d" % number), put(b"queue/job/%d" % number, text.encode())])).done:
            return


async def do(job: bytes) -> bytes:
    """The work itself."""
    await asyncio.sleep(0.2)
    return job.upper()


async def attempt(client: Client, number: int) -> bool:
    """True: the job has left the queue."""
    key = b"queue/job/%d" % number
    try:
        async with Claim(client, key.decode(), ttl_ms=3000, wait=False) as claim:
            job = await value_of(client, key)
            if job is None:
                return True
            result = b"%s by %d" % (await do(job), os.getpid())
            finished = await txn(client, [if_claim(claim), delete(key), put(b"queue/done/%d" % number, result)])
            if finished.done:
                print("done", number, flush=True)
            return finished.done
    except Taken:
        return False
    except AssentError as error:  # no majority, say: the next attempt finds out what became of it
        print(f"job {number}: {error}", file=sys.stderr)
        return False


async def work(client: Client) -> None:
    left = list(range(1, int(await value_of(client, COUNT) or 0) + 1))
    while left := [number for number in left if not await attempt(client, number)]:
        await asyncio.sleep(0.2)  # others are at them, and may be killed


async def main(verb: str = "", *texts: str) -> None:
    async with Client() as client:
        if verb == "add":
            for text in texts:
                await add(client, text)
        elif verb == "work":
            await work(client)
        else:
            sys.exit(__doc__)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
