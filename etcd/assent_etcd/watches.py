"""Watches, from this node's store. One that cannot be shown to be up to date is ended, never left silent: Patroni acts on what its
watch has told it, and version 3.0 overwrites the leader key if it believes that key its own."""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from itertools import groupby

from .group import Group
from .messages import TIMED_OUT, UNSUPPORTED, Message, Refused, covers, shown
from .replica import Replica
from .store import KeyValue

CHECK_EVERY_S = 1.0
# Longer than an election: a Patroni whose watch was ended does not wake when the leader key goes, but a whole loop_wait later.
STALE_S = 5.0
PROGRESS_EVERY_S = 600


def _event(kv: KeyValue) -> Message:
    return {"type": None if kv.version else "DELETE", "kv": kv._asdict()}


class Watches:
    def __init__(self, replica: Replica, group: Group) -> None:
        self._replica, self._group = replica, group
        self._open = 0
        self._fresh_at = 0.0  # the store has everything that was confirmed before then

    async def _check(self) -> int:
        """Returns the master's revision, once this node has it."""
        began = time.monotonic()
        revision = int((await self._group.ask("status", {}))["header"]["revision"])
        while self._replica.store.revision < revision:
            if time.monotonic() > began + CHECK_EVERY_S:
                raise Refused(TIMED_OUT, "etcdserver: request timed out (this node is behind the master)")
            await self._replica.revised.wait(0.1)
        self._fresh_at = max(self._fresh_at, began)
        return revision

    async def keep_checking(self) -> None:
        while True:
            await asyncio.sleep(max(self._fresh_at + CHECK_EVERY_S - time.monotonic(), 0.1) if self._open else CHECK_EVERY_S)
            if self._open:
                with suppress(Refused):
                    await self._check()

    def _result(self, request: Message, revision: int, **fields: object) -> Message:
        result = shown({"header": {**self._group.header(), "revision": revision}, "watch_id": request.get("watch_id"), **fields})
        return {"result": result}

    async def stream(self, request: Message, check_right: Callable[[], object]) -> AsyncGenerator[Message, None]:
        if request.get("prev_kv"):
            raise Refused(UNSUPPORTED, "assent-etcd: a watch with prev_kv is not supported")
        request.setdefault("key", b"\0")
        revision = await self._check()
        if request.get("range_end", b"\0") != b"\0" and request["range_end"] <= request["key"]:
            yield self._result(request, revision, watch_id=-1, created=True, canceled=True, cancel_reason="mvcc: watcher range is empty")
            return
        store, first, told_at = self._replica.store, request.get("start_revision", revision + 1), time.monotonic()
        hidden = set(request.get("filters", []))
        self._open += 1
        try:
            yield self._result(request, revision, created=True)
            while store is self._replica.store and time.monotonic() < self._fresh_at + STALE_S:
                check_right()
                if first < store.oldest:
                    yield self._result(request, store.revision, canceled=True, compact_revision=store.oldest)
                    return
                kvs = [kv for kv in store.since(first) if covers(request, kv.key) and ("NOPUT" if kv.version else "NODELETE") not in hidden]
                first = max(first, store.revision + 1)
                for revision, events in groupby(kvs, lambda kv: kv.mod_revision):
                    yield self._result(request, revision, events=[_event(kv) for kv in events])
                if request.get("progress_notify") and time.monotonic() > told_at + PROGRESS_EVERY_S:
                    told_at = time.monotonic()
                    yield self._result(request, min(first - 1, store.revision))
                if first > store.revision:
                    await self._replica.revised.wait(0.5)
            yield self._result(request, min(first - 1, store.revision), canceled=True,
                               cancel_reason="assent-etcd: this node cannot tell that it is up to date: read again, and watch from there")
        finally:
            self._open -= 1
