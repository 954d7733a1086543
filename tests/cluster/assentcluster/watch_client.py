"""A client of the watch nemesis, which prints its observations as lines of JSON.

Usage: watch_client.py NAME SEED. After SIGTERM, the client finishes its last command and prints
"done". Its watches continue until it is killed.
"""

import json
import os
import random
import signal
import sys
import threading
from contextlib import suppress

from assent.machine import Client, NoResult, NotDone, OutcomeUnknown

COUNTERS = ("a", "b", "c")
is_stopping = threading.Event()


def report(*fields):
    os.write(1, (json.dumps(fields) + "\n").encode())


def follow(client, *query):
    for change in client.watch(*query):
        if not change.is_contact_lost:
            kind = "regained" if change.is_contact_regained else "watched"
            report("restored" if change.is_restored else kind, query[-1], change.value)


def add_once(rng, key, counter):
    """Each attempt has a new client, and often a timeout that is too short."""
    while True:
        with Client(object, "kv", timeout=rng.choice((0.01, 0.02, 0.3, 2))) as client:
            try:
                return client.call_idempotent(key, "add", counter)
            except (OutcomeUnknown, NoResult):
                report("unknown")
            except NotDone:
                is_stopping.wait(0.02)


def main():
    name, rng = sys.argv[1], random.Random(sys.argv[2])
    signal.signal(signal.SIGTERM, lambda *_: is_stopping.set())
    threading.excepthook = lambda failure: (report("failed", repr(failure.exc_value)), os._exit(1))
    client = Client(object, "kv", timeout=2)
    for query in (("total",), *(("get", counter) for counter in COUNTERS)):
        threading.Thread(target=follow, args=(client, *query), daemon=True).start()
    operations = []
    while not is_stopping.is_set():
        if not operations or rng.random() < 0.8:
            operations.append((f"{name}-{len(operations)}", rng.choice(COUNTERS)))
            key, counter = operations[-1]
        else:
            key, counter = rng.choice(operations)
        result = add_once(rng, key, counter)
        report("added", counter, result, key)
        # A new watch must see every command that has completed.
        with suppress(NotDone):
            if (first := client.wait_until(lambda _: True, 0.5, "get", counter)) < result:
                report("stale", counter, first, result)
    report("done")
    threading.Event().wait()


if __name__ == "__main__":
    main()
