#!/usr/bin/python3
"""Tests the Python bindings against a scripted daemon. Run it from the build directory."""

from __future__ import annotations

import asyncio
import ctypes
import inspect
import os
import re
import subprocess
import sys
import threading
import unittest
import warnings
from collections import defaultdict
from typing import Any, Awaitable, Callable, DefaultDict, List

os.environ.setdefault("ASSENT_LIBRARY", os.path.abspath("src/client/libassent/.libs/libassent.so"))
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../bindings/python"))

import assent  # noqa: E402 (needs the sys.path entry above)
import assent.machine  # noqa: E402
from assent import (  # noqa: E402
    Application,
    Attachment,
    Client,
    ClusterId,
    Entry,
    ErrorCode,
    Later,
    LibraryError,
    Outcome,
    Refused,
    WriteId,
)  # noqa: E402
import assent.asyncio  # noqa: E402
from scripted_daemon import STEP_TIMEOUT, Daemon, message, parse  # noqa: E402


class App(Application):
    def __init__(self, path: str) -> None:
        super().__init__("jobs", path, max_pending=1)
        self.lines: List[str] = []

    def prepare(self, entry: Entry) -> None:
        if entry.data == b"bad":
            raise Refused("it is bad")
        if entry.data == b"bug":
            raise RuntimeError("a bug")

    def confirm(self, entry: Entry) -> bytes:
        if entry.data == b"bug":
            raise RuntimeError("a bug")
        if entry.data == b"fork":
            child = os.fork()
            if child == 0:
                sys.exit(7)
            return str(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])).encode()
        self.lines.append(f"confirm {entry.index} {entry.data.decode()}")
        return b"result"

    def query(self, data: bytes) -> bytes:
        if data == b"name":
            raise Refused("no such file: " + os.fsdecode(b"caf\xe9"))
        if data == b"bug":
            raise KeyError("a bug")
        return bytes(2 << 20) if data == b"all" else data + b"!"

    def attached(self, state: Attachment, reason: str, cluster: ClusterId) -> None:
        self.lines.append(f"{state.name} {cluster.low}")

    def digest(self, index: int) -> int:
        return index + 1

    def durable(self, index: int) -> int:
        return index


class LateApp(App):
    """An application that supports snapshots and whose durable index lags behind."""

    def durable(self, index: int) -> int:
        return index - 1

    def snapshot_save(self, fd: int) -> int:
        if not self.lines:
            raise OSError("the disk is full")
        os.write(fd, "\n".join(self.lines).encode())
        return 7

    def snapshot_load(self, fd: int, length: int, index: int, cluster: ClusterId) -> None:
        text = os.read(fd, 1000)
        if text == b"bug":
            raise OSError("a bug")
        self.lines = [f"loaded {text.decode()} {length} {index} {cluster.high} {cluster.low}"]


class SlowApp(Application):
    """An application whose coroutines block until the test opens the gate with their name."""

    def __init__(self, path: str) -> None:
        super().__init__("jobs", path, program="slow")
        self.lines: List[str] = []
        self.gates: DefaultDict[bytes, asyncio.Event] = defaultdict(asyncio.Event)

    async def wait_for_gate(self, data: bytes) -> bytes:
        await self.gates[data].wait()
        if data == b"bad":
            raise Refused("it is bad")
        if data == b"bug":
            raise RuntimeError("a bug")
        self.lines.append(data.decode())
        return data

    async def prepare(self, entry: Entry) -> None:
        await self.wait_for_gate(entry.data)

    def durable(self, index: int) -> int:
        return index

    def confirm(self, entry: Entry) -> Later[bytes]:
        return entry.data if entry.data == b"plain" else self.wait_for_gate(entry.data)

    async def query(self, data: bytes) -> bytes:
        return await self.wait_for_gate(data)

    def digest(self, index: int) -> int:
        return len(self.lines)

    async def snapshot_save(self, fd: int) -> int:
        os.write(fd, await self.wait_for_gate(b"state"))
        return 7

    async def snapshot_load(self, fd: int, length: int, index: int, cluster: ClusterId) -> None:
        await self.wait_for_gate(os.read(fd, length))


def async_test(test: Callable[[Any], Awaitable[None]]) -> Callable[[Any], None]:
    return lambda self: asyncio.run(asyncio.wait_for(test(self), 3 * STEP_TIMEOUT))


