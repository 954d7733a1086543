"""Several releases of a state machine, for the tests of upgrades, watches and the gateway.

Usage: tenant_service.py DIRECTORY CLASS
"""

import enum
import itertools
import logging
import os
import signal
import sys
import time
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from ipaddress import IPv4Address
from typing import Literal, NamedTuple, TypedDict
from uuid import UUID

from assent.machine import Context, Json, Refused, Replica, command, on_create, on_upgrade, query
from assent.machine import register_type

REPLICA_PROCESS = os.getpid()


class QuotaExceeded(Refused):
    pass


class Phase(enum.Enum):
    PENDING, RUNNING = range(2)


@dataclass
class Disk:
    gib: int


@dataclass
class Order:
    id: UUID
    created: datetime
    price: Decimal
    address: IPv4Address
    phase: Phase
    source: Disk | str | None
    disks: dict[int, Disk]
    key: bytes = b""


@dataclass
class Common:
    counts: dict[str, int] = field(default_factory=dict)

    @command
    def add(self, context: Context, name: str, step: int = 1) -> int:
        context.notify(name)
        self.counts[name] = self.counts.get(name, 0) + step
        return self.counts[name]

    @command
    def echo(self, order: Order) -> Order:
        return order

    @command
    def fail(self) -> None:
        raise KeyError

    @command
    def identify(self, context: Context) -> str:
        return context.principal

    @query
    def get(self, context: Context, name: str) -> int:
        context.depends_on(name)
        return self.counts.get(name, 0)

    @query
    def total(self) -> int:
        return sum(self.counts.values())

    @query
    def pad(self, prefix: str = "", size: int = 0) -> str:
        return f"{prefix}{self.total()}".ljust(size)

    @query
    def exit_above(self, limit: int) -> int:
        if self.total() > limit:
            os._exit(3)
        return os.getpid()


RUNS = itertools.count()


@dataclass
class Loaded(Common):
    """Has the methods for the tests and the benchmark of load."""

    @query
    def scan(self) -> int:
        return self.total() + sum(1 for number in range(50_000) if number)

    @query
    def count_runs(self, context: Context) -> tuple[int, int]:
        return self.get(context, "a"), next(RUNS)

    @query
    def get_sender(self, context: Context) -> int:
        return context.sender

    @query
    def get_principal(self, context: Context) -> str:
        return context.principal

    @query
    def is_member(self, context: Context, client: int) -> bool:
        return any(member.id == client for member in context.members)

    @command
    def do_nothing(self) -> None:
        pass

    @query
    def read_slowly(self, seconds: float) -> None:
        time.sleep(seconds)

    @command
    def add_slowly(self, context: Context, seconds: float) -> int:
        time.sleep(seconds)
        return self.add(context, "a")

    @command
    def add_slowly_if_marked(self, context: Context) -> int:
        return self.add_slowly(context, 0.2 if has_marker("slow") else 0)

    @command
    def produce(self, size: int) -> bytes:
        return bytes(size)


class Narrowed(Common):
    """The author has changed the type of a parameter without raising the version."""

    @command
    def add(self, context: Context, name: UUID, step: int = 1) -> int:
        return super().add(context, str(name), step)


@dataclass
class Vm1:
    name: str


@dataclass
class Release1(Common):
    quota: int = 4
    vms: list[Vm1] = field(default_factory=list)
    notes: str = ""

    @command
    def create(self, vm: Vm1) -> int:
        if len(self.vms) >= self.quota:
            raise QuotaExceeded("the quota is used up")
        self.vms.append(vm)
        self.notes += vm.name
        return len(self.vms)

    @command
    def renew(self, context: Context, seconds: float) -> None:
        context.set_timer("lease", seconds, Common.add, "expired")

    @query
    def list_names(self) -> list[str]:
        return [vm.name for vm in self.vms]


@dataclass
class LowerDefault(Release1):
    quota: int = 2


@dataclass
class OtherBehaviour(Release1):
    """The author has forgotten to raise the version, and the results are the same."""

    @command
    def create(self, vm: Vm1) -> int:
        return super().create(Vm1(vm.name.upper()))


@dataclass
class OtherResult(Release1):
    @command
    def create(self, vm: Vm1) -> int:
        return super().create(vm) - 1


@dataclass
class Vm2:
    name: str
    gpus: int = 0


@dataclass
class Undeclared(Common):
    VERSION, PREVIOUS = 2, Release1
    DISCARDS = ["vms"]
    quota: int = 4
    machines: list[Vm2] = field(default_factory=list)

    @command
    def create(self, vm: Vm2) -> int:
        if len(self.machines) >= self.quota:
            raise QuotaExceeded("the quota is used up")
        self.machines.append(vm)
        return len(self.machines)

    @query
    def list_names(self) -> list[str]:
        return [vm.name for vm in self.machines]


@dataclass
class Release2(Undeclared):
    DISCARDS = ["vms", "notes"]

    @on_upgrade
    def migrate(self, old: Release1) -> None:
        self.machines = [Vm2(vm.name) for vm in old.vms]
        self.quota *= 2


class NoPrevious(Release2):
    PREVIOUS = None


class Standalone2(NoPrevious):
    @on_create
    def prepare(self, context: Context) -> None:
        self.add(context, "created")


