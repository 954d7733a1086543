"""The attached application whose data is in the fixtures. It lists the writes that it has applied.

Usage: logbook.py GROUP FILE

The fixtures contain the file and the snapshots of this program, so their formats must never change.
"""

import asyncio
import json
import os
import pathlib
import sys

from assent import Application, Attachment, ClusterId, Entry, Refused


class Logbook(Application):
    def __init__(self, group: str, path: pathlib.Path) -> None:
        super().__init__(group)
        self.path = path
        self.store = {"applied": 0, "cluster": [0, 0], "lines": []}
        if path.exists():
            self.store = json.loads(path.read_bytes())

    def save(self, **changes) -> None:
        """Replaces the file atomically. It is not synced, because no test cuts the power."""
        self.store.update(changes)
        staged = self.path.with_suffix(".new")
        staged.write_text(json.dumps(self.store), "ascii")
        staged.replace(self.path)

    def prepare(self, entry: Entry) -> None:
        if entry.data.startswith(b"reject"):
            raise Refused("the write asks for its rejection")

    def confirm(self, entry: Entry) -> bytes:
        lines = self.store["lines"]
        if not entry.data.startswith(b"ballast"):
            lines.append([entry.data.decode(), entry.index, entry.epoch, entry.fencing_number])
        self.save(applied=entry.index)
        return b"%d" % len(lines)

    def durable(self, index: int) -> int:
        return index

    def query(self, data: bytes) -> bytes:
        return json.dumps(self.store["lines"]).encode()

    def snapshot_save(self, fd: int) -> int:
        os.write(fd, self.query(b""))
        return self.store["applied"]

    def snapshot_test(self, fd: int, length: int) -> None:
        json.loads(os.pread(fd, length, 0))

    def snapshot_load(self, fd: int, length: int, index: int, cluster: ClusterId) -> None:
        lines = json.loads(os.pread(fd, length, 0))
        self.save(applied=index, cluster=[cluster.high, cluster.low], lines=lines)

    def attached(self, state: Attachment, reason: str, cluster: ClusterId) -> None:
        if state == Attachment.REFUSED:
            raise SystemExit(reason)
        if state == Attachment.ATTACHED:
            self.save(cluster=[cluster.high, cluster.low])


async def main() -> None:
    async with Logbook(sys.argv[1], pathlib.Path(sys.argv[2])) as logbook:
        logbook.attach(logbook.store["applied"], ClusterId(*logbook.store["cluster"]))
        await logbook.wait_closed()


if __name__ == "__main__":
    asyncio.run(main())
