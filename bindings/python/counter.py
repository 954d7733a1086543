#!/usr/bin/python3
"""counter FILE [SOCKET [GROUP]]: a replicated, non-negative counter. Write +5 or -3 to it."""
import asyncio
import json
import os
import re
import sys

from assent import Application, Attachment, Refused, ClusterId, Entry


class Counter(Application):
    def __init__(
        self, path: str, address: str = "/run/assent/assentd.sock", group: str = "counter"
    ) -> None:
        super().__init__(group, address, max_pending=1)
        self.path, self.directory = path, os.open(
            os.path.dirname(os.path.abspath(path)), os.O_RDONLY
        )
        self.store = (
            json.load(open(path))
            if os.path.exists(path)
            else {"applied": 0, "sum": 0, "high": 0, "low": 0}
        )

    def save(self, **changes: int) -> None:  # replaces the file atomically
        self.store.update(changes)
        with open(self.path + ".new", "w") as file:
            file.write(json.dumps(self.store))
            file.flush()
            os.fsync(file.fileno())
        os.rename(self.path + ".new", self.path)
        os.fsync(self.directory)

    def prepare(self, entry: Entry) -> None:  # with max_pending=1, all earlier writes are applied
        if not re.fullmatch(rb"[+-]\d{1,18}", entry.data):
            raise Refused("neither +N nor -N")
        if self.store["sum"] + int(entry.data) < 0:
            raise Refused(f"the sum is {self.store['sum']}")

    def confirm(self, entry: Entry) -> bytes:
        self.save(applied=entry.index, sum=self.store["sum"] + int(entry.data))
        return str(self.store["sum"]).encode()

    def durable(self, index: int) -> int:
        return index  # confirm() has synced it

    def query(self, data: bytes) -> bytes:
        return str(self.store["sum"]).encode()

    def attached(self, state: Attachment, reason: str, cluster: ClusterId) -> None:
        if state == Attachment.REFUSED:
            raise SystemExit(reason)
        if state == Attachment.ATTACHED:
            self.save(high=cluster.high, low=cluster.low)


async def main() -> None:
    async with Counter(*sys.argv[1:]) as counter:
        counter.attach(
            counter.store["applied"], ClusterId(counter.store["high"], counter.store["low"])
        )
        await counter.wait_closed()


if __name__ == "__main__":
    asyncio.run(main())