def has_marker(name):
    """Returns whether the test has created a file in this replica's directory."""
    return __name__ == "__main__" and os.path.exists(os.path.join(sys.argv[1], name))


class Port(int):
    """Any number can be saved, but only a valid port can be loaded."""


register_type(Port, int, int, lambda number: Port(range(65536).index(number)))


@dataclass
class Migrating(Release1):
    """The migration makes each mistake whose count is odd."""

    VERSION, PREVIOUS = 2, Release1
    migrated_at: str = ""
    port: Port | None = None

    @on_upgrade
    def migrate(self, context: Context, old: Release1) -> None:
        self.quota *= 2
        self.migrated_at = f"{context.now} {context.random.random()}"
        mistakes = {name for name, count in self.counts.items() if count % 2}
        while has_marker(f"wait-{self.counts.get('wait', 0)}"):
            time.sleep(0.02)
        if "slow" in mistakes:
            time.sleep(3)
        if "very slow" in mistakes and os.getpid() == REPLICA_PROCESS:
            time.sleep(8)
        if "unloadable" in mistakes:
            self.port = Port(-1)
        if "raise" in mistakes:
            raise ValueError("daily")
        if "crash" in mistakes:
            os.kill(os.getpid(), signal.SIGKILL)
        if "differ" in mistakes:
            self.quota = os.getpid()
        if has_marker("fails-alone") and os.getpid() == REPLICA_PROCESS:
            raise MemoryError


class Ticking(Release1):
    """Only a new group would start the timer."""

    VERSION, PREVIOUS = 2, Release1

    @on_create
    def start(self, context: Context) -> None:
        context.set_periodic_timer("tick", 1, Common.add, "ticks")


@dataclass
class Careless(Release1):
    @command
    def fail_later(self, context: Context) -> None:
        context.set_timer("", 0.1, Common.fail)

    @command
    def return_process(self) -> int:
        return os.getpid()

    @command
    def spoil_notes(self, can_be_saved: bool) -> None:
        self.notes = None if can_be_saved else object()


@dataclass
class Repairing(Careless):
    VERSION, PREVIOUS = 2, Careless
    fallback: str = "repaired"

    @on_upgrade
    def repair(self, old: Careless) -> None:
        self.notes = self.fallback
        self.quota *= 2


class NoSuchCount(Refused):
    """Nothing was added under this name."""

    http_status = 404


class Colour(enum.Enum):
    RED, BLUE = "red", "blue"


class Access(enum.Flag):
    READ, WRITE = 1, 2


class Shift(NamedTuple):
    day: date
    part: Literal["early", "late night"]


class Labels(TypedDict, total=False):
    """The place of a machine."""

    zone: str
    rack: Literal[1, 2]


@dataclass
class Values:
    """A value of every kind."""

    order: Order
    nothing: None
    flag: bool
    integers: list[int]
    floats: tuple[float, ...]
    texts: list[str | None]
    pair: tuple[str, int]
    tags: set[str]
    steps: dict[str, str]
    grid: dict[tuple[int, int], Colour]
    by_colour: dict[Colour, Access]
    schedule: dict[datetime, timedelta]
    choices: list[Disk | int | timedelta]
    shift: Shift
    labels: list[Labels]


@dataclass
class Mirror(Common):
    """Returns what it receives."""

    @command
    def reflect(self, values: Values) -> Values:
        """Returns the argument.

        The state does not change.
        """
        return values

    @query
    def show(self, start: datetime, every: timedelta, text: str = "", *, id: int) -> str:
        return f"{start} {every} {id} {text}"

    @query
    def page(self, owner: str | None = "all", limit: int | None = 2) -> str:
        return repr((owner, limit))

    @query
    def find(self, name: str) -> Disk:
        if name not in self.counts:
            raise NoSuchCount(name)
        return Disk(self.counts[name])


@dataclass
class AgedDisk(Disk):
    age: timedelta = timedelta(minutes=1)


@dataclass
class Mirror2(Mirror):
    VERSION, PREVIOUS = 2, Mirror

    @query
    def find(self, name: str) -> AgedDisk:
        return AgedDisk(super().find(name).gib)


@dataclass
class Sizes(Common):
    @command
    def resize(self, cpus: int = 1, gib: int = 1) -> str:
        return f"{cpus} {gib}"

    @query
    def quote(self, gib: int) -> str:
        return f"{gib}"

    @command
    def select(self, labels: dict[str, str] | None, extra: Json = None) -> Json:
        return extra


@dataclass
class Sizes2(Sizes):
    VERSION, PREVIOUS = 2, Sizes

    @command
    def resize(self, cpus: int = 1, gpus: int = 0, gib: int = 1) -> str:
        return f"{cpus} {gpus} {gib}"

    @query
    def quote(self, gpus: int = 0, gib: int = 1) -> str:
        return f"{gpus} {gib}"


@dataclass
class Sizes2Alone(Sizes2):
    VERSION, PREVIOUS = 2, None


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    Replica(
        globals()[sys.argv[2]],
        "kv",
        sys.argv[1],
        checkpoint_bytes=int(os.environ.get("CHECKPOINT_BYTES", 64 << 20)),
    ).run()
