#!/usr/bin/python3
"""counter.py FILE [SOCKET [GROUP]]: an attached application that uses the Python binding.

It keeps a sum that must not become negative, and accepts writes such as +5 and -3. A file with only
the key "sum" counts as data from before assent, which "assentctl group import" can import.
"""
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
        self.path, self.directory = path, os.open(
            os.path.dirname(os.path.abspath(path)), os.O_RDONLY
        )
        self.store = {"applied": 0, "sum": 0, "high": 0, "low": 0}
        if os.path.exists(path):
            self.store.update(json.load(open(path)))
        has_existing_data = self.store["sum"] > 0 and not self.store["applied"]
        super().__init__(group, address, max_pending=1, existing_data=has_existing_data)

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

    def digest(self, index: int) -> int:
        return self.store["sum"]

    def snapshot_save(self, fd: int) -> int:
        os.write(fd, self.query(b""))
        return self.store["applied"]

    def snapshot_test(self, fd: int, length: int) -> None:
        int(os.pread(fd, length, 0))

    def snapshot_load(self, fd: int, length: int, index: int, cluster: ClusterId) -> None:
        total = int(os.pread(fd, length, 0))
        self.save(applied=index, sum=total, high=cluster.high, low=cluster.low)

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
