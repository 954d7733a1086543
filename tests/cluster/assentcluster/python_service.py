"""A service on assent.machine for test_machine_python.py.

Usage: python_service.py NODE DIRECTORY. Node 1 uses run(), node 2 uses asyncio, and node 3 uses its
own loop. All of them exit with 0 after SIGTERM.
"""

import asyncio
import json
import logging
import os
import select
import signal
import sys
from dataclasses import dataclass, field

from assent.machine import Client, Context, Refused, Replica, command, on_client_left, query


class Missing(Refused):
    pass


@dataclass
class Store:
    values: dict[str, bytes] = field(default_factory=dict)
    write_count: int = 0
    # The node and the fencing number of each master task.
    masters: list[tuple[int, int]] = field(default_factory=list)
    departed: set[int] = field(default_factory=set)
    last_departure: str = ""
    owners: dict[str, str] = field(default_factory=dict)
    ticks: int = 0

    @command
    def set_owner(self, name: str, owner: str | None = f"process {os.getpid()}") -> None:
        """Has two mistakes: the default differs between replicas, and None is not a str."""
        self.owners[name] = owner

    @command
    def start_ticking(self, context: Context) -> None:
        context.set_periodic_timer("tick", 0.1, Store.tick)

    @command(internal=True)
    def tick(self) -> None:
        self.ticks += len(self.owners["clock"])

    @query
    def count_ticks(self) -> int:
        return self.ticks

    @query
    def print_owners(self) -> str:
        return repr(self.owners)

    @command
    def put(self, key: str, value: bytes) -> int:
        self.values[key] = value
        self.write_count += 1
        return self.write_count

    @command
    def fail(self) -> None:
        raise KeyError(object())

    @command
    def check_json(self, text: str) -> None:
        json.loads(text)

    @command
    def record_master(self, context: Context, fencing_number: int) -> None:
        self.masters.append((context.sender_node, fencing_number))

    @on_client_left
    def record_departure(self, context: Context) -> None:
        self.departed.add(context.sender)
        self.last_departure = f"{context.sender_pid} {context.reason.name}"

    @query
    def get(self, key: str) -> bytes:
        if key not in self.values:
            raise Missing(key)
        return self.values[key]

    @query
    def summarize(self) -> tuple[int, list[tuple[int, int]], set[int]]:
        return self.write_count, self.masters, self.departed

    @query
    def get_last_departure(self) -> str:
        return self.last_departure

    @query
    def get_process(self) -> int:
        return os.getpid()


def lead(mastership):
    mastership.client.call(Store.record_master, mastership.fencing_number)
    assert mastership.client.call(Store.summarize)[1][-1][1] == mastership.fencing_number
    print(f"task {mastership.fencing_number} started", flush=True)
    mastership.cancelled.wait()
    print(f"task {mastership.fencing_number} cancelled", flush=True)


async def serve(replica):
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, replica.stop)
    await replica.serve()


def poll(replica):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with replica, Client(Store, replica=replica, timeout=60) as client:
        assert client.call_local(Store.get_process) == os.getpid()
        while replica.dispatch():
            select.select([replica], [], [])


def main():
    logging.basicConfig(level=logging.DEBUG, format="%(levelname)s %(message)s")
    node, directory = int(sys.argv[1]), sys.argv[2]
    replica = Replica(Store, "kv", directory, while_master=lead, checkpoint_bytes=100_000)
    if node == 1:
        replica.run()
    elif node == 2:
        asyncio.run(serve(replica))
    else:
        poll(replica)


if __name__ == "__main__":
    main()
