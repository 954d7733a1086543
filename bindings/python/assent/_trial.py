"""The trial cluster of `assent-try verify`, and the processes of the application under test."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

NODES = (1, 2, 3)
# The flags of inotify(7) for a write, a rename, a creation and a deletion.
_FILE_CHANGES = 0x2 | 0x80 | 0x100 | 0x200
_F_SETSIG = 10


class TrialError(Exception):
    """The trial itself has failed, which reveals nothing about the application."""


class Node:
    """One node of the cluster, with its copy of the application."""

    def __init__(self, number: int, cluster: Path, group: str) -> None:
        self.number, self.group = number, group
        self.directory = cluster / f"node{number}"
        self.socket = str(self.directory / "assentd.sock")
        self.data = self.directory / "application"
        self.log = self.directory / "application.log"
        self.command: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        values = {"socket": self.socket, "dir": self.data, "node": self.number, "group": self.group}

        def expand(placeholder: re.Match[str]) -> str:
            return str(values[placeholder[1]])

        argv = [re.sub(r"\{(socket|dir|node|group)\}", expand, word) for word in self.command]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "--", *argv],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def send_signal(self, number: int) -> None:
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)
        if self.process:
            self.process.wait()
        self.process = None

    def wipe(self) -> None:
        shutil.rmtree(self.data)
        self.data.mkdir()

    def read_last_lines(self) -> list[str]:
        return self.log.read_text(errors="replace").splitlines()[-8:] if self.log.exists() else []

    async def run_ctl(self, *arguments: str) -> Any:
        """Returns the JSON output of assentctl, which has the key "error" after a failure."""
        process = await asyncio.create_subprocess_exec(
            self.directory / "bin/assentctl",
            *("-g", self.group, "-o", "json", "-t", "30", *arguments),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        output, errors = await process.communicate()
        return json.loads(output) if output else {"error": {"message": errors.decode()}}

    @contextlib.contextmanager
    def _stop_at_each_change(self, group: int) -> Iterator[int]:
        """Makes the kernel stop the process group as soon as it changes a file of the store."""
        libc = ctypes.CDLL(None, use_errno=True)
        if (fd := libc.inotify_init1(os.O_CLOEXEC)) < 0:
            raise TrialError(f"cannot watch files: {os.strerror(ctypes.get_errno())}")
        try:
            fcntl.fcntl(fd, _F_SETSIG, signal.SIGSTOP)
            fcntl.fcntl(fd, fcntl.F_SETOWN, -group)
            fcntl.fcntl(fd, fcntl.F_SETFL, os.O_ASYNC | os.O_NONBLOCK)
            for directory, _, _ in os.walk(self.data):
                libc.inotify_add_watch(fd, os.fsencode(directory), _FILE_CHANGES)
            yield fd
        finally:
            os.close(fd)

    async def kill_after_changes(self, count: int) -> None:
        """Kills the application right after that many changes of its files, or after a second."""
        assert self.process
        deadline = time.monotonic() + 1
        with self._stop_at_each_change(self.process.pid) as fd:
            while count and time.monotonic() < deadline and self.process.poll() is None:
                flags = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT
                if not os.waitid(os.P_PID, self.process.pid, flags):
                    await asyncio.sleep(0.001)
                    continue
                # The kernel sends no signal for an event that repeats an unread one.
                with contextlib.suppress(BlockingIOError):
                    os.read(fd, 65536)
                count -= 1
                if count:
                    self.send_signal(signal.SIGCONT)
            if self.process.poll() is None:
                self.kill()


@contextlib.asynccontextmanager
async def start_cluster(launcher: str, group: str) -> AsyncIterator[list[Node]]:
    """Runs assent-try without an application. The data of all nodes is deleted at the end."""
    process = await asyncio.create_subprocess_exec(
        *("setpriv", "--pdeathsig", "TERM", "--", launcher, "--group", group),
        stdout=subprocess.PIPE,
    )
    nodes: list[Node] = []
    try:
        assert process.stdout
        async for line in process.stdout:
            if found := re.fullmatch(rb"  node 1: (.*)/node1/assentd.sock\n", line):
                nodes = [Node(number, Path(os.fsdecode(found[1])), group) for number in NODES]
            if b"Ctrl-C" in line:
                break
        if not nodes:
            raise TrialError("the trial cluster did not start")
        yield nodes
    finally:
        for node in nodes:
            node.kill()
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        await process.wait()
