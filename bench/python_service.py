"""The Python state machine of `disks`, and its clients. A baseline's binding runs this file too.

usage: python_service.py serve GROUP DIRECTORY
       python_service.py fill GROUP RECORDS
       python_service.py call GROUP METHOD SECONDS
"""

import asyncio
import random
import sys
import time
from dataclasses import dataclass, field

from assent import machine

TASKS = 256
INVALID_FRACTION = 0.1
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

    @machine.command(validate=lambda amount: amount > 0)
    def check_in_validator(self, amount: int) -> None:
        pass

    @machine.command
    def check_in_command(self, amount: int) -> None:
        if amount <= 0:
            raise machine.Refused("the amount must be positive")

    @machine.command
    def add_records(self, first: int, end: int) -> None:
        for number in range(first, end):
            self.records[number] = Record(f"owner {number}", number, ["a", f"tag {number}"])


def fill(group, count):
    with machine.Client(Service, group, timeout=TIMEOUT_S) as client:
        for first in range(0, count, RECORDS_PER_COMMAND):
            client.call(Service.add_records, first, min(first + RECORDS_PER_COMMAND, count))


async def measure_rate(group, method, seconds):
    """Returns the rate of valid commands from tasks that share one client."""

    async def count_valid_calls(client):
        count = 0
        while time.monotonic() - began < seconds:
            amount = -1 if random.random() < INVALID_FRACTION else 1
            try:
                await client.call(method, amount)
                assert amount > 0, "an invalid command has succeeded"
                count += 1
            except (machine.Refused, machine.Rejected):
                assert amount < 0, "a valid command was refused"
        return count

    with machine.AsyncClient(Service, group, timeout=TIMEOUT_S) as client:
        await client.call(method, 1)  # The first call connects.
        began = time.monotonic()
        counts = await asyncio.gather(*(count_valid_calls(client) for _ in range(TASKS)))
        return sum(counts) / (time.monotonic() - began)


if __name__ == "__main__":
    match sys.argv[1:]:
        case "serve", group, directory:
            machine.Replica(Service, group=group, directory=directory).run()
        case "fill", group, count:
            fill(group, int(count))
        case "call", group, method, seconds:
            print(asyncio.run(measure_rate(group, getattr(Service, method), float(seconds))))
        case _:
            sys.exit(__doc__)
