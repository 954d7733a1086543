"""A server and a client of dqlite, for bench/storage.

dqlite.py serve ID ADDRESS DIRECTORY
dqlite.py create ROWS ADDRESS...                joins the servers, and fills the table
dqlite.py load ROWS ADDRESS CLIENTS SECONDS     prints the writes per second
"""

import asyncio
import ctypes
import random
import struct
import sys
import threading
import time

# The types of requests in dqlite's wire protocol.
OPEN, EXECUTE, ADD, ASSIGN = 3, 8, 12, 13
VOTER = 0


class Connection:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def open(self, address: str) -> "Connection":
        host, port = address.split(":")
        deadline = time.monotonic() + 60
        while True:
            try:
                self.reader, self.writer = await asyncio.open_connection(host, int(port))
                break
            except ConnectionRefusedError:
                if time.monotonic() > deadline:
                    raise
                await asyncio.sleep(0.1)
        self.writer.write(struct.pack("<Q", 1))
        return self

    async def call(self, kind: int, *values: int | str) -> int:
        """Returns 0, or the code of the error."""
        body = b"".join(
            struct.pack("<Q", value)
            if isinstance(value, int)
            else value.encode().ljust(len(value) // 8 * 8 + 8, b"\0")
            for value in values
        )
        self.writer.write(struct.pack("<IBxxx", len(body) // 8, kind) + body)
        words, kind = struct.unpack("<IBxxx", await self.reader.readexactly(8))
        reply = await self.reader.readexactly(8 * words)
        return 0 if kind else int(struct.unpack_from("<Q", reply)[0])

    async def repeat(self, kind: int, *values: int | str) -> None:
        deadline = time.monotonic() + 60
        while code := await self.call(kind, *values):
            if time.monotonic() > deadline:
                raise RuntimeError(f"dqlite has returned the error {code}")
            await asyncio.sleep(0.2)


async def create(rows: int, addresses: list[str]) -> None:
    leader = await Connection().open(addresses[0])
    for number, address in enumerate(addresses[1:], 2):
        await leader.repeat(ADD, number, address)
        await leader.repeat(ASSIGN, number, VOTER)
    await leader.repeat(OPEN, "db", 0, "volatile")
    await leader.repeat(EXECUTE, 0, "CREATE TABLE t (k INTEGER PRIMARY KEY, v)")
    for first in range(0, rows, 1000):
        numbers = f"WITH n (k) AS (SELECT {first} UNION SELECT k + 1 FROM n LIMIT 1000)"
        await leader.repeat(EXECUTE, 0, f"{numbers} INSERT INTO t SELECT k, randomblob(256) FROM n")


async def load(rows: int, address: str, clients: int, seconds: float) -> float:
    """dqlite admits one writer at a time, so the clients take turns instead of retrying."""

    async def write(connection: Connection) -> int:
        count = 0
        while time.monotonic() < end:
            sql = f"REPLACE INTO t VALUES ({random.randrange(rows)}, '{random.random():0256}')"
            async with turn:
                await connection.repeat(EXECUTE, 0, sql)
            count += 1
        return count

    connections = [await Connection().open(address) for _ in range(clients)]
    for connection in connections:
        await connection.repeat(OPEN, "db", 0, "volatile")
    turn, start = asyncio.Lock(), time.monotonic()
    end = start + seconds
    counts: list[int] = await asyncio.gather(*map(write, connections))
    return sum(counts) / (time.monotonic() - start)


def serve(number: int, address: bytes, directory: bytes) -> None:
    library, server = ctypes.CDLL("libdqlite.so.0"), ctypes.c_void_p()
    if (
        library.dqlite_node_create(
            ctypes.c_uint64(number), address, directory, ctypes.byref(server)
        )
        or library.dqlite_node_set_bind_address(server, address)
        or library.dqlite_node_start(server)
    ):
        sys.exit("cannot start dqlite")
    threading.Event().wait()


match sys.argv[1:]:
    case "serve", number, address, directory:
        serve(int(number), address.encode(), directory.encode())
    case "create", rows, *addresses:
        asyncio.run(create(int(rows), addresses))
    case "load", rows, address, clients, seconds:
        print(asyncio.run(load(int(rows), address, int(clients), float(seconds))))
    case _:
        sys.exit(__doc__)
