"""usage: watcher_async.py [ADDRESS]"""
import asyncio
import sys

from assent import NotDone, PositionLost
from assent.asyncio import Store


def apply(settings: dict[bytes, bytes]) -> None:
    print("settings:", *(b"=".join(pair).decode() for pair in sorted(settings.items())), flush=True)


async def follow(store: Store) -> None:
    items = await store.scan("service/")
    settings = {item.key: item.value for item in items}
    apply(settings)
    async for change in await store.watch("service/", after=items.position):
        if change.value is None:
            settings.pop(change.key, None)
        else:
            settings[change.key] = change.value
        if not change.has_more:
            apply(settings)


async def main() -> None:
    async with Store(*sys.argv[1:]) as store:
        while True:
            try:
                await follow(store)
            except (NotDone, PositionLost) as error:
                print("scanning again:", error, flush=True)


asyncio.run(main())
