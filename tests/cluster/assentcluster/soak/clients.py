"""Clients that present each application as a set of registers. Each belongs to one thread.

swap(key, number) stores a number and returns the previous one, and read(key) is linearizable. A
missing key counts as 0. hold_lock(record) acquires and releases a lock. A failure raises OSError.
"""

import base64
import re
import time
from contextlib import suppress

from .. import etcd, example

TIMEOUT_S = 4
LOCK_TTL_S = 3
HOLD_S = 0.6
# The values are large so that ledgers and stores are compacted often.
PADDING = "." * 8000


def encode(number):
    return f"<{number}>{PADDING}"


def decode(data):
    match = re.search(rb"<(\d+)>", data or b"")
    return int(match[1]) if match else 0


class KvClient:
    def __init__(self, server):
        self.server = server
        self._api = example.python_binding(server.host.build)
        self._store = self._api.Store(server.host.unix_socket, timeout=TIMEOUT_S)
        self._impatient = self._api.Store(server.host.unix_socket, timeout=0.5)

    def close(self):
        self._store.close()
        self._impatient.close()

    def _call(self, function, *arguments):
        try:
            return function(*arguments)
        except self._api.Error as error:
            raise OSError(str(error)) from None

    def swap(self, key, number):
        # The padding has its own key, because the store keeps up to 64 MiB of results.
        op = self._api.Op
        steps = [op.get(key), op.put(key, f"<{number}>"), op.put(f"{key}-padding", PADDING)]
        [item] = self._call(self._store.txn, steps).items
        return decode(item and item.value)

    def read(self, key):
        item = self._call(self._store.get, key)
        return decode(item and item.value)

    def hold_lock(self, record):
        lock = self._store.lock("lock", timeout=TIMEOUT_S, ttl=LOCK_TTL_S)
        self._call(lock.acquire)
        try:
            # A holder that cannot write keeps the lock for as long as it is guaranteed.
            while (now := time.monotonic()) and (valid_s := lock.valid_for):
                record.hold(self.server, lock.fencing_number, now + valid_s)
                time.sleep(HOLD_S)
                with suppress(self._api.Error):
                    self._impatient.put("locked", "")
                    break
        finally:
            record.release(self.server)
            with suppress(self._api.LockLost):
                lock.release()


class MachineClient:
    def __init__(self, server):
        self.server = server
        self._api = example.python_binding(server.host.build, "assent.machine")
        self._client = self._api.Client(
            object, "machine", address=server.host.unix_socket, timeout=TIMEOUT_S
        )

    def close(self):
        self._client.close()

    def _call(self, *arguments):
        try:
            return decode(self._client.call(*arguments).encode())
        except self._api.CallError as error:
            raise OSError(repr(error)) from None

    def swap(self, key, number):
        return self._call("swap", key, encode(number))

    def read(self, key):
        return self._call("read", key)


class EtcdClient:
    def __init__(self, server):
        self.server = server
        self._client = etcd.Client(server.host)

    def close(self):
        self._client = None

    def _call(self, path, **request):
        try:
            return self._client.call(path, **request)
        except etcd.Refused as error:
            raise OSError(str(error)) from None

    def swap(self, key, number):
        value = etcd.text(encode(number))
        reply = self._call("kv/put", key=etcd.text(key), value=value, prev_kv=True)
        return decode(base64.b64decode(reply.get("prev_kv", {}).get("value", "")))

    def read(self, key):
        [entry] = self._call("kv/range", key=etcd.text(key)).get("kvs", [{}])
        return decode(base64.b64decode(entry.get("value", "")))

    def hold_lock(self, record):
        """The lease is left to expire, because an early expiry is the likeliest fault."""
        key = etcd.text("lock")
        if self._call("kv/range", key=key).get("kvs"):
            raise OSError("the lock is held")
        valid_until = time.monotonic() + LOCK_TTL_S
        lease = self._call("lease/grant", TTL=LOCK_TTL_S)["ID"]
        reply = self._call(
            "kv/txn",
            compare=[{"key": key, "target": "CREATE", "create_revision": 0}],
            success=[{"request_put": {"key": key, "lease": lease}}],
        )
        if not reply.get("succeeded"):
            raise OSError("the lock is held")
        record.hold(self.server, int(reply["header"]["revision"]), valid_until)


CLIENTS = {"kv": KvClient, "machine": MachineClient, "etcd": EtcdClient}
