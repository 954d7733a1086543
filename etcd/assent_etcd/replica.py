"""The application that assentd talks to: applies confirmed writes to the store, answers queries, and writes the store to the disk."""

import asyncio
import logging
import time
from contextlib import suppress
from fnmatch import fnmatchcase

from assent import Application, Attachment, Cannot, Cluster, Entry

from . import disk
from .config import Config, Unusable
from .messages import INTERNAL, INVALID, SCHEMAS, Message, Refused, dumped, loaded, parsed, parts, shown, validate
from .store import Caller, Store

SAVE_EVERY_S = 1.0  # the ledger has every write already: this only bounds what a start has to apply again
log = logging.getLogger(__name__)


def encoded(call: str, request: Message, caller: Caller) -> bytes:
    """A write or a query."""
    return dumped([call, shown(request), *caller])


def decoded(data: bytes) -> tuple[str, Message, Caller]:
    given = loaded(data)
    if isinstance(given, list) and list(map(type, given)) == [str, dict, str, int, int]:
        call, message, user, node, uid = given
        if call in SCHEMAS and user.isascii() and 0 <= node | uid < 1 << 32:
            request = parsed(SCHEMAS[call], message)
            validate(call, request)
            return call, request, Caller(user, node, uid)
    raise Refused(INVALID, "assent-etcd: not a request that this version knows")


def only_reads(call: str, request: Message) -> bool:
    return call in ("range", "txn", "timetolive", "leases", "status") and not any(writes for _, writes in parts(call, request))


class Signal:
    """Wakes all who wait at that moment."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def send(self) -> None:
        self._event.set()
        self._event = asyncio.Event()

    async def wait(self, timeout_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._event.wait()


class Replica(Application):
    def __init__(self, config: Config) -> None:
        super().__init__(config.group, config.socket, program="assent-etcd")
        self._patterns = [pattern.encode() for pattern in config.leader_keys]
        self._db = disk.open_store(config.store)
        self._disk_free = asyncio.Lock()
        whole, self.position = disk.read(self._db)
        self._saved = self.position
        self.master = False
        self.revised = Signal()        # the store has a new revision
        self.news = Signal()           # that, a lease was granted or renewed, or the role has changed
        self._begin_with(Store(whole))

    def _begin_with(self, store: Store) -> None:
        self.store = store
        # Every node counts a lease from when it applied the last renewal: that is never before its holder asked for it.
        self.deadlines = {lease_id: time.monotonic() + lease.ttl_s for lease_id, lease in store.leases.items()}
        self._leader_keys = {key for key in store.keys if self._is_leader_key(key)}

    def _is_leader_key(self, key: bytes) -> bool:
        return any(fnmatchcase(key, pattern) for pattern in self._patterns)

    def leaders(self) -> list[int]:
        """For each leader key, the node that its lease belongs to, if it does to one."""
        leases = (self.store.leases.get(self.store.keys[key].lease) for key in self._leader_keys)
        return [lease.node for lease in leases if lease and lease.node]

    # ---- Writes and queries

    def prepare(self, entry: Entry) -> None:
        try:
            decoded(entry.data)
        except Refused as why:
            raise Cannot(why.text) from why

    def confirm(self, entry: Entry) -> bytes:
        self.position = self.position._replace(applied=entry.index)
        revision = self.store.revision
        result = self._run(entry.data, entry.index)
        if self.store.revision != revision:
            for kv in self.store.since(self.store.revision):
                if not kv.version:
                    self._leader_keys.discard(kv.key)
                elif self._is_leader_key(kv.key):
                    self._leader_keys.add(kv.key)
            self.revised.send()
        self.news.send()
        return result

    def query(self, data: bytes) -> bytes:
        return self._run(data, 0)

    def _run(self, data: bytes, index: int) -> bytes:
        """Every failure is an answer: an exception would end this program on all nodes, and again at each start."""
        try:
            call, request, caller = decoded(data)
            if not index and not only_reads(call, request):
                raise Refused(INVALID, "assent-etcd: a query cannot write")
            answer = self.store.run(call, request, caller, index)
            self._count(call, request.get("ID", 0), index, answer)
            return dumped({"answer": answer})
        except Refused as why:
            return dumped({"code": why.code, "text": why.text})
        except (ValueError, TypeError, LookupError, AttributeError) as bug:
            log.exception("a request failed by a fault of assent-etcd, and was not done; please report this")
            return dumped({"code": INTERNAL, "text": f"assent-etcd: {type(bug).__name__}: see its log"})

    def _count(self, call: str, lease_id: int, index: int, answer: Message) -> None:
        lease = self.store.leases.get(lease_id)
        if not lease:
            self.deadlines.pop(lease_id, None)
        elif lease.renewed == index:
            self.deadlines[lease_id] = time.monotonic() + lease.ttl_s
        elif call == "timetolive" and not index:
            answer.update(shown({"TTL": max(int(self.deadlines[lease_id] - time.monotonic()), 0)}))

    def role(self, master: bool, epoch: int) -> None:
        if master != self.master:
            log.info("this node is %s", f"the master, in epoch {epoch}" if master else "not the master any more")
        self.master = master
        if master:  # while there was none, nobody could renew
            for lease_id, lease in self.store.leases.items():
                self.deadlines[lease_id] = max(self.deadlines[lease_id], time.monotonic() + lease.ttl_s / 2)
        self.news.send()

    def attached(self, state: Attachment, reason: str, cluster: Cluster) -> None:
        if state == Attachment.REFUSED:
            raise Unusable(f"assentd refuses assent-etcd: {reason}. See SETUP in assent-etcd(8)")
        if state == Attachment.DETACHED:
            log.warning("not attached to assentd, trying on: %s", reason)
            self.master = False
        elif cluster != Cluster():  # else it is not founded yet, and we are told again
            log.info("attached to assentd, at revision %d", self.store.revision)
            self.position = self.position._replace(cluster=cluster)

    def digest(self, index: int) -> int:
        return self.store.digest()

    # ---- The disk

    def durable(self, index: int) -> int:
        return self._saved.applied

    async def keep_saving(self) -> None:
        while True:
            await asyncio.sleep(SAVE_EVERY_S)
            async with self._disk_free:
                position, before = self.position, self._saved
                if position != before and position.cluster != Cluster():
                    await asyncio.to_thread(disk.write, self._db, self.store.take_unsaved(), position)
                    self._saved = position
                    if position.applied > before.applied:
                        self.synced(self.position.applied, position.applied)

    async def snapshot_save(self, fd: int) -> int:
        await asyncio.to_thread(disk.save_snapshot, fd, self.store.whole(), self.position)
        return self.position.applied

    async def snapshot_load(self, fd: int, length: int, index: int, cluster: Cluster) -> None:
        async with self._disk_free:
            whole, position = await asyncio.to_thread(disk.read_snapshot, fd, length)
            position = position._replace(applied=index, cluster=cluster)
            await asyncio.to_thread(disk.write, self._db, whole, position, True)
            self._begin_with(await asyncio.to_thread(Store, whole))
            self.position = self._saved = position
        log.info("loaded a snapshot: revision %d, %d keys", whole.revision, len(whole.keys))
        self.revised.send()
        self.news.send()