class TestClient(unittest.TestCase):
    @async_test
    async def test_write_read_and_watch(self) -> None:
        async with Daemon() as daemon, Client("jobs", daemon.path) as client:
            write = asyncio.ensure_future(client.write(b"data"))
            peer = await daemon.accept()
            self.assertEqual((await peer.handshake())[3], [b"jobs"])
            request = await peer.request(7)
            self.assertEqual(parse(request[7][0])[1], [b"data"])
            peer.send(_2=message(_1=request[1][0], _4=42, _8=b"result"))
            reply = await write
            self.assertTrue(reply.ok)
            self.assertEqual(
                (reply.outcome, reply.index, reply.data, reply.id.random),
                (Outcome.CONFIRMED, 42, b"result", 11),
            )
            read = asyncio.ensure_future(client.read(b"q"))
            request = await peer.request(8)
            peer.send(_2=message(_1=request[1][0], _2=65, _3=b"no such query"))
            self.assertEqual(
                ((await read).outcome, (await read).reason), (Outcome.NOT_DONE, "no such query")
            )
            seen = []

            async def collect_events() -> None:
                async for watched in client.watch(3):
                    seen.append((watched.index, watched.data))

            watch_task = asyncio.ensure_future(collect_events())
            request = await peer.request(14)
            peer.send(_5=message(_1=request[1][0], _2=message(_1=4, _5=b"x"), _3=5))
            await peer.receive()
            peer.send(_2=message(_1=request[1][0], _2=1, _3=b"compacted"))
            with self.assertRaisesRegex(LibraryError, "compacted"):
                await watch_task
            self.assertEqual(seen, [(4, b"x"), (5, b"")])

    @async_test
    async def test_status_state_and_program(self) -> None:
        async with Daemon() as daemon, Client("jobs", daemon.path, program="teller") as client:
            peer = None
            for code in (0, 114):
                task = asyncio.ensure_future(client.status())
                if peer is None:
                    peer = await daemon.accept()
                    self.assertEqual((await peer.handshake())[2], [b"teller"])
                peer.send(
                    _2=message(
                        _1=(await peer.request(10))[1][0], _3=b"why", _9=b'{"epoch": 4}', _13=code
                    )
                )
                self.assertEqual(await task, assent.Status(code == 0, code, "why", {"epoch": 4}))
            self.assertEqual(
                (client.state().connected, client.state().connects, client.state().master),
                (True, 1, False),
            )
        async with Client("jobs", daemon.path) as client:
            with self.assertRaises(LibraryError):
                await client.status(timeout_ms=50)

    @async_test
    async def test_failed_write_raises(self) -> None:
        async with Daemon() as daemon, Client("jobs", daemon.path) as client:
            peer = None
            for code, cause, index, expected, outcome in (
                (109, 207, 0, assent.Refused, Outcome.CANCELLED),
                (109, 0, 0, assent.NotDone, Outcome.CANCELLED),
                (113, 0, 42, assent.NoResult, Outcome.CONFIRMED),
                (113, 230, 42, assent.NoResult, Outcome.CONFIRMED),
                (65, 0, 0, LibraryError, Outcome.NOT_DONE),
            ):
                write = asyncio.ensure_future(client.write(b"data"))
                if not peer:
                    peer = await daemon.accept()
                    await peer.handshake()
                request = await peer.request(7)
                peer.send(_2=message(_1=request[1][0], _2=code, _3=b"why", _4=index, _14=cause))
                with self.assertRaisesRegex(assent.Error, "why") as failure:
                    await write
                self.assertIs(type(failure.exception), expected)
                reply = failure.exception.reply
                assert reply is not None
                self.assertEqual((failure.exception.exit_code, reply.outcome), (code, outcome))
                self.assertEqual((reply.index, reply.id.random), (index, 11))
            with self.assertRaises(assent.OutcomeUnknown):
                await client.write(b"unanswered", timeout_ms=50)

    @async_test
    async def test_close_ends_pending_requests(self) -> None:
        async with Daemon() as daemon:
            async with Client("jobs", daemon.path) as client:
                write = asyncio.ensure_future(client.write(b"data"))
                peer = await daemon.accept()
                await peer.handshake()
                await peer.request(7)
            with self.assertRaises(LibraryError):
                await write

    @async_test
    async def test_outcome(self) -> None:
        async with Daemon() as daemon, Client("jobs", daemon.path) as client:
            peer = None
            for code, outcome in (
                (0, Outcome.CONFIRMED),
                (109, Outcome.CANCELLED),
                (112, Outcome.UNKNOWN),
            ):
                task = asyncio.ensure_future(client.outcome(WriteId(5, 11, 3)))
                if peer is None:
                    peer = await daemon.accept()
                    await peer.handshake()
                request = await peer.request(9)
                query = parse(request[9][0])
                self.assertEqual((parse(query[1][0]), query[2]), ({1: [5], 2: [11]}, [3]))
                peer.send(_2=message(_1=request[1][0], _2=code, _3=b"why", _4=42))
                reply = await task
                self.assertEqual(
                    (reply.outcome, reply.exit_code, reply.index, reply.reason, reply.id),
                    (outcome, code, 42, "why", WriteId(5, 11, 3)),
                )
            with self.assertRaises(LibraryError):
                await client.outcome(WriteId(0, 0, 0))

    @async_test
    async def test_write_as_uses_the_supplied_id(self) -> None:
        async with Daemon() as daemon, Client("jobs", f"127.0.0.1:1, {daemon.path}") as client:
            task = asyncio.ensure_future(client.identity())
            peer = await daemon.accept()
            await peer.handshake()
            request = await peer.request(13)
            peer.send(_2=message(_1=request[1][0], _6=message(_1=8, f2=77)))
            write_id = await task
            self.assertEqual(write_id, WriteId(8, 77, 1))
            self.assertNotIn("77", repr(write_id), "the secret of a client must not appear in logs")
            write_task = asyncio.ensure_future(client.write_as(write_id, b"data"))
            request = await peer.request(7)
            self.assertEqual(
                (parse(request[3][0]), request[4], request[5]), ({1: [8], 2: [77]}, [1], [1])
            )
            peer.send(_2=message(_1=request[1][0], _4=42))
            reply = await write_task
            self.assertEqual((reply.outcome, reply.id), (Outcome.CONFIRMED, write_id))
            with self.assertRaises(LibraryError):
                await client.write_as(write_id, b"data", first_unanswered=2)

    @async_test
    async def test_a_full_queue_makes_writes_wait(self) -> None:
        async with Daemon() as daemon:
            client = Client("jobs", daemon.path)
            client._model.max_outstanding = 2
            async with client:
                writes = [asyncio.ensure_future(client.write(b"%d" % n)) for n in range(6)]
                peer = await daemon.accept()
                await peer.handshake()
                for n in range(4):  # two requests fit in the queue, and the others wait
                    request = await peer.request(7)
                    self.assertEqual(parse(request[7][0])[1], [b"%d" % n])
                    while len(client._pending) < 2:  # task order depends on the asyncio version
                        await asyncio.sleep(0)
                    self.assertEqual(len(client._pending), 2)
                    peer.send(_2=message(_1=request[1][0], _4=n + 1))
                    self.assertEqual((await writes[n]).index, n + 1)
                writes.append(asyncio.ensure_future(client.write(b"6")))
                await asyncio.sleep(0)
                self.assertEqual(len(client._pending), 2)
            for n in range(4, 7):  # close() fails both the sent and the waiting requests
                with self.assertRaises(LibraryError):
                    await writes[n]

    @async_test
    async def test_small_write_does_not_overtake_write_that_waits_for_room(self) -> None:
        async with Daemon() as daemon:
            client = Client("jobs", daemon.path)
            client._model.max_queued_bytes = 64 << 10
            async with client:
                sizes = (40_000, 40_001, 1)
                writes = [asyncio.ensure_future(client.write(bytes(size))) for size in sizes]
                peer = await daemon.accept()
                await peer.handshake()
                for index, size in enumerate(sizes, 1):
                    request = await peer.request(7)
                    self.assertEqual(len(parse(request[7][0])[1][0]), size)
                    peer.send(_2=message(_1=request[1][0], _4=index))
                await asyncio.gather(*writes)

    @async_test
    async def test_refused_calls_raise(self) -> None:
        async with Daemon() as daemon, Client("jobs", daemon.path) as client:
            with self.assertRaises(LibraryError) as caught:
                await client.write(bytes((2 << 20) + 1))
            self.assertIs(caught.exception.error, ErrorCode.TOO_BIG)
        with self.assertRaises(LibraryError):
            async with Client("jobs", "nothing"):
                pass


