"""The replicated state: keys, leases and the latest changes. Confirmed writes alone change it, so it is the same on every node.
No clock, disk or configuration may have a say here; the limits below are a part of the format."""

import hashlib
import operator
from bisect import bisect_left, insort
from dataclasses import dataclass, field
from typing import NamedTuple

from .messages import (DENIED, EXHAUSTED, INVALID, NOT_FOUND, OUT_OF_RANGE, PRECONDITION, UNSUPPORTED, Message, Refused, dumped,
                       shown)

QUOTA_BYTES = 16 << 20
KEY_COST_BYTES, LEASE_COST_BYTES = 256, 1024  # what each counts beside its contents
MAX_ANSWER_BYTES = (1 << 20) - 1024           # assent carries 1 MiB
MAX_VISITS = 200_000                          # keys that one request may look at: nothing else is served meanwhile
MAX_CHANGES = 4096                            # keys that one request may change, or one lease hold
HISTORY_BYTES = 8 << 20
MIN_TTL_S = 2

FIELDS = {"KEY": "key", "VERSION": "version", "CREATE": "create_revision", "MOD": "mod_revision", "VALUE": "value", "LEASE": "lease"}
RESULTS = {"EQUAL": operator.eq, "GREATER": operator.gt, "LESS": operator.lt, "NOT_EQUAL": operator.ne}


class KeyValue(NamedTuple):
    """In the history, version 0 is a deletion."""

    key: bytes
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0

    @property
    def cost_bytes(self) -> int:
        return KEY_COST_BYTES + len(self.key) + len(self.value)


class Caller(NamedTuple):
    user: str = ""  # who gave a password; empty for a local user, who may do everything
    node: int = 0   # through whose loopback the request came; 0: from elsewhere
    uid: int = 0    # of the process there


class Lease(NamedTuple):
    ttl_s: int
    renewed: int  # index of the write that granted or last renewed it
    user: str
    node: int     # the holder runs there, as `uid`; 0: not known, or there are several
    uid: int


@dataclass
class Changes:
    """What the disk lacks; None is a deletion. With everything in it, it is the whole state."""

    revision: int = 1
    keys: dict[bytes, KeyValue | None] = field(default_factory=dict)
    leases: dict[int, Lease | None] = field(default_factory=dict)
    history: list[KeyValue] = field(default_factory=list)
    oldest: int = 0


class Branch(NamedTuple):
    """The way that a transaction takes, and for each of its operations that is a transaction, the way of that."""

    succeeded: bool
    operations: list[tuple[Message, "Branch | None"]]


def _hash(*fields: object) -> int:
    data = b"".join(b"%d:%b" % (len(one), one) if isinstance(one, bytes) else f"{one},".encode() for one in fields)
    return int.from_bytes(hashlib.blake2b(data, digest_size=8).digest(), "big")


