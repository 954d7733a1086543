"""The Python state machine whose data is in the fixtures. journal.cc has the same methods.

Usage: journal.py GROUP DIRECTORY VERSION

The fixtures contain the schemas and the commands of these classes, so their fields, methods and
behaviour must never change. To record something else, add a class with the next version.
"""

import enum
import logging
import sys
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal
from ipaddress import IPv4Address
from uuid import UUID

from assent.machine import Context, Refused, Replica, command, on_upgrade, query


class Taken(Refused):
    pass


class Color(enum.Enum):
    RED = 1
    BLUE = 2


@dataclass
class Note:
    """A text, with the values that the ledger has provided to its command."""

    text: str
    principal: str
    node: int
    index: int
    time: datetime
    seed: int


@dataclass
class Samples:
    """A value of each kind of type."""

    flag: bool
    negative: int
    ratio: float
    binary: bytes
    color: Color
    present: int | None
    absent: int | None
    choice: int | str
    pair: tuple[int, str]
    tags: set[str]
    duration: timedelta
    price: Decimal
    address: IPv4Address
    identifier: UUID


@dataclass
class JournalV1:
    notes: dict[str, Note] = field(default_factory=dict)
    samples: list[Samples] = field(default_factory=list)
    # The arguments of the timers that have run.
    alarms: list[str] = field(default_factory=list)
    limit_kib: int = 0

    @command
    def add(self, context: Context, key: str, text: str) -> int:
        """Adds a note, and returns the number of notes."""
        if key in self.notes:
            raise Taken(f"{key} is taken")
        self.notes[key] = Note(
            text, context.principal, context.sender_node, context.index, context.time, context.seed
        )
        return len(self.notes)

    @command
    def fail_halfway(self, context: Context, key: str) -> None:
        """Adds a note and sets a timer, and then fails."""
        self.add(context, key, "first half")
        self.schedule(context, key, 86400, False)
        raise RuntimeError("the second half has failed")

    @command
    def fill(self, limit_kib: int) -> None:
        self.limit_kib = limit_kib
        self.samples.append(
            Samples(
                flag=True,
                negative=-(2**40),
                ratio=0.1,
                binary=b"\0\xff",
                color=Color.BLUE,
                present=7,
                absent=None,
                choice="text",
                pair=(1, "one"),
                tags={"a", "b"},
                duration=timedelta(milliseconds=1500),
                price=Decimal("9.90"),
                address=IPv4Address("192.0.2.1"),
                identifier=UUID(int=2**100),
            )
        )

    @command
    def ignore(self, text: str) -> None:
        """Only takes space in the ledger."""

    @command
    def schedule(self, context: Context, name: str, seconds: int, is_periodic: bool) -> None:
        set_timer = context.set_periodic_timer if is_periodic else context.set_timer
        set_timer(name, seconds, JournalV1.ring, f"alarm {name}")

    @command
    def ring(self, text: str) -> None:
        self.alarms.append(text)

    @query
    def list_alarms(self) -> list[str]:
        return self.alarms


@dataclass
class JournalV2(JournalV1):
    VERSION, PREVIOUS = 2, JournalV1

    limit_bytes: int = 0

    @on_upgrade
    def migrate(self, old: JournalV1) -> None:
        self.limit_bytes = old.limit_kib * 1024


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    group, directory, version = sys.argv[1:]
    Replica({"1": JournalV1, "2": JournalV2}[version], group, directory).run()