class TestApplication(unittest.TestCase):
    @async_test
    async def test_prepare_confirm_query_digest(self) -> None:
        async with Daemon() as daemon, App(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            self.assertEqual(daemon.attach[1], [b"jobs"])
            self.assertEqual(daemon.attach[6], [1])
            self.assertEqual(daemon.attach[8], [1], "digests")
            self.assertNotIn(7, daemon.attach, "no snapshots")
            peer.prepare(1, b"good")
            self.assertEqual(parse((await peer.receive_application())[1][0]), {1: [1], 2: [1]})
            peer.prepare(2, b"bad")
            self.assertEqual(parse((await peer.receive_application())[2][0])[3], [b"it is bad"])
            peer.confirm(1, b"good")
            self.assertEqual(
                parse((await peer.receive_application())[3][0]),
                {1: [1], 2: [1], 5: [message(_1=1, _2=b"result")]},
            )
            peer.send(_4=message(_6=message(_1=8, _15=b"q")))
            self.assertEqual(parse((await peer.receive_application())[4][0]), {1: [8], 15: [b"q!"]})
            peer.send(_4=message(_6=message(_1=9, _15=b"all")))
            too_long = parse((await peer.receive_application())[4][0])
            self.assertEqual(
                (too_long[1], too_long[3]), ([9], [b"the query response exceeds 1 MiB"])
            )
            peer.send(_4=message(_15=message(_1=1)))
            self.assertEqual(parse((await peer.receive_application())[10][0]), {1: [1], 2: [2]})
            self.assertEqual(app.lines, ["ATTACHED 9", "confirm 1 good"])

    @async_test
    async def test_failed_query_does_not_close_the_handle(self) -> None:
        failures: List[Any] = []
        asyncio.get_running_loop().set_exception_handler(
            lambda _loop, context: failures.append(context["exception"])
        )
        async with Daemon() as daemon, App(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            for number, (query, reason) in enumerate(
                ((b"name", b"no such file: caf\\udce9"), (b"bug", b"KeyError: 'a bug'")), 1
            ):
                peer.send(_4=message(_6=message(_1=number, _15=query)))
                self.assertEqual(parse((await peer.receive_application())[4][0])[3], [reason])
            peer.send(_4=message(_6=message(_1=3, _15=b"q")))
            self.assertEqual(parse((await peer.receive_application())[4][0]), {1: [3], 15: [b"q!"]})
        self.assertEqual([type(f) for f in failures], [KeyError])

    @async_test
    async def test_a_forked_child_may_exit(self) -> None:
        async with Daemon() as daemon, App(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.confirm(1, b"fork")
            self.assertEqual(
                parse((await peer.receive_application())[3][0])[5], [message(_1=1, _2=b"7")]
            )

    @async_test
    async def test_exception_closes_the_handle_without_a_response(self) -> None:
        async with Daemon() as daemon, App(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.prepare(1, b"bug")
            rejection = parse((await peer.receive_application())[2][0])
            self.assertIn([b"RuntimeError: a bug"], rejection.values())
            peer.confirm(1, b"bug")
            with self.assertRaisesRegex(RuntimeError, "a bug"):
                await asyncio.wait_for(app.wait_closed(), STEP_TIMEOUT)
            self.assertEqual(app.lines, ["ATTACHED 9"])
            with self.assertRaises(
                asyncio.IncompleteReadError
            ):  # no Detach is sent, as after a crash
                await peer.receive()

    @async_test
    async def test_default_durable_reports_no_write_as_durable(self) -> None:
        class InMemory(Application):
            def confirm(self, entry: Entry) -> bytes:
                return b""

        for stored, expected in ((0, {1: [4]}), (2, {1: [4], 2: [2]})):
            async with Daemon() as daemon, InMemory("jobs", daemon.path) as app:
                with warnings.catch_warnings(record=True) as caught:
                    warnings.simplefilter("always", RuntimeWarning)
                    app.attach(stored, ClusterId(9, 9))
                peer = await daemon.application()
                peer.confirm(4, b"good")
                applied = parse((await peer.receive_application())[3][0])
                self.assertEqual(applied, expected | {5: [message(_1=4)]})
                self.assertIn("does not override durable()", str(caught[-1].message))
                app.synced(4, 3)
                await peer.receive_application()
                peer.confirm(5, b"good")
                applied = parse((await peer.receive_application())[3][0])
                self.assertEqual(applied, {1: [5], 2: [3], 5: [message(_1=5)]})

    @async_test
    async def test_synced(self) -> None:
        async with Daemon() as daemon, LateApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.confirm(4, b"good")
            self.assertEqual(
                parse((await peer.receive_application())[3][0]),
                {1: [4], 2: [3], 5: [message(_1=4, _2=b"result")]},
            )
            app.synced(4, 4)
            self.assertEqual(parse((await peer.receive_application())[3][0]), {1: [4], 2: [4]})
            for applied, durable in ((4, 3), (5, 4)):  # durable decreases; index 5 is undelivered
                with self.assertRaises(LibraryError):
                    app.synced(applied, durable)

    @async_test
    async def test_snapshot_save(self) -> None:
        async with Daemon() as daemon, LateApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            self.assertEqual(daemon.attach[7], [1], "snapshots")
            peer.send(_4=message(_9=message(_1=1, _2=8, _3=8)))
            self.assertEqual(
                parse((await peer.receive_application())[6][0]),
                {1: [1], 3: [10], 15: [b"ATTACHED"]},
            )
            peer.send(_4=message(_13=message(_1=1, _2=8)))
            self.assertEqual(
                parse((await peer.receive_application())[6][0]),
                {1: [1], 2: [8], 3: [10], 15: [b" 9"]},
            )
            self.assertEqual(
                parse((await peer.receive_application())[7][0]), {1: [1], 4: [7], 5: [10]}
            )
            app.lines.clear()
            peer.send(_4=message(_9=message(_1=2, _2=8, _3=8)))
            self.assertEqual(
                parse((await peer.receive_application())[7][0]),
                {1: [2], 2: [1], 3: [b"the disk is full"]},
            )

    @async_test
    async def test_writes_continue_while_a_view_is_saved_and_compared(self) -> None:
        may_finish = threading.Event()

        class Frozen(App):
            def freeze(self) -> assent.View:
                state = self.lines[-1].encode()
                return assent.View(
                    lambda file: may_finish.wait(STEP_TIMEOUT) and file.write(state),
                    lambda: may_finish.wait(STEP_TIMEOUT) and len(state),
                )

        async with Daemon() as daemon, Frozen(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.confirm(1, b"early")
            peer.send(_4=message(_9=message(_1=1, _2=64, _3=64)))
            peer.send(_4=message(_15=message(_1=1)))
            self.assertEqual(parse((await peer.receive_application())[3][0])[1], [1])
            peer.confirm(2, b"late")
            self.assertEqual(parse((await peer.receive_application())[3][0])[1], [2])
            may_finish.set()
            sent = {}
            for _ in range(3):
                sent.update(await peer.receive_application())
            self.assertEqual(parse(sent[6][0])[15], [b"confirm 1 early"])
            self.assertEqual(parse(sent[7][0])[4], [1], "the index of the view")
            self.assertEqual(parse(sent[10][0]), {1: [1], 2: [15]})

    @async_test
    async def test_snapshot_load(self) -> None:
        async with Daemon() as daemon, LateApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.send(_4=message(_10=message(_1=1, _2=6, _3=5, _4=4, f5=7, f6=9)))
            peer.send(_4=message(_11=message(_1=1, _15=b"sta")))
            self.assertEqual(parse((await peer.receive_application())[8][0]), {1: [1], 2: [3]})
            peer.send(_4=message(_11=message(_1=1, _2=3, _15=b"te")))
            self.assertEqual(parse((await peer.receive_application())[8][0]), {1: [1], 2: [5]})
            peer.send(_4=message(_12=message(_1=1, _5=5)))
            self.assertEqual(parse((await peer.receive_application())[9][0]), {1: [1]})
            self.assertEqual(app.lines, ["loaded state 5 6 7 9"])
            peer.confirm(7, b"good")
            self.assertEqual(
                parse((await peer.receive_application())[3][0])[1],
                [7],
                "delivery must continue after the snapshot",
            )

    @async_test
    async def test_failed_load_closes_the_handle_without_a_response(self) -> None:
        async with Daemon() as daemon, LateApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.send(_4=message(_10=message(_1=1, _2=6, _3=3, _4=4, f5=7, f6=9)))
            peer.send(_4=message(_11=message(_1=1, _15=b"bug")))
            self.assertEqual(parse((await peer.receive_application())[8][0]), {1: [1], 2: [3]})
            peer.send(_4=message(_12=message(_1=1, _5=3)))
            with self.assertRaisesRegex(OSError, "a bug"):
                await asyncio.wait_for(app.wait_closed(), STEP_TIMEOUT)
            with self.assertRaises(asyncio.IncompleteReadError):
                await peer.receive()


class TestAsyncCallbacks(unittest.TestCase):
    @async_test
    async def test_ordered_method_cannot_await_its_own_group(self) -> None:
        class Writer(SlowApp):
            async def confirm(self, entry: Entry) -> bytes:
                return (await client.write(entry.data)).data

        async with Daemon() as daemon, Writer(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            async with Client("jobs", daemon.path) as client:
                peer.confirm(1, b"again")
                with self.assertRaisesRegex(assent.LibraryError, "its own group"):
                    await app.wait_closed()

    @async_test
    async def test_entries_stay_in_order_while_queries_run_concurrently(self) -> None:
        async with Daemon() as daemon, SlowApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            for index, data in enumerate((b"first", b"second", b"plain"), 1):
                peer.confirm(index, data)
            peer.send(_4=message(_15=message(_1=3)))
            for number, data in enumerate((b"never", b"bad", b"q"), 1):
                peer.send(_4=message(_6=message(_1=number, _15=data)))
            app.gates[b"second"].set()
            app.gates[b"q"].set()
            self.assertEqual(parse((await peer.receive_application())[4][0]), {1: [3], 15: [b"q"]})
            app.gates[b"bad"].set()
            self.assertEqual(parse((await peer.receive_application())[4][0])[3], [b"it is bad"])
            state = app.state()
            self.assertEqual(
                (state.attached, state.delivered, state.applied), (Attachment.ATTACHED, 3, 0)
            )
            app.gates[b"first"].set()
            for index, data in enumerate((b"first", b"second", b"plain"), 1):
                self.assertEqual(
                    parse((await peer.receive_application())[3][0]),
                    {1: [index], 2: [index], 5: [message(_1=index, _2=data)]},
                )
            self.assertEqual(parse((await peer.receive_application())[10][0]), {1: [3], 2: [3]})
            self.assertEqual(app.lines, ["q", "first", "second"])

    @async_test
    async def test_digest_is_sent_although_a_later_write_is_queued(self) -> None:
        async with Daemon() as daemon, SlowApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            peer.confirm(1, b"first")
            peer.send(_4=message(_15=message(_1=1)))
            peer.confirm(2, b"second")
            peer.send(_4=message(_6=message(_1=1, _15=b"q")))
            app.gates[b"second"].set()
            app.gates[b"q"].set()
            self.assertIn(
                4,
                await peer.receive_application(),
                "the answer shows that both writes were delivered",
            )
            app.gates[b"first"].set()
            self.assertEqual(parse((await peer.receive_application())[3][0])[1], [1])
            digest = await peer.receive_application()
            self.assertIn(10, digest)
            self.assertEqual(parse(digest[10][0]), {1: [1], 2: [2]})

    @async_test
    async def test_prepare_and_snapshots(self) -> None:
        async with Daemon() as daemon, SlowApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            for name in (b"good", b"bad", b"state"):
                app.gates[name].set()
            peer.prepare(1, b"good")
            self.assertEqual(parse((await peer.receive_application())[1][0]), {1: [1], 2: [1]})
            peer.prepare(2, b"bad")
            self.assertEqual(parse((await peer.receive_application())[2][0])[3], [b"it is bad"])
            peer.send(_4=message(_9=message(_1=1, _2=8, _3=8)))
            self.assertEqual(parse((await peer.receive_application())[6][0])[15], [b"state"])
            self.assertEqual(parse((await peer.receive_application())[7][0])[4], [7])
            peer.send(_4=message(_10=message(_1=2, _2=6, _3=5, _4=4, f5=7, f6=9)))
            peer.send(_4=message(_11=message(_1=2, _15=b"state")))
            await peer.receive_application()
            peer.send(_4=message(_12=message(_1=2, _5=5)))
            self.assertEqual(parse((await peer.receive_application())[9][0]), {1: [2]})
            self.assertEqual(app.lines, ["good", "state", "state"])

    @async_test
    async def test_exception_closes_the_handle_and_drops_queued_calls(self) -> None:
        async with Daemon() as daemon, SlowApp(daemon.path) as app:
            app.attach()
            peer = await daemon.application()
            for index, data in enumerate((b"bug", b"next"), 1):
                app.gates[data].set()
                peer.confirm(index, data)
            with self.assertRaisesRegex(RuntimeError, "a bug"):
                await asyncio.wait_for(app.wait_closed(), STEP_TIMEOUT)
            self.assertEqual(app.lines, [])
            with self.assertRaises(
                asyncio.IncompleteReadError
            ):  # no Detach is sent, as after a crash
                await peer.receive()


class TestMisuse(unittest.TestCase):
    @async_test
    async def test_failed_reply_and_status_are_false(self) -> None:
        async with Client("jobs", "/no/daemon/is/here", timeout_ms=20) as client:
            self.assertFalse(await client.read(b"x"))
        self.assertFalse(assent.Status(False, 114, "no master", {}))

    @async_test
    async def test_client_is_opened_once_and_stays_in_its_loop(self) -> None:
        async with Client("jobs", "/no/daemon/is/here") as client:
            with self.assertRaisesRegex(RuntimeError, "already open"):
                await client.__aenter__()
            with self.assertRaisesRegex(RuntimeError, "not opened in the running event loop"):
                await asyncio.to_thread(lambda: asyncio.run(client.write(b"x")))

    @async_test
    async def test_unconsumed_watch_pauses_and_resumes(self) -> None:
        async with Daemon() as daemon, Client("jobs", daemon.path) as client:
            watch = client.watch(1)
            first = asyncio.ensure_future(anext(watch))
            peer = await daemon.accept()
            await peer.handshake()
            request = (await peer.request(14))[1][0]
            for index in range(1, 8):
                write = message(_1=index, _5=bytes(1_000_000))
                peer.send(_5=message(_1=request, _2=write, _3=index))
            while 6 not in await peer.receive():  # ClientFrame.watch_stop
                pass
            indexes = [(await first).index]

            async def consume() -> None:
                async for event in watch:
                    indexes.extend([event.index] if event.id else [])

            consumer = asyncio.ensure_future(consume())
            resumed = parse((await peer.request(14))[14][0])
            self.assertEqual([*indexes, *resumed[1]], list(range(1, len(indexes) + 2)))
            consumer.cancel()


class TestStore(unittest.TestCase):
    def setUp(self) -> None:
        self.store = self.enterContext(assent.Store("/no/daemon/is/here", timeout=0.05))

    def test_lock_without_wait_reports_a_missing_daemon(self) -> None:
        with self.assertRaisesRegex(assent.NotDone, "/no/daemon/is/here") as caught:
            self.store.lock("job", timeout=0).acquire()
        self.assertEqual(
            (caught.exception.exit_code, caught.exception.cause), (69, "not_reachable")
        )

    @async_test
    async def test_failed_request_has_the_exit_code_of_assentctl(self) -> None:
        async with assent.asyncio.Store("/no/daemon/is/here", timeout=0.05) as store:
            with self.assertRaises(assent.NotDone) as caught:
                await store.get("key")
        self.assertEqual(caught.exception.exit_code, 69)

    def test_mistaken_arguments_are_refused_before_the_request(self) -> None:
        store: Any = self.store
        self.assertRaises(TypeError, store.put, "key", 5)
        self.assertRaises(TypeError, store.put, "key", "value", if_version=None)
        self.assertRaises(TypeError, store.put, "key", "value", if_held=None)
        self.assertRaises(ValueError, store.put, "key", "value", if_version=-1)
        self.assertRaises(assent.LockLost, store.put, "key", "value", if_held=store.lock("job"))
        self.assertRaises(assent.LockLost, assent.Op.put, "key", "v", attach_to=store.lock("job"))
        self.assertRaises(ValueError, store.lock, "job\0two")
        self.assertRaises(ValueError, store.lock, "job", timeout=-1)
        self.assertRaises(RuntimeError, store.lock("job").release)

    def test_both_clients_have_the_same_methods_and_defaults(self) -> None:
        def describe(cls: type) -> dict[str, object]:
            methods = inspect.getmembers(cls, inspect.isfunction)
            return {n: inspect.signature(f).parameters for n, f in methods if n[0] != "_"}

        for name in assent.asyncio.__all__:
            self.assertEqual(
                describe(getattr(assent, name)), describe(getattr(assent.asyncio, name))
            )


class TestImport(unittest.TestCase):
    def test_old_python_is_told_the_required_version(self) -> None:
        for module in ("assent", "assent.asyncio", "assent.machine", "assent.machine.testing"):
            program = f"import sys; sys.version_info = (3, 9); import {module}"
            result = subprocess.run(
                [sys.executable, "-B", "-c", program],
                cwd=os.path.join(os.path.dirname(__file__), "../../bindings/python"),
                capture_output=True,
                text=True,
                check=False,
            )
            self.assertRegex(result.stderr, "ImportError: .* needs Python 3.11 or later")


def find_in_header(name: str, pattern: str) -> set[str]:
    """Returns the matches in the header's code, of which there must be at least one."""
    path = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../include/assent", name)
    with open(path, encoding="utf-8") as file:
        matches = set(re.findall(pattern, re.sub(r"(?s)/\*.*?\*/|//[^\n]*", "", file.read())))
    assert matches, f"{name} does not contain {pattern}"
    return matches


class TestNames(unittest.TestCase):
    """Checks that one thing has the same name in C, C++ and Python."""

    def test_exceptions(self) -> None:
        statuses = find_in_header("machine.h", r"ASSENT_CALL_(\w+) =") - {"OK"}
        names = {status.title().replace("_", "") for status in statuses}
        self.assertEqual(names - find_in_header("errors.hpp", r"(\w+) : "), set())
        self.assertEqual(names - set(assent.machine.__all__), set())
        self.assertIs(assent.Refused, assent.machine.Refused)

    def test_callbacks(self) -> None:
        names = find_in_header("assent.h", r"\(\*(\w+)(?<!_t)\)\(assent_handle_t")
        self.assertEqual(names - set(dir(Application)), {"connection", "writable"})
        in_cpp = find_in_header("assent.hpp", r"\)>\s+(\w+);")
        self.assertEqual(in_cpp, names)

    def test_structures(self) -> None:
        for name in "Entry Receipt Reply State WriteId".split():
            c_name = "assent" + re.sub("([A-Z])", r"_\1", name).lower() + "_t"
            (body,) = find_in_header("assent.h", rf"\{{([^{{}}]*)\}} {c_name};")
            fields = set(getattr(assent, name).__annotations__)
            self.assertEqual(fields - set(re.findall(r"(\w+);", body)), set(), name)
        in_cpp = find_in_header("assent.hpp", r"\nstruct (?:\S+] )?(\w+)")
        self.assertEqual(in_cpp - set(assent.__all__), {"ApplicationState", "Callbacks"})
        in_cpp = find_in_header("store.hpp", r"\n(?:struct|class) (?:\S+] )?(\w+)")
        keywords = {"Conditions", "LockOptions", "ScanOptions", "StoreOptions"}
        self.assertEqual(in_cpp - set(assent.__all__), keywords)


class TestLayout(unittest.TestCase):
    def test_structs_match_the_header(self) -> None:
        """Compares the ctypes structures with tests/abi/layout.txt."""
        path = os.path.join(os.environ.get("ASSENT_SOURCE", "../.."), "tests/abi/layout.txt")
        with open(path, encoding="ascii") as file:
            sizes = dict(line.split() for line in file)
        for name, struct_type in {
            "assent_reply_t": assent._Reply,
            "assent_entry_t": assent._Entry,
            "assent_watched_t": assent._Watched,
            "assent_application_state_t": assent._State,
            "assent_model_v1_data_t": assent._Model,
            "assent_state_t": assent._HandleState,
            "assent_op_t": assent._store._Op,
            "assent_item_t": assent._store._Item,
            "assent_range_t": assent._store._Range,
            "assent_change_t": assent._store._Change,
            "assent_lock_options_t": assent._store._LockOptions,
            "assent_lock_state_t": assent._store._LockState,
            "assent_lock_info_t": assent._store._LockInfo,
        }.items():
            self.assertEqual(ctypes.sizeof(struct_type), int(sizes[name]), name)
        self.assertEqual(
            assent._Model.snapshot_load.offset, int(sizes["assent_model_v1_data_t.snapshot_load"])
        )


if __name__ == "__main__":
    unittest.main()
