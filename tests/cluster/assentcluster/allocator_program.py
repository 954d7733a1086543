"""The replicas and clients of the allocator nemesis in Python. See ../allocator.cc for the usage.

The directory examples/allocator must be in PYTHONPATH.
"""

import asyncio
import contextlib
import itertools
import json
import logging
import os
import random
import signal
import sys
import threading
import time
from dataclasses import dataclass

import assent.machine as machine
from allocator import Pool

GROUP = "kv"
LEASE_SECONDS = 1_000_000
# The values of assent_call_status_t. The checker rejects any other error.
STATUSES = {
    machine.Invalid: 3,
    machine.Unsupported: 4,
    machine.NoResult: 6,
    machine.NotDone: 8,
    machine.OutcomeUnknown: 9,
}


@dataclass
class Pool2(Pool):
    VERSION, PREVIOUS = 2, Pool
    revocations: int = 0

    @machine.command
    def revoke(self, context: machine.Context, owner: str) -> int:
        self.release(context, owner)
        self.revocations += 1
        return self.revocations


class History:
    def __init__(self, path):
        self.fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.sequence = itertools.count(1)

    def begin_record(self, client, method, owner):
        return {
            "client": client.id,
            "sequence": next(self.sequence),
            "method": method,
            "owner": owner,
            "invoked_us": time.monotonic_ns() // 1000,
        }

    def finish_record(self, record, get_result):
        try:
            record.update(status=0, result=get_result())
        except machine.Refused as refusal:
            record.update(status=1, result=refusal.name)
        except machine.CallError as error:
            record.update(status=STATUSES.get(type(error), -1), result=str(error))
        record["returned_us"] = time.monotonic_ns() // 1000
        os.write(self.fd, f"{json.dumps(record)}\n".encode())


def serve(history, directory, version):
    cls = Pool if version == "1" else Pool2
    replica = machine.Replica(cls, GROUP, directory, checkpoint_bytes=200_000)
    client = machine.Client(Pool, replica=replica, timeout=0.5)

    def read_forever():
        while True:
            record = history.begin_record(client, "list", "")
            history.finish_record(record, lambda: client.call(Pool.list))
            time.sleep(0.02)

    threading.Thread(target=read_forever, daemon=True).start()
    replica.run()


def start_random_call(history, client):
    (method,) = random.choices(("allocate", "release", "revoke", "list"), (9, 6, 2, 3))
    owner = "" if method == "list" else random.choice("abcde")
    arguments = {"allocate": (owner, LEASE_SECONDS), "list": ()}.get(method, (owner,))
    record = history.begin_record(client, method, owner)
    future = client.call(getattr(Pool, method, method), *arguments)
    future.add_done_callback(lambda _: history.finish_record(record, future.result))
    return future


async def make_calls(history, window):
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    with machine.AsyncClient(Pool, GROUP, timeout=1.5) as client:
        is_available = True
        while not stopping.is_set():
            await asyncio.sleep(random.uniform(0, 0.04))
            # Each unknown outcome multiplies the work of the checker, so they must not accumulate.
            if not is_available:
                with contextlib.suppress(machine.NotDone):
                    await client.call(Pool.list)
                    is_available = True
                continue
            calls = [start_random_call(history, client) for _ in range(window)]
            # Large commands without an effect make the replicas checkpoint and the ledger compact.
            if window > 1:
                calls.append(client.call(Pool.release, "x" * 20_000))
            results = await asyncio.gather(*calls, return_exceptions=True)
            is_available = not any(isinstance(item, machine.OutcomeUnknown) for item in results)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    if sys.argv[2] == "serve":
        serve(History(sys.argv[1]), *sys.argv[3:])
    else:
        random.seed(int(sys.argv[4]))
        asyncio.run(make_calls(History(sys.argv[1]), int(sys.argv[3])))
