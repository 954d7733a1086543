#!/usr/bin/python3
"""A job queue in which each job completes exactly once, even if workers are killed.

usage: worker.py add TEXT...   add jobs to the queue
       worker.py work          process jobs until none is left

A worker holds a job's lock while it works, so no two workers process the same job. One transaction
checks that the lock is still held, stores the result and removes the job. If a worker is killed,
another worker starts the job again, but only one result is stored.
"""

import os
import sys
import time
from contextlib import suppress

from assent import CompareFailed, LockLost, LockTaken, NotDone, Op, OutcomeUnknown, Store

COUNT = "queue/count"


def add(store: Store, text: str) -> None:
    while True:
        count = store.get(COUNT)
        number = int(count.value) + 1 if count else 1
        unchanged = Op.if_version(COUNT, count.version if count else 0)
        with suppress(CompareFailed):
            store.txn([unchanged, Op.put(COUNT, str(number)), Op.put(f"queue/job/{number}", text)])
            return


def do(job: bytes) -> bytes:
    """Simulates the work for one job and returns its result."""
    time.sleep(0.2)
    return job.upper()


def attempt(store: Store, key: str) -> None:
    """Processes one job, unless another worker is processing it or has finished it."""
    number = key.removeprefix("queue/job/")
    with suppress(LockTaken), store.lock(key, timeout=0, ttl=3) as lock:
        if job := store.get(key):
            result = b"%s by %d" % (do(job.value), os.getpid())
            store.txn([Op.if_held(lock), Op.delete(key), Op.put(f"queue/done/{number}", result)])
            print("done", number, flush=True)


def work(store: Store) -> None:
    while True:
        try:
            if not (jobs := store.scan("queue/job/")):
                return
            for job in jobs:
                attempt(store, job.key.decode())
        except (LockLost, NotDone, OutcomeUnknown) as error:
            # The next scan shows whether the job was completed.
            print(error, file=sys.stderr)
        time.sleep(0.2)  # Other workers hold the remaining jobs, but may be killed.


def main(verb: str = "", *texts: str) -> None:
    with Store() as store:
        if verb == "add":
            for text in texts:
                add(store, text)
        elif verb == "work":
            work(store)
        else:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
