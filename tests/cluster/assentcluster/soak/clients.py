"""Clients that present each application as a set of registers. Each belongs to one thread.

swap(key, number) stores a number and returns the previous one, and read(key) is linearizable. A
missing key counts as 0. hold_lock(record) acquires and releases a lock. A failure raises OSError.
"""

import asyncio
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
        self._kv = example.python_binding(server.host.build, "assent.kv")
        self._loop = asyncio.new_event_loop()
        self._client = self._run(self._connect())

    async def _connect(self):
        client = self._api.Client("kv", self.server.host.unix_socket, TIMEOUT_S * 1000)
        return await client.__aenter__()

    def close(self):
        self._run(self._client.__aexit__(None, None, None))
        self._loop.close()

    def _run(self, coroutine):
        try:
            return self._loop.run_until_complete(coroutine)
        except self._api.LibraryError as error:
            raise OSError(str(error)) from None

    def swap(self, key, number):
        # The padding has its own key, because the store keeps up to 64 MiB of results.
        steps = [
            self._kv.get(key.encode()),
            self._kv.put(key.encode(), f"<{number}>".encode()),
            self._kv.put(f"{key}-padding".encode(), PADDING.encode()),
        ]
        return decode(self._run(self._kv.txn(self._client, steps)).found[0].value)

    def read(self, key):
        # This is a KvQuery with a get, which followers answer from their own stores.
        query = bytes([10, len(key) + 2, 10, len(key)]) + key.encode()
        reply = self._run(self._client.read(query))
        if not reply.ok and reply.exit_code != 105:
            raise OSError(reply.reason)
        return decode(reply.data)

    def hold_lock(self, record):
        self._run(self._hold_claim(record))

    async def _hold_claim(self, record):
        claim = self._kv.Claim(self._client, "lock", ttl_ms=LOCK_TTL_S * 1000)
        await asyncio.wait_for(claim.take(), TIMEOUT_S)
        try:
            # A holder that cannot write keeps the claim for as long as it is guaranteed.
            while (now := time.monotonic()) and (valid_ms := claim.valid_for_ms):
                record.hold(self.server, claim.fencing_number, now + valid_ms / 1000)
                await asyncio.sleep(HOLD_S)
                with suppress(self._api.LibraryError):
                    await self._kv.txn(self._client, [self._kv.put(b"locked", b"")], 500)
                    break
        finally:
            record.release(self.server)
            await claim.release()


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
