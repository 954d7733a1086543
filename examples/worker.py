#!/usr/bin/python3
"""A job queue in which each job completes exactly once, even if workers are killed.

usage: worker.py add TEXT...   add jobs to the queue
       worker.py work          process jobs until none is left

A worker holds a job's claim while it works, so no two workers process the same job. One transaction
checks that the claim is still held, stores the result and removes the job. If a worker is killed,
another worker starts the job again, but only one result is stored.
"""

import asyncio
import os
import sys
from typing import Optional

from assent import Client, LibraryError
from assent.kv import Claim, ClaimTaken, delete, get, if_absent, if_claim, if_value, put, txn

COUNT = b"queue/count"


async def value_of(client: Client, key: bytes) -> Optional[bytes]:
    return (await txn(client, [get(key)])).found[0].value


async def add(client: Client, text: str) -> None:
    while True:
        count = await value_of(client, COUNT)
        number = int(count or 0) + 1
        unchanged = if_value(COUNT, count) if count else if_absent(COUNT)
        if (
            await txn(
                client,
                [
                    unchanged,
                    put(COUNT, b"%d" % number),
                    put(b"queue/job/%d" % number, text.encode()),
                ],
            )
        ).succeeded:
            return


async def do(job: bytes) -> bytes:
    """Simulates the work for one job and returns its result."""
    await asyncio.sleep(0.2)
    return job.upper()


async def attempt(client: Client, number: int) -> bool:
    """Tries to process one job. Returns True if the job is no longer in the queue."""
    key = b"queue/job/%d" % number
    try:
        async with Claim(client, key.decode(), ttl_ms=3000, wait=False) as claim:
            job = await value_of(client, key)
            if job is None:
                return True
            result = b"%s by %d" % (await do(job), os.getpid())
            finished = await txn(
                client, [if_claim(claim), delete(key), put(b"queue/done/%d" % number, result)]
            )
            if finished.succeeded:
                print("done", number, flush=True)
            return finished.succeeded
    except ClaimTaken:
        return False
    except LibraryError as error:  # the next attempt finds out whether the job was completed
        print(f"job {number}: {error}", file=sys.stderr)
        return False


async def work(client: Client) -> None:
    left = list(range(1, int(await value_of(client, COUNT) or 0) + 1))
    while left := [number for number in left if not await attempt(client, number)]:
        await asyncio.sleep(0.2)  # other workers hold the remaining jobs, but may be killed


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
