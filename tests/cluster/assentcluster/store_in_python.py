"""Tests assent.Store and assent.asyncio.Store against the local assentd, which must be otherwise
idle. Exits with 0 on success.
"""

import asyncio
import contextlib
import gc
import signal
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import assent.asyncio
from assent import CompareFailed, Item, LockLost, LockTaken, Op, Store


def release_by_force(name):
    subprocess.run(["assentctl", "lock", "--release", name, "--force"], check=True)


def is_held_for_5_seconds(name):
    return subprocess.run(["assentctl", "-t", "5", "lock", name, "true"]).returncode == 124


class TestBlocking(unittest.TestCase):
    def setUp(self):
        self.store = self.enterContext(Store(timeout=30))

    def test_version_of_a_get_is_a_condition(self):
        store = self.store
        self.assertIsNone(store.get("py/color"))
        self.assertTrue(store.put("py/color", "blü", if_version=0))
        item = store.get(b"py/color")
        self.assertEqual(item, Item(b"py/color", "blü".encode(), item.version))
        store.put("py/color", b"r\0d", if_version=item.version)
        with self.assertRaises(CompareFailed):
            store.put("py/color", "green", if_version=item.version)
        with self.assertRaises(CompareFailed):
            store.txn([Op.if_value("py/color", "r"), Op.delete("py/color")])
        result = store.txn([Op.get("py/color"), Op.get("py/none"), Op.put("py/color", "")])
        self.assertEqual([item and item.value for item in result.items], [b"r\0d", None])
        self.assertEqual(store.get("py/color").value, b"")
        store.delete("py/color")
        self.assertEqual(store.scan("py/color"), [])

    def test_watch_continues_from_a_scan(self):
        store = self.store
        store.put("py/w/old", "1")
        items = store.scan("py/w/")
        with self.assertRaises(CompareFailed):
            store.put("py/w/old", "loser", if_version=0)
        with store.lock("py-watched") as lock:
            store.txn([Op.put("py/w/a", "", attach_to=lock), Op.delete("py/w/old")])
        with self.assertRaisesRegex(assent.LibraryError, "invalid position"):
            store.watch("py/w/", after=str(items[0].version))
        with store.watch("py/w/", after=items.position) as watch:
            self.assertEqual(
                [(c.key, c.value, c.has_more, c.has_expired) for _, c in zip(range(3), watch)],
                [
                    (b"py/w/a", b"", True, False),
                    (b"py/w/old", None, False, False),
                    (b"py/w/a", None, False, True),
                ],
            )
            self.assertIsNone(watch.next(0))
            with ThreadPoolExecutor() as executor:
                rest = executor.submit(list, watch)
                store.close()
                self.assertEqual(rest.result(), [])

    def interrupt(self, call, seconds):
        """Returns the result of `call`, or None if a signal handler has raised during it."""
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        result = None
        with contextlib.suppress(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, seconds)
            result = call()
            signal.setitimer(signal.ITIMER_REAL, 0)
        return result

    def test_interrupted_scan_omits_no_key(self):
        for part in range(20):
            self.store.txn([Op.put(f"py/many/{part}/{key}", "") for key in range(100)])
        for step in range(1, 100):
            items = self.interrupt(lambda: self.store.scan("py/many/"), step / 4000)
            self.assertTrue(items is None or len(items) == 2000)

    def test_interrupted_watch_omits_no_change(self):
        with self.store.watch("py/i/") as watch, ThreadPoolExecutor() as executor:
            for key in (f"py/i/{step}".encode() for step in range(20)):
                executor.submit(self.store.put, key, "")
                change = self.interrupt(lambda: watch.next(30), 0.001) or watch.next(30)
                self.assertEqual(change and change.key, key)

    def test_threads_share_a_lock_object(self):
        lock = self.store.lock("py-shared")

        def increment(_):
            with lock:
                count = self.store.get("py/count")
                self.store.put("py/count", str(int(count.value) + 1 if count else 1), if_held=lock)

        with ThreadPoolExecutor(4) as executor:
            list(executor.map(increment, range(20)))
        self.assertEqual(self.store.get("py/count").value, b"20")
        self.assertEqual(self.store.list_locks("py-shared"), [])

    def test_lock_is_renewed_without_any_reference(self):
        Store().lock("py-dropped", ttl=4).acquire()
        gc.collect()
        self.assertTrue(is_held_for_5_seconds("py-dropped"))
        [lock] = assent._store._held_locks
        self.assertTrue(lock.release())

    def test_loss_is_reported(self):
        with self.assertRaises(LockLost), self.store.lock("py-lost") as lock:
            with self.assertRaises(LockTaken):
                self.store.lock("py-lost", timeout=0).acquire()
            with self.assertRaises(RuntimeError):
                lock.release()
            condition = Op.if_held(lock)
            release_by_force("py-lost")
            with self.assertRaises(LockLost):
                self.store.txn([condition, Op.put("py/late", "1")])
            self.assertTrue(lock.wait_lost(30) and not lock and lock.valid_for == 0)
            is_complete = True
        self.assertTrue(is_complete)


class TestAsyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.store = await self.enterAsyncContext(assent.asyncio.Store(timeout=30))

    async def test_keys_and_watch(self):
        store = self.store
        watch = await store.watch("aio/")
        first = asyncio.create_task(anext(watch))
        await store.put("aio/a", "1")
        item = await store.get("aio/a")
        with self.assertRaises(CompareFailed):
            await store.delete("aio/a", if_version=item.version + 1)
        self.assertEqual(await store.scan("aio/"), [item])
        self.assertEqual((await first).version, item.version)
        self.assertIsNone(await watch.next(0.01))
        await store.delete("aio/a", if_version=item.version)
        async for change in watch:
            self.assertIsNone(change.value)
            asyncio.get_running_loop().call_soon(watch.close)

    async def test_tasks_share_a_lock_object(self):
        lock, events = self.store.lock("aio-shared"), []

        async def work():
            async with lock:
                events.append(lock.fencing_number)
                await self.store.put("aio-shared", "1", if_held=lock)
                events.append(lock.fencing_number)

        await asyncio.gather(work(), work(), work())
        self.assertEqual(events, sorted(2 * list(set(events))))
        self.assertEqual(len(events), 6)
        self.assertEqual(await self.store.list_locks("aio-shared"), [])

    async def test_cancellation_withdraws_the_request(self):
        async def wait_for_holders(*holders):
            while tuple(info.holder for info in await self.store.list_locks("aio-q")) != holders:
                pass

        async with assent.asyncio.Store() as other, self.store.lock("aio-q", holder="one"):
            waiter = asyncio.create_task(other.lock("aio-q", holder="two", ttl=600).acquire())
            await wait_for_holders("one", "two")
            waiter.cancel()
            await wait_for_holders("one")

    async def test_blocked_loop_keeps_the_lock(self):
        await self.store.put("aio-large", bytes(1_000_000))
        async with self.store.lock("aio-blocks", ttl=4):
            # The replies to the renewals queue up behind those to the reads.
            reads = [asyncio.create_task(self.store.get("aio-large")) for _ in range(40)]
            await asyncio.sleep(0)
            self.assertTrue(is_held_for_5_seconds("aio-blocks"))
        self.assertTrue(all(len(item.value) == 1_000_000 for item in await asyncio.gather(*reads)))

    async def test_loss_ends_the_block(self):
        async def blocks(lock):
            while lock.is_held:
                time.sleep(0.01)

        async def waits(_):
            await asyncio.Event().wait()

        async def swallows(_):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            await asyncio.sleep(30)
            self.fail("the block was cancelled only once")

        for body in (blocks, waits, swallows):
            with self.assertRaises(LockLost):
                async with self.store.lock("aio-lost") as lock:
                    release_by_force("aio-lost")
                    await body(lock)
        self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_closing_the_store_ends_the_block(self):
        with contextlib.suppress(LockLost):
            async with self.store.lock("aio-closed", ttl=600):
                self.store.close()
                await asyncio.Event().wait()
        release_by_force("aio-closed")


unittest.main()
