#!/usr/bin/python3
"""The state machine of the test `upgrade`, which records every command in a list.

    journal.py serve DIRECTORY   runs a replica
    journal.py list              prints the list of this node's replica

If the file /version-2 exists, the replica offers the next version of the class.
"""

import os
import sys
from dataclasses import dataclass, field

from assent.machine import Client, Context, Refused, Replica, command, on_upgrade, query

GROUP = "journal"


@dataclass
class Journal:
    VERSION = 1

    keys: list[str] = field(default_factory=list)
    # Differs between the replicas unless they agree on every seed and on the order of the timers.
    checksum: int = 0

    @command(internal=True)
    def mix(self, context: Context) -> None:
        self.checksum = (31 * self.checksum + context.seed + len(self.keys)) % 2**61

    @command
    def append(self, context: Context, key: str) -> int:
        if not key:
            raise Refused("the key is empty")
        context.set_timer(key, 1, Journal.mix)
        self.keys.append(key)
        return len(self.keys) - 1

    @query
    def get(self, position: int) -> str:
        return self.keys[position]

    @query
    def get_all(self) -> list[str]:
        return self.keys


@dataclass
class Journal2(Journal):
    VERSION, PREVIOUS = 2, Journal

    migrated_count: int = 0

    @on_upgrade
    def migrate(self, old: Journal) -> None:
        self.migrated_count = len(old.keys)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        cls = Journal2 if os.path.exists("/version-2") else Journal
        Replica(cls, GROUP, sys.argv[2]).run()
    else:
        with Client(Journal, GROUP) as client:
            print(*client.call_local(Journal.get_all), sep="\n")
