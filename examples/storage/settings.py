"""settings.py DIRECTORY [SOCKET]: files that are equal on all nodes, in DIRECTORY/store/files."""
import json
import os
import re
import sys
from pathlib import Path
from typing import BinaryIO

import assent


def replace_file(path: Path, text: str, sync: bool = False) -> None:
    with open(path.with_name(".new"), "w", encoding="utf-8") as file:
        file.write(text)
        file.flush()
        if sync:
            os.fsync(file.fileno())
    os.rename(file.name, path)
    if sync:
        directory = os.open(path.parent, os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)


class Settings(assent.Storage):
    def open(self, directory: Path) -> str:
        self.state, self.files = directory / "state.json", directory / "files"
        try:
            position, values = json.loads(self.state.read_bytes())
        except FileNotFoundError:
            position, values = "", {}
        except ValueError as error:
            raise assent.Damaged(f"{self.state}: {error}") from None
        self.values: dict[str, str] = values
        self.files.mkdir(exist_ok=True)
        self.changed = {*self.values, *os.listdir(self.files)}
        return str(position)

    def check(self, write: assent.Write) -> None:
        if not re.match(r"[a-z][a-z0-9.-]{0,63}=", write.data.decode()):
            raise assent.Refused("expected NAME=TEXT")

    def savepoint(self) -> None:
        self.undo: dict[str, str] = {}

    def apply(self, write: assent.Write) -> str:
        name, text = write.data.decode().split("=", 1)
        self.undo[name] = self.values.get(name, "")
        self.set_value(name, text)
        return self.undo[name]

    def rollback(self) -> None:
        for name, text in self.undo.items():
            self.set_value(name, text)

    def set_value(self, name: str, text: str) -> None:
        self.values[name] = text
        if not text:
            del self.values[name]
        self.changed.add(name)

    def query(self, question: bytes) -> str:
        return self.values.get(question.decode(), "")

    def commit(self, position: str, sync: bool) -> None:
        while self.changed:
            name = self.changed.pop()
            if name in self.values:
                replace_file(self.files / name, self.values[name])
            else:
                (self.files / name).unlink(missing_ok=True)
        if sync:
            replace_file(self.state, json.dumps([position, self.values]), sync=True)

    def freeze(self) -> assent.View:
        values = dict(self.values)
        return assent.View(lambda file: file.write(json.dumps(values, sort_keys=True).encode()))

    def load(self, file: BinaryIO, directory: Path) -> None:
        replace_file(directory / "state.json", json.dumps(["", dict(json.load(file))]))


if __name__ == "__main__":
    Settings().run("settings", *sys.argv[1:])
