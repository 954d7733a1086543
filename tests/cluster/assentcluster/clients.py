"""Clients of an attached application, built on the Python binding.

They write through all nodes concurrently and record the outcome of each write.
"""

import asyncio
import random
import threading
from dataclasses import dataclass, field
from typing import Any, Callable

from .wait import wait_for

# The number of concurrent writers per node.
WRITERS = 3
# The write timeout. It is shorter than many outages, so that some outcomes are unknown.
TIMEOUT_MS = 4000
# The timeout for querying the outcome of a write.
OUTCOME_TIMEOUT_S = 60


@dataclass
class Write:
    """A write and its outcome.

    `first_reply` is the reply to the write. `reply` is the final outcome, which differs only if the
    first outcome was unknown.
    """

    data: bytes
    first_reply: Any
    reply: Any


@dataclass
class Tally:
    confirmed: list[Write] = field(default_factory=list)  # sorted by index
    cancelled: list[Write] = field(default_factory=list)
    not_done: list[Write] = field(default_factory=list)
    unknown: list[Write] = field(default_factory=list)

    @property
    def resolved_count(self) -> int:
        """
        Returns the number of writes whose outcome was unknown at first and was resolved later.
        """
        return sum(
            write.first_reply is not write.reply for write in self.confirmed + self.cancelled
        )


class Clients:
    """Writes the data that `make_write` returns until stop() is called. Use it as a context
    manager.
    """

    def __init__(self, cluster, assent, make_write: Callable[[], bytes], seed: int) -> None:
        self.assent = assent
        self.sockets = [host.unix_socket for host in cluster]
        self.make_write = make_write
        self.rng = random.Random(seed)
        self.writes: list[Write] = []
        self.confirmed = 0
        self.writing = True
        self.error: BaseException | None = None
        self.thread = threading.Thread(target=self._run)

    def __enter__(self) -> "Clients":
        self.thread.start()
        return self

    def __exit__(self, *_) -> None:
        self.writing = False
        self.thread.join()

    def wait_confirmed(self, count: int, deadline: float) -> None:
        """Waits until `count` more writes are confirmed."""
        wanted = self.confirmed + count

        def done() -> bool:
            if not self.thread.is_alive():
                raise AssertionError(f"the client thread exited: {self.error!r}")
            return self.confirmed >= wanted

        wait_for(done, deadline, f"{count} more writes to be confirmed")

    def stop(self) -> Tally:
        """
        Stops writing, queries the unknown outcomes, and returns the writes grouped by outcome.
        """
        self.__exit__()
        if self.error:
            raise self.error
        tally, outcome = Tally(), self.assent.Outcome
        lists = {
            outcome.CONFIRMED: tally.confirmed,
            outcome.CANCELLED: tally.cancelled,
            outcome.NOT_DONE: tally.not_done,
            outcome.UNKNOWN: tally.unknown,
        }
        for write in self.writes:
            lists[write.reply.outcome].append(write)
        tally.confirmed.sort(key=lambda write: write.reply.index)
        return tally

    def _run(self) -> None:
        try:
            asyncio.run(self._run_all_nodes())
        except BaseException as error:  # pylint: disable=broad-except
            self.error = error  # stop() raises the error in the main thread.

    async def _run_all_nodes(self) -> None:
        await asyncio.gather(*(self._run_node(socket) for socket in self.sockets))

    async def _run_node(self, socket: str) -> None:
        async with self.assent.Client("kv", socket, TIMEOUT_MS) as client:
            await asyncio.gather(*(self._write(client) for _ in range(WRITERS)))

    async def _write(self, client) -> None:
        while self.writing:
            data = self.make_write()
            try:
                reply = await client.write(data)
            except self.assent.CallError as error:
                reply = error.reply
            write = Write(data, reply, reply)
            self.writes.append(write)
            self.confirmed += write.reply.outcome == self.assent.Outcome.CONFIRMED
            # The pause limits the amount of data in the applications' stores.
            await asyncio.sleep(self.rng.uniform(0, 0.05))
        for write in self.writes:
            if write.reply.outcome == self.assent.Outcome.UNKNOWN:
                await self._resolve(client, write)

    async def _resolve(self, client, write: Write) -> None:
        reply = await client.outcome(write.first_reply.id, OUTCOME_TIMEOUT_S * 1000)
        assert reply.outcome != self.assent.Outcome.NOT_DONE, f"{write.data!r}: {reply}"
        write.reply = reply
