"""usage: leader_async.py NAME [ADDRESS]"""
import asyncio
import sys

from assent import LockLost, NotDone, Op, OutcomeUnknown
from assent.asyncio import Store


async def lead(store: Store, name: str) -> None:
    async with store.lock("leader", ttl=5) as lock:
        await store.txn([Op.put("service/leader", name, attach_to=lock)])
        print("leading with number", lock.fencing_number, flush=True)
        while True:
            await asyncio.sleep(0.5)
            step = await store.get("service/step")
            await store.put("service/step", str(int(step.value) + 1 if step else 1), if_held=lock)


async def main() -> None:
    async with Store(*sys.argv[2:]) as store:
        while True:
            try:
                await lead(store, sys.argv[1])
            except (LockLost, NotDone, OutcomeUnknown) as error:
                print("stepped down:", error, flush=True)


asyncio.run(main())
