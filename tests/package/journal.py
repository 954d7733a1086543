#!/usr/bin/python3
"""The state machine of the test `upgrade`, which records every command in a list.

    journal.py serve DIRECTORY   runs a replica
    journal.py list              prints the list of this node's replica

The class has version 2. With assent 0.11.0, it also has the declarations that NEWS tells authors to
remove. If the file /version-3 exists, the replica offers the next version.
"""

import os
import sys
from dataclasses import dataclass, field

import assent.machine
from assent.machine import Client, Context, Replica, command, on_upgrade, query

GROUP = "journal"
IS_OLD = hasattr(assent.machine, "was")


@dataclass
class Journal:
    VERSION = 2

    keys: list[str] = field(
        default_factory=list, metadata=assent.machine.was("lines") if IS_OLD else {}
    )
    # Differs between the replicas unless they agree on every seed and on the order of the timers.
    checksum: int = 0

    @command(internal=True, **({"since": 2} if IS_OLD else {}))
    def mix(self, context: Context) -> None:
        self.checksum = (31 * self.checksum + context.seed + len(self.keys)) % 2**61

    @command(validate=lambda key: key != "")
    def append(self, context: Context, key: str) -> int:
        context.set_timer(key, 1, Journal.mix)
        self.keys.append(key)
        return len(self.keys) - 1

    @query
    def get(self, position: int) -> str:
        return self.keys[position]

    @query
    def get_all(self) -> list[str]:
        return self.keys


def make_version_3():
    @dataclass
    class Journal3(Journal):
        VERSION, PREVIOUS = 3, Journal

        migrated_count: int = 0

        @on_upgrade
        def migrate(self, old: Journal) -> None:
            self.migrated_count = len(old.keys)

    return Journal3


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        cls = make_version_3() if os.path.exists("/version-3") else Journal
        Replica(cls, GROUP, sys.argv[2]).run()
    else:
        with Client(Journal, GROUP) as client:
            print(*client.call_local(Journal.get_all), sep="\n")
