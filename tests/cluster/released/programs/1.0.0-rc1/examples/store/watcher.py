"""usage: watcher.py [ADDRESS]"""
import sys

from assent import NotDone, PositionLost, Store


def apply(settings: dict[bytes, bytes]) -> None:
    print("settings:", *(b"=".join(pair).decode() for pair in sorted(settings.items())), flush=True)


with Store(*sys.argv[1:]) as store:
    while True:
        try:
            items = store.scan("service/")
            settings = {item.key: item.value for item in items}
            apply(settings)
            for change in store.watch("service/", after=items.position):
                if change.value is None:
                    settings.pop(change.key, None)
                else:
                    settings[change.key] = change.value
                if not change.has_more:
                    apply(settings)
        except (NotDone, PositionLost) as error:
            print("scanning again:", error, flush=True)
