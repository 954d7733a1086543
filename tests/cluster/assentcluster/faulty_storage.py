"""faulty_storage.py BUG DIRECTORY SOCKET: a storage of counters with one planted bug, or "none"."""

import json
import os
import sys
import time

import assent

BUG = sys.argv[1]


def replace_file(path, value):
    path.with_suffix(".new").write_text(json.dumps(value), "ascii")
    os.rename(path.with_suffix(".new"), path)


class Counters(assent.Storage):
    version = 2 if BUG == "incompatible" else 1

    def open(self, directory):
        self.state, self.position = directory / "state", directory / "position"
        position, self.counts = (
            json.loads(self.state.read_bytes()) if self.state.exists() else ("", {})
        )
        return json.loads(self.position.read_bytes()) if self.position.exists() else position

    def savepoint(self):
        self.saved = dict(self.counts)

    def rollback(self):
        self.counts = self.saved

    def apply(self, write):
        name = write.data.decode()
        self.counts[name] = self.counts.get(name, 0) + self.version
        return str(int(time.time()) // 2 if BUG == "clock" else self.counts[name])

    def query(self, question):
        return str(self.counts.get(question.decode()))

    def commit(self, position, sync):
        replace_file(self.state, [position, self.counts])
        if BUG == "position":
            replace_file(self.position, position)

    def freeze(self):
        counts = self.counts if BUG == "view" else dict(self.counts)
        return assent.View(lambda file: file.write(json.dumps(counts, sort_keys=True).encode()))

    def load(self, file, directory):
        replace_file(directory / "state", ["", {} if BUG == "load" else json.load(file)])


Counters().run("counters", *sys.argv[2:])
