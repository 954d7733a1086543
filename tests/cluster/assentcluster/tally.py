"""tally.py STORE: an attached application whose faults a test selects with files.

It is the counter of ../counter.py without digests. While STORE.stuck exists, it accepts a write but
does not apply it. STORE.version contains its version. It sends each line of its standard input as a
write, and then prints the result and the sum in its own store.
"""

import asyncio
import pathlib
import sys

import assent
from counter import Counter

SOCKET = "/run/assent/assentd.sock"


class Tally(Counter):
    digest = assent.Application.digest

    def __init__(self, path):
        super().__init__(path, SOCKET, "kv")
        version = pathlib.Path(path + ".version")
        self._model.version = int(version.read_text("ascii")) if version.exists() else 0

    async def confirm(self, entry):
        while pathlib.Path(self.path + ".stuck").exists():
            await asyncio.sleep(0.01)
        return super().confirm(entry)


async def send_lines(client, store):
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(lines), sys.stdin
    )
    async for line in lines:
        reply = await client.write(line.strip())
        print(f"result {reply.data.decode()}, store {store['sum']}", flush=True)


async def main():
    async with Tally(sys.argv[1]) as tally, assent.Client("kv", SOCKET, 30_000) as client:
        store = tally.store
        tally.attach(store["applied"], assent.ClusterId(store["high"], store["low"]))
        await asyncio.gather(tally.wait_closed(), send_lines(client, store))


if __name__ == "__main__":
    asyncio.run(main())
