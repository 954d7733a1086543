"""The state machine of the soak test.

Usage: machine.py DIRECTORY

The environment variable VERSION is the program's version, and PLANTED_BUG names a deliberate bug.
"""

import json
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field

from assent.machine import Replica, command, query

BUG = os.environ["PLANTED_BUG"]
DIRECTORY = sys.argv[1]
overwritten_values = {}
leaked_objects = []


@dataclass
class Registers:
    values: dict[str, str] = field(default_factory=dict)

    @command
    def swap(self, key: str, value: str) -> str:
        previous = overwritten_values[key] = self.values.get(key, "")
        if not (BUG == "lost-write" and value.startswith("<2>")):
            self.values[key] = value
        leak_resources()
        return value if BUG == "repeated-write" else previous

    @command
    def exit_process(self) -> None:
        os._exit(3)

    @query
    def read(self, key: str) -> str:
        return (overwritten_values if BUG == "stale-read" else self.values).get(key, "")


def is_armed():
    """Returns whether the test has set up the cluster and has taken its first measurement."""
    return os.path.exists("/run/armed")


def leak_resources():
    if not is_armed() or len(leaked_objects) == 100:
        return
    if BUG == "memory-leak":
        leaked_objects.append(b"x" * (1 << 20))
    if BUG == "descriptor-leak":
        leaked_objects.append(os.dup(0))
    if BUG == "disk-leak":
        with open(f"{DIRECTORY}.leak", "ab") as file:
            leaked_objects.append(file.write(bytes(1 << 20)))


def hang_after_loss_of_node():
    most_members = 0
    while True:
        argv = ["assentctl", "-o", "json", "-g", "kv", "status"]
        output = subprocess.run(argv, capture_output=True).stdout
        members = len(json.loads(output).get("view", {}).get("members", []))
        if is_armed() and 0 < members < most_members:
            os.kill(os.getpid(), signal.SIGSTOP)
        most_members = max(most_members, members)
        time.sleep(0.2)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    if BUG == "no-recovery" and os.path.exists(DIRECTORY):
        signal.pause()
    if BUG == "false-redundancy":
        threading.Thread(target=hang_after_loss_of_node, daemon=True).start()
    cls = Registers
    for version in range(2, int(os.environ["VERSION"]) + 1):
        cls = type("Registers", (cls,), {"VERSION": version, "PREVIOUS": cls})
    Replica(cls, "machine", DIRECTORY).run()
