#!/usr/bin/python3
"""The state machine of the test `upgrade`, which records every command in a list.

    journal.py serve DIRECTORY   runs a replica
    journal.py list              prints the list of this node's replica
"""

import sys
from dataclasses import dataclass, field

from assent.machine import Client, Replica, command, query

GROUP = "journal"


@dataclass
class Journal:
    keys: list[str] = field(default_factory=list)

    @command
    def append(self, key: str) -> int:
        self.keys.append(key)
        return len(self.keys) - 1

    @query
    def get(self, position: int) -> str:
        return self.keys[position]

    @query
    def get_all(self) -> list[str]:
        return self.keys


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        Replica(Journal, GROUP, sys.argv[2]).run()
    else:
        with Client(Journal, GROUP) as client:
            print(*client.call_local(Journal.get_all), sep="\n")
