"""Tests bindings/python/assent/kv.py against the local assentd. Exits with 0 on success."""

import asyncio
import contextlib
import subprocess
import time

from assent import Client
from assent.kv import (
    Claim,
    Found,
    ClaimLost,
    ClaimTaken,
    claims,
    delete,
    get,
    if_absent,
    if_claim,
    if_version,
    put,
    txn,
)
from scripted_daemon import message


async def wait_until(condition):
    while not await condition():
        await asyncio.sleep(0.01)


async def check_blocking_body_keeps_claim(client):
    assert (await txn(client, [put(b"py/large", bytes(1_000_000))])).succeeded
    async with Claim(client, "py-blocks", ttl_ms=4000):
        # The replies to the renewals queue up behind those to the reads.
        reads = [
            asyncio.create_task(client.read(message(_1=message(_1=b"py/large")), timeout_ms=30_000))
            for _ in range(40)
        ]
        await asyncio.sleep(0)
        other = subprocess.run(["assentctl", "-t", "5", "lock", "py-blocks", "true"], check=False)
        assert other.returncode == 124, "another process got the claim while the body was running"
    assert all(len(reply.data) > 1_000_000 for reply in await asyncio.gather(*reads))


async def check_loss_raises(client):
    async def blocks(claim):
        while claim.valid_for_ms:
            time.sleep(0.01)

    async def waits(_):
        await asyncio.Event().wait()

    for body in (blocks, waits):
        with contextlib.suppress(ClaimLost):
            async with Claim(client, "py-lost") as claim:
                subprocess.run(
                    ["assentctl", "claim", "--release", "py-lost", "--force"], check=True
                )
                await body(claim)
            raise AssertionError(f"ClaimLost was not raised for the body {body.__name__}()")

    async with Claim(client, "py-lost") as claim:
        assert await claim.release(), "a release inside the body is not a loss"


async def main():
    async with Client() as client, Client() as other:

        async def names():
            return [(c.holder, c.fencing_number) for c in await claims(client, "py")]

        async with Claim(client, "py", holder="one", ttl_ms=600_000) as first:
            assert first.valid_for_ms > 0
            with contextlib.suppress(ClaimTaken):
                await Claim(other, "py", wait=False).take()
                raise AssertionError("two clients hold the same claim")
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(
                    Claim(other, "py", holder="gives up", ttl_ms=600_000).take(), 0.2
                )
            second = Claim(other, "py", holder="other")
            second_acquired = asyncio.create_task(second.take())

            async def is_queued():
                return await names() == [("one", first.fencing_number), ("other", 0)]

            await wait_until(is_queued)
            assert (
                await txn(
                    client,
                    [
                        if_claim(first),
                        if_absent(b"py/k"),
                        put(b"py/k", b"a\0b", first),
                        put(b"py/e", b""),
                    ],
                )
            ).succeeded
            found = (
                await txn(other, [get(b"py/k", version=True), get(b"py/e"), get(b"py/none")])
            ).found
            assert found == [
                Found(b"py/k", b"a\0b", found[0].version),
                Found(b"py/e", b"", 0),
                Found(b"py/none", None, 0),
            ], found
            assert not (
                await txn(other, [if_version(b"py/k", found[0].version + 1), delete(b"py/k")])
            ).succeeded
        await second_acquired
        assert second.fencing_number > first.fencing_number and first.valid_for_ms == 0
        stale_write = await txn(client, [if_claim(first), get(b"py/k"), put(b"py/late", b"1")])
        assert not stale_write.succeeded and stale_write.found[0].value is None, stale_write

        release = await asyncio.create_subprocess_exec(
            "assentctl", "claim", "--release", "py", "--force"
        )
        assert await release.wait() == 0
        await second.lost()
        assert second.valid_for_ms == 0 and await second.release()

        await check_blocking_body_keeps_claim(client)
        await check_loss_raises(client)


asyncio.run(asyncio.wait_for(main(), 30))
