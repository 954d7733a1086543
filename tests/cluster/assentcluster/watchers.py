"""Watches a group with assentctl or with the Python binding, and collects the events."""

import json
import os
import sys

from .example import SOCKET
from .process import Process

LIBRARY_WATCH = """
import asyncio, assent
async def main():
    async with assent.Client("kv", WHERE) as client:
        async for seen in client.watch(1):
            if seen.id:
                print(seen.index, flush=True)
asyncio.run(main())
"""


class Watcher:
    """Runs a watch program on a host, and parses the events that it prints."""

    def __init__(self, host, name: str, argv: list[str], env: dict[str, str] | None = None) -> None:
        self.output = os.path.join(host.directory, f"log/{name}.out")
        self.process = Process(
            f"{name} of node {host.node}", host.namespaces, argv, self.output, env
        )

    def __enter__(self) -> "Watcher":
        self.process.start()
        return self

    def __exit__(self, *_) -> None:
        self.process.kill()

    def lines(self) -> list[str]:
        with open(self.output, encoding="utf-8") as output:
            return [
                line for line in output.read().splitlines() if line and line[0] in "{0123456789"
            ]

    def writes(self) -> list[str]:
        """Returns the data of the writes that a watch on an attached group has printed."""
        return [
            json.loads(line)["data"] if line[0] == "{" else line.split(" ", 1)[1]
            for line in self.lines()
        ]

    def indexes(self) -> list[int]:
        return [json.loads(line)["index"] if line[0] == "{" else int(line) for line in self.lines()]


def assentctl_watch(host, *options: str, where: str = SOCKET) -> Watcher:
    argv = [
        host.build.program("assentctl"),
        "-s",
        where,
        "-o",
        "json",
        "watch",
        "--from",
        "1",
        *options,
    ]
    return Watcher(host, "watch" + "".join(options).replace("/", "-"), argv)


def library_watch(host, program: str = LIBRARY_WATCH, where: str = SOCKET) -> Watcher:
    return Watcher(
        host,
        "library-watch",
        [sys.executable, "-c", program.replace("WHERE", repr(where))],
        host.build.python_environment(),
    )
