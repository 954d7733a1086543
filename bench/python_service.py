"""The Python state machine of `disks`, and its client. A baseline's binding runs this file too.

usage: python_service.py serve GROUP DIRECTORY
       python_service.py fill GROUP RECORDS
"""

import sys
from dataclasses import dataclass, field

from assent import machine

RECORDS_PER_COMMAND = 5000
TIMEOUT_S = 60


@dataclass
class Record:
    owner: str
    size: int
    tags: list[str]


@dataclass
class Service:
    records: dict[int, Record] = field(default_factory=dict)

    @machine.command
    def add_records(self, first: int, end: int) -> None:
        for number in range(first, end):
            self.records[number] = Record(f"owner {number}", number, ["a", f"tag {number}"])


def fill(group, count):
    with machine.Client(Service, group, timeout=TIMEOUT_S) as client:
        for first in range(0, count, RECORDS_PER_COMMAND):
            client.call(Service.add_records, first, min(first + RECORDS_PER_COMMAND, count))


if __name__ == "__main__":
    match sys.argv[1:]:
        case "serve", group, directory:
            machine.Replica(Service, group=group, directory=directory).run()
        case "fill", group, count:
            fill(group, int(count))
        case _:
            sys.exit(__doc__)
