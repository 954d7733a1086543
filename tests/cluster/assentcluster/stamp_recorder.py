"""An attached application that records stamps, and makes its state durable only on request.

usage: stamp_recorder.py STORE VERSION

A query returns the stamps of all writes as JSON.
"""

import asyncio
import json
import os
import sys

import assent


class Recorder(assent.Application):
    def __init__(self, store, version):
        super().__init__("kv", version=version)
        self.store = store
        self.saved = {"applied": 0, "cluster": [0, 0], "stamps": []}
        if os.path.exists(store):
            with open(store, encoding="utf-8") as file:
                self.saved = json.load(file)

    def attached(self, state, reason, cluster):
        if state == assent.Attachment.ATTACHED:
            self.saved["cluster"] = [cluster.high, cluster.low]

    def confirm(self, entry):
        self.saved["applied"] = entry.index
        self.saved["stamps"].append(
            {name: getattr(entry, name) for name in ("time_us", "seed", "node", "version")}
        )
        return b""

    def query(self, data):
        return json.dumps(self.saved["stamps"]).encode()

    def durable(self, index):
        return 0

    def checkpoint_requested(self, index):
        with open(self.store + ".new", "w", encoding="utf-8") as file:
            json.dump(self.saved, file)
        os.rename(self.store + ".new", self.store)
        self.synced(self.saved["applied"], self.saved["applied"])


async def main(store, version):
    async with Recorder(store, int(version)) as app:
        app.attach(app.saved["applied"], assent.ClusterId(*app.saved["cluster"]))
        await app.wait_closed()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