class Store:
    def __init__(self, whole: Changes) -> None:
        self.revision = whole.revision
        self.keys: dict[bytes, KeyValue] = {}
        self.leases: dict[int, Lease] = {}
        self.leased: dict[int, set[bytes]] = {}
        self.history = list(whole.history)
        self.oldest = whole.oldest  # the history is complete from this revision on
        self._sorted: list[bytes] = []
        self._bytes = self._digest = 0
        self._history_bytes = sum(kv.cost_bytes for kv in self.history)
        self._unsaved = Changes()
        for lease_id, lease in whole.leases.items():
            self._set_lease(lease_id, lease)
        for key in sorted(whole.keys):
            self._set_key(key, whole.keys[key])
        self._unsaved = Changes()
        # Of the request in hand:
        self._caller = Caller()
        self._events: list[tuple[KeyValue, KeyValue | None]] = []  # each with what was there before
        self._visits = self._answer_bytes = 0

    def digest(self) -> int:
        return self._digest ^ _hash(self.revision)

    def whole(self) -> Changes:
        return Changes(self.revision, dict(self.keys), dict(self.leases), list(self.history), self.oldest)

    def take_unsaved(self) -> Changes:
        changes, self._unsaved = self._unsaved, Changes()
        changes.revision, changes.oldest = self.revision, self.oldest
        return changes

    def since(self, revision: int) -> list[KeyValue]:
        return self.history[bisect_left(self.history, revision, key=lambda kv: kv.mod_revision):]

    def run(self, call: str, request: Message, caller: Caller, index: int = 0) -> Message:
        """Returns the answer, as JSON has it. If anything is raised, nothing has changed. `index` is that of a write."""
        self._caller, self._events, self._visits, self._answer_bytes = caller, [], 0, 0
        before_bytes = self._bytes
        try:
            answer: Message = shown(self._answer(call, request, index))
            if self._bytes > max(QUOTA_BYTES, before_bytes):
                raise Refused(EXHAUSTED, "etcdserver: mvcc: database space exceeded")
            if self._answer_bytes:
                self._check_length(len(dumped(answer)))
        except Exception:
            for event, old in reversed(self._events):
                self._set_key(event.key, old)
            raise
        if self._events:
            self.revision += 1
            self._remember([event for event, _ in self._events])
        return answer

    def _answer(self, call: str, request: Message, index: int) -> Message:
        match call:
            case "range":
                return self._range(request)
            case "put":
                self._check_lease(request)  # in a transaction etcd checks the key first
                self._check_put(request)
                return self._put(request)
            case "deleterange":
                return self._delete_range(request)
            case "txn":
                branch = self._choose(request)
                self._check_puts(branch)
                return self._txn(branch)
            case "status":
                return {"header": self._header()}
        return self._lease_call(call, request, index)

    def _header(self) -> Message:
        return {"revision": self.revision + bool(self._events)}

    # ---- All changes go through these

    def _set_key(self, key: bytes, new: KeyValue | None) -> None:
        old = self.keys.pop(key, None)
        if old:
            self._bytes -= old.cost_bytes
            self._digest ^= _hash(*old)
            if old.lease:
                self.leased[old.lease].remove(key)
        if new:
            self.keys[key] = new
            self._bytes += new.cost_bytes
            self._digest ^= _hash(*new)
            if new.lease:
                self.leased[new.lease].add(key)
        if new and not old:
            insort(self._sorted, key)
        elif old and not new:
            del self._sorted[bisect_left(self._sorted, key)]
        self._unsaved.keys[key] = new

    def _set_lease(self, lease_id: int, new: Lease | None) -> None:
        if old := self.leases.pop(lease_id, None):
            self._bytes -= LEASE_COST_BYTES
            self._digest ^= _hash(lease_id, *old)
        if new:
            self.leases[lease_id] = new
            self.leased.setdefault(lease_id, set())
            self._bytes += LEASE_COST_BYTES
            self._digest ^= _hash(lease_id, *new)
        else:
            del self.leased[lease_id]
        self._unsaved.leases[lease_id] = new

    def _remember(self, events: list[KeyValue]) -> None:
        self.history += events
        self._unsaved.history += events
        self._history_bytes += sum(kv.cost_bytes for kv in events)
        if self._history_bytes > HISTORY_BYTES:
            # Never the last revision: Patroni watches from the one that it has just read.
            self.oldest = min(self.history[len(self.history) // 2].mod_revision + 1, self.revision)
            self.history = self.since(self.oldest)
            self._history_bytes = sum(kv.cost_bytes for kv in self.history)

    # ---- Keys

    def _find(self, request: Message) -> list[KeyValue]:
        key, end = request["key"], request.get("range_end")
        if not end:
            return [self.keys[key]] if key in self.keys else []
        names = self._sorted[bisect_left(self._sorted, key):None if end == b"\0" else bisect_left(self._sorted, end)]
        self._visits += len(names)
        if self._visits > MAX_VISITS:
            raise Refused(EXHAUSTED, f"assent-etcd: the request looks at more than {MAX_VISITS} keys: split it")
        return [self.keys[name] for name in names]

    def _told(self, kvs: list[KeyValue]) -> list[Message]:
        self._answer_bytes += sum(len(kv.key) + len(kv.value) + 50 for kv in kvs)
        self._check_length(self._answer_bytes)
        return [kv._asdict() for kv in kvs]

    @staticmethod
    def _check_length(answer_bytes: int) -> None:
        if answer_bytes > MAX_ANSWER_BYTES:
            raise Refused(EXHAUSTED, "assent-etcd: the answer would be longer than 1 MiB: ask for fewer keys, with `limit`")

    def _range(self, request: Message) -> Message:
        if request.get("revision", 0) > self.revision:
            raise Refused(OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision")
        if 0 < request.get("revision", 0) < self._header()["revision"]:
            raise Refused(UNSUPPORTED, "assent-etcd: a range at an earlier revision is not supported")
        kvs = self._find(request)
        answer: Message = {"header": self._header(), "count": len(kvs)}
        if request.get("count_only"):
            return answer
        limit = max(request.get("limit", 0), 0)
        order, target = request.get("sort_order", "NONE"), request.get("sort_target", "KEY")
        bounds = [name for name in request if name.startswith(("min_", "max_"))]
        if limit and order == "NONE" and not bounds:
            kvs = kvs[:limit + 1]  # etcd sorts only these, then
        for bound in bounds:
            keeps = operator.ge if bound.startswith("min_") else operator.le
            kvs = [kv for kv in kvs if keeps(getattr(kv, bound[4:]), request[bound])]
        kvs.sort(key=operator.attrgetter(FIELDS[target]), reverse=order == "DESCEND")
        answer["more"] = 0 < limit < len(kvs)
        kvs = kvs[:limit or None]
        answer["kvs"] = self._told([kv._replace(value=b"") for kv in kvs] if request.get("keys_only") else kvs)
        return answer

    def _check_put(self, request: Message) -> None:
        if (request.get("ignore_value") or request.get("ignore_lease")) and request["key"] not in self.keys:
            raise Refused(INVALID, "etcdserver: key not found")

    def _check_lease(self, request: Message) -> None:
        if request.get("lease") and not self._lease(request["lease"]):
            raise Refused(NOT_FOUND, "etcdserver: requested lease not found")

    def _put(self, request: Message) -> Message:
        key, revision = request["key"], self.revision + 1
        old = self.keys.get(key)
        base = old or KeyValue(key, revision)
        new = KeyValue(key, base.create_revision, revision, base.version + 1,
                       base.value if request.get("ignore_value") else request.get("value", b""),
                       base.lease if request.get("ignore_lease") else request.get("lease", 0))
        if new.lease and new.lease != base.lease and len(self.leased[new.lease]) >= MAX_CHANGES:
            raise Refused(EXHAUSTED, f"assent-etcd: a lease holds {MAX_CHANGES} keys at most")
        self._set_key(key, new)
        self._events.append((new, old))
        return {"header": self._header(), "prev_kv": self._told([old])[0] if old and request.get("prev_kv") else None}

    def _delete(self, kvs: list[KeyValue]) -> None:
        for kv in kvs:
            self._set_key(kv.key, None)
            self._events.append((KeyValue(kv.key, mod_revision=self.revision + 1), kv))

    def _delete_range(self, request: Message) -> Message:
        kvs = self._find(request)
        if len(self._events) + len(kvs) > MAX_CHANGES:
            raise Refused(EXHAUSTED, f"assent-etcd: the request deletes more than {MAX_CHANGES} keys: split it")
        previous = self._told(kvs) if request.get("prev_kv") else []
        self._delete(kvs)
        return {"header": self._header(), "deleted": len(kvs), "prev_kvs": previous}

    # ---- Transactions

    def _holds(self, compare: Message) -> bool:
        """For all keys that it names. A key that is not there has zeros, and no value."""
        name = FIELDS[compare.get("target", "VERSION")]
        kvs = self._find(compare)
        if not kvs and name == "value":
            return False
        wanted = compare.get(name, b"" if name == "value" else 0)
        return all(RESULTS[compare.get("result", "EQUAL")](getattr(kv, name), wanted) for kv in kvs or [KeyValue(b"")])

    def _choose(self, txn: Message) -> Branch:
        """All comparisons, nested ones too, see the state before the transaction."""
        succeeded = all(self._holds(compare) for compare in txn.get("compare", []))
        return Branch(succeeded, [(one, self._choose(one["request_txn"]) if "request_txn" in one else None)
                                  for one in txn.get("success" if succeeded else "failure", [])])

    def _check_puts(self, branch: Branch) -> None:
        for operation, inner in branch.operations:
            if inner:
                self._check_puts(inner)
            elif "request_put" in operation:
                self._check_put(operation["request_put"])
                self._check_lease(operation["request_put"])

    def _txn(self, branch: Branch) -> Message:
        responses: list[Message] = []
        for operation, inner in branch.operations:
            if inner:
                responses.append({"response_txn": {**self._txn(inner), "header": {}}})
            elif "request_put" in operation:
                responses.append({"response_put": self._put(operation["request_put"])})
            elif "request_range" in operation:
                responses.append({"response_range": self._range(operation["request_range"])})
            else:
                responses.append({"response_delete_range": self._delete_range(operation["request_delete_range"])})
        return {"header": self._header(), "succeeded": branch.succeeded, "responses": responses}

    # ---- Leases. Their time is counted outside: see Replica.

    def _lease(self, lease_id: int) -> Lease | None:
        lease = self.leases.get(lease_id)
        if lease and self._caller.user not in ("", lease.user):
            raise Refused(DENIED, "etcdserver: permission denied")
        return lease

    def _lease_call(self, call: str, request: Message, index: int) -> Message:
        caller, lease_id = self._caller, request.get("ID", 0)
        answer: Message = {"header": self._header(), "ID": lease_id}
        if call == "leases":
            return {**answer, "leases": [{"ID": one} for one in sorted(self.leases) if caller.user in ("", self.leases[one].user)]}
        lease = self._lease(lease_id)
        if call == "grant":
            return {**answer, "TTL": self._grant(lease_id, max(request.get("TTL", 0), MIN_TTL_S), index)}
        if call == "keepalive":
            if lease:
                same_holder = (lease.node, lease.uid) == (caller.node, caller.uid)
                self._set_lease(lease_id, lease._replace(renewed=index, node=lease.node if same_holder else 0))
            return {**answer, "TTL": lease and lease.ttl_s}
        if call == "timetolive":
            keys = sorted(self.leased[lease_id]) if lease and request.get("keys") else []
            self._answer_bytes = len(keys)
            return {**answer, "grantedTTL": lease.ttl_s, "keys": keys} if lease else {**answer, "TTL": -1}
        if not lease:
            raise Refused(NOT_FOUND, "etcdserver: requested lease not found")
        if call == "expire" and lease.renewed != request.get("renewed"):
            raise Refused(PRECONDITION, "assent-etcd: the lease was renewed meanwhile")
        self._delete([self.keys[key] for key in sorted(self.leased[lease_id])])
        self._set_lease(lease_id, None)
        return {"header": self._header()}

    def _grant(self, lease_id: int, ttl_s: int, index: int) -> int:
        if not lease_id or lease_id in self.leases:
            raise Refused(PRECONDITION, "etcdserver: lease already exists")
        if self._bytes + LEASE_COST_BYTES > QUOTA_BYTES:
            raise Refused(EXHAUSTED, "etcdserver: mvcc: database space exceeded")
        self._set_lease(lease_id, Lease(ttl_s, index, *self._caller))
        return ttl_s
