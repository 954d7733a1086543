"""`assent-try verify`, which tests an attached application under faults; see assent-try(1)."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import os
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, NoReturn

from . import Client, Error, LibraryError, NoResult, ReadLevel, Refused, Reply
from ._trial import Node, TrialError, start_cluster

DEADLINE_S = 60
# A comparison of the stores is due every three seconds.
COMPARISON_DEADLINE_S = 12
MAX_COMPARED_WRITES = 50
CRASH_COUNT = 10

NOT_DETERMINISTIC = (
    "The effect and the result of a write must depend only on the state and the write. Look for "
    "the clock, random numbers, the order of a set, or a property of the host."
)
NOT_ATOMIC = (
    "After a crash, the store must have the state and the position of the same commit. Store both "
    "in one atomic step, and keep no state that survives only in memory."
)
NOT_CONSISTENT = (
    "A snapshot must contain the whole state as of one write. Save it from a view that later "
    "writes do not change, and let the load restore everything."
)
NOT_COMPATIBLE = (
    "Until all nodes run it, a new release must apply writes as the old one does, and it must read "
    "the old one's store and snapshots. Raise the version, and change the behaviour only with it."
)


class Violation(Exception):
    """The application has broken its contract."""


class UselessRequests(Exception):
    """The application fails all writes or all queries, so the trial would prove nothing."""


def quote(request: bytes) -> str:
    return repr(request.decode(errors="replace"))


class Verification:
    """Runs the scenarios. Node 1 receives the requests, and node 3 suffers the faults."""

    def __init__(self, nodes: list[Node], clients: list[Client], lines: list[bytes]) -> None:
        self.nodes, self.clients, self.victim = nodes, clients, nodes[2]
        self.writes = [line for line in lines if not line.startswith(b"?")]
        self.queries = [line[1:] for line in lines if line.startswith(b"?")]
        self.serial = itertools.count()
        self.last_index = self.success_count = 0
        self.last_error = ""
        self.has_answered = not self.queries
        self.query_error = ""
        self.has_digests: bool | None = None
        # The likely cause of a violation in the current scenario.
        self.advice = ""

    # ---- Requests

    async def write(self, acks: str | None = None) -> tuple[bytes, Reply | None]:
        """Sends the next write. Returns it, and its reply if it has succeeded."""
        turn, offset = divmod(next(self.serial), len(self.writes))
        data = self.writes[offset].replace(b"{n}", b"%d" % (turn + 1))
        try:
            reply = await self.clients[0].write(data, acks=acks)
        except Error as error:
            self.last_error = f"{quote(data)} has failed: {error}"
            if error.cause == "results_differ":
                raise Violation(f"the nodes' results for {quote(data)} differ") from None
            if isinstance(error, (Refused, NoResult)) and error.reply:
                self.last_index = max(self.last_index, error.reply.index)
            elif isinstance(error, LibraryError):
                raise TrialError(self.last_error) from None
            return data, None
        self.last_index = max(self.last_index, reply.index)
        self.success_count += 1
        return data, reply

    async def write_until_success(self) -> None:
        first_error = ""
        for _ in self.writes[:1000]:
            if (await self.write())[1]:
                return
            first_error = first_error or self.last_error
        for node in self.nodes:
            await self.read_status(node)
        raise UselessRequests(f"no write has succeeded. The write {first_error}")

    @contextlib.asynccontextmanager
    async def keep_writing(self) -> AsyncIterator[None]:
        async def write_until_done() -> None:
            while not is_done:
                await self.write()
                await asyncio.sleep(0.002)

        is_done = False
        task = asyncio.create_task(write_until_done())
        try:
            yield
        finally:
            is_done = True
            await task

    # ---- Checks

    async def read_status(self, node: Node) -> Any:
        """Returns the node's status, unless it shows a violation."""
        status = (await self.clients[node.number - 1].status()).details
        application = status["application"]
        if application["state"] in ("diverged", "inconsistent"):
            raise Violation(f"the store of node {node.number} differs: {application['reason']}")
        if error := application.get("rebuild_error"):
            if "another snapshot" not in error:
                raise Violation(f"node {node.number} cannot be rebuilt: {error}")
        for fault in application.get("faults", ()):
            raise Violation(f"node {node.number} reports a fault: {fault['message']}")
        if node.process and (code := node.process.poll()) is not None:
            raise Violation(f"the application of node {node.number} has exited with status {code}")
        return status

    async def wait_until(self, holds: Callable[[Any], bool], seconds: float) -> Any:
        """Returns None once every status satisfies `holds`, or one that does not in time."""
        deadline = time.monotonic() + seconds
        while True:
            statuses = [await self.read_status(node) for node in self.nodes]
            failing = next((status for status in statuses if not holds(status)), None)
            if not failing or time.monotonic() > deadline:
                return failing
            await asyncio.sleep(0.05)

    async def wait_until_caught_up(self) -> None:
        def is_current(status: Any) -> bool:
            is_healthy = status["application"]["state"] == "healthy" and status["can_write"]
            return bool(is_healthy and status["index"]["applied"] >= target)

        target = self.last_index
        if late := await self.wait_until(is_current, DEADLINE_S):
            reason = late["application"]["reason"] or late["reason"]
            raise Violation(f"node {late['node']} did not catch up in {DEADLINE_S} s: {reason}")

    def is_compared(self, status: Any) -> bool:
        index: int = status["application"].get("compared_index", 0)
        return status["state"] == "master" or index >= self.last_index

    def require_equal(self, request: bytes, answers: dict[int, Any]) -> None:
        if len(set(answers.values())) > 1:
            values = ", ".join(f"{value!r} on node {node}" for node, value in answers.items())
            raise Violation(f"{quote(request)} has returned {values}")

    async def compare_nodes(self, compares_stores: bool = True) -> None:
        await self.wait_until_caught_up()
        for _ in self.writes[:MAX_COMPARED_WRITES]:
            data, reply = await self.write("all")
            receipts = reply.receipts if reply else ()
            self.require_equal(data, {r.node: r.result for r in receipts if r.result is not None})
        await self.wait_until_caught_up()
        for query in self.queries:
            replies = [await client.read(query, ReadLevel.LOCAL) for client in self.clients]
            self.require_equal(query, {node: r.data for node, r in enumerate(replies, 1) if r})
            self.has_answered |= any(replies)
            self.query_error = self.query_error or f"{quote(query)} has failed: {replies[0].reason}"
        if not self.has_answered:
            raise UselessRequests(f"no query has succeeded. The query {self.query_error}")
        if compares_stores and self.has_digests is not False:
            seconds = DEADLINE_S if self.has_digests else COMPARISON_DEADLINE_S
            late = await self.wait_until(self.is_compared, seconds)
            if late and self.has_digests:
                raise Violation(f"node {late['node']} has stopped computing its checksum")
            self.has_digests = not late

    # ---- Scenarios

    async def restart(self, node: Node, command: list[str]) -> None:
        node.kill()
        node.command = command
        node.start()
        await self.wait_until_caught_up()

    async def run_ctl(self, node: Node, *command: str) -> None:
        if error := (await node.run_ctl(*command)).get("error"):
            await self.read_status(node)
            raise Violation(f"{command[0]} has failed on node {node.number}: {error['message']}")

    async def write_without_faults(self) -> None:
        await asyncio.sleep(0.5)

    async def pause(self) -> None:
        self.victim.send_signal(signal.SIGSTOP)
        await asyncio.sleep(1.5)
        self.victim.send_signal(signal.SIGCONT)

    async def crash(self) -> None:
        for count in range(1, CRASH_COUNT + 1):
            await self.victim.kill_after_changes(count)
            await self.read_status(self.victim)
            await self.restart(self.victim, self.victim.command)

    async def revert(self) -> None:
        copy = self.victim.directory / "older-copy"
        self.victim.kill()
        shutil.copytree(self.victim.data, copy, symlinks=True)
        await self.restart(self.victim, self.victim.command)
        self.victim.send_signal(signal.SIGTERM)
        await asyncio.sleep(0.5)
        self.victim.kill()
        shutil.rmtree(self.victim.data)
        copy.rename(self.victim.data)
        self.victim.start()

    async def wipe(self) -> None:
        self.victim.kill()
        self.victim.wipe()
        self.victim.start()

    async def copy_snapshot(self) -> None:
        if (await self.read_status(self.victim))["application"].get("lacks_snapshots"):
            raise Violation("the application can neither save nor load a snapshot")
        with tempfile.TemporaryDirectory(dir=self.victim.directory) as directory:
            await self.run_ctl(self.nodes[1], "backup", "--no-settings", directory)
            [backup] = Path(directory).glob("*.tar")
            await self.run_ctl(self.victim, "repair", "replica", str(backup))

    async def run_scenario(self, title: str, advice: str, scenario: Callable[[], Any]) -> None:
        self.advice = advice
        print(title, end=": ", flush=True)
        async with self.keep_writing():
            await scenario()
            await self.wait_until_caught_up()
        await self.compare_nodes(all(node.command == self.victim.command for node in self.nodes))
        print("ok")

    async def run(self, command: list[str], old_command: list[str]) -> None:
        async def start() -> None:
            for node in self.nodes:
                node.command = old_command or command
                node.start()
            await self.wait_until_caught_up()

        async def upgrade_the_rest() -> None:
            for node in self.nodes[:2]:
                await self.restart(node, command)

        await start()
        self.advice = NOT_DETERMINISTIC
        await self.write_until_success()
        await self.run_scenario(
            "Writes without faults", NOT_DETERMINISTIC, self.write_without_faults
        )
        await self.run_scenario("Node 3 applies writes late", NOT_DETERMINISTIC, self.pause)
        if old_command:
            for title, scenario in (
                ("Node 3 runs the new release", lambda: self.restart(self.victim, command)),
                ("The new release loads a snapshot of the old one", self.copy_snapshot),
                ("All nodes run the new release", upgrade_the_rest),
            ):
                await self.run_scenario(title, NOT_COMPATIBLE, scenario)
        await self.run_scenario("Node 3 is killed between changes of files", NOT_ATOMIC, self.crash)
        await self.run_scenario("Node 3 returns to an older copy", NOT_ATOMIC, self.revert)
        await self.run_scenario("Node 3 loads a snapshot", NOT_CONSISTENT, self.copy_snapshot)
        await self.run_scenario("Node 3 loses its files", NOT_CONSISTENT, self.wipe)


def report_violation(verification: Verification, violation: Violation) -> None:
    print(f"FAILED\n\n{str(violation)[0].upper()}{str(violation)[1:]}")
    has_exited = False
    for node in verification.nodes:
        if node.process and node.process.poll() not in (None, 78):
            has_exited = True
            print(f"\nThe last output of node {node.number}:", *node.read_last_lines(), sep="\n  ")
        elif node.process and node.process.poll():
            print(*node.read_last_lines()[-1:])
    if not has_exited and verification.advice:
        print(f"\n{verification.advice}")


async def verify(launcher: str, options: argparse.Namespace, lines: list[bytes]) -> int:
    async with contextlib.AsyncExitStack() as stack:
        nodes = await stack.enter_async_context(start_cluster(launcher, options.group))
        clients = [
            await stack.enter_async_context(Client(options.group, node.socket, 20_000))
            for node in nodes
        ]
        verification = Verification(nodes, clients, lines)
        try:
            await verification.run(options.command, options.old)
        except Violation as violation:
            report_violation(verification, violation)
            return 1
    print(f"No violation was found in {verification.success_count} successful writes.")
    if not verification.has_digests:
        print("The application has no digest, so only its results and answers were compared.")
    return 0


class Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        self.exit(os.EX_USAGE, f"assent-try: {message}\n{self.format_usage()}")


def parse_arguments(arguments: list[str]) -> tuple[argparse.Namespace, list[bytes]]:
    parser = Parser(
        "assent-try verify",
        "%(prog)s --writes FILE [--group GROUP] [--old COMMAND] -- COMMAND...",
        "Tests an attached application. COMMAND must keep its files in {dir}, and use {socket}.",
    )
    add = parser.add_argument
    add("--writes", required=True, type=Path, metavar="FILE", help="one write, or ?query, per line")
    add("--group", help="the application's group, unless COMMAND takes it from {group}")
    add("--old", type=shlex.split, default=[], metavar="COMMAND", help="the previous release")
    add("command", nargs="+", metavar="COMMAND")
    options = parser.parse_args(arguments)
    for command in [options.command, options.old] if options.old else [options.command]:
        text = " ".join(command)
        if "{dir}" not in text or "{socket}" not in text:
            parser.error(f"{command[0]} must receive {{dir}} and {{socket}}")
        if not options.group and "{group}" not in text:
            parser.error("name the application's group with --group")
        if not shutil.which(command[0]):
            parser.error(f"{command[0]}: command not found")
    options.group = options.group or "verified"
    if options.group == "kv":
        parser.error("the group kv is built in. Use another name")
    try:
        content = options.writes.read_bytes()
        if content.startswith((b"\xff\xfe", b"\xfe\xff")):
            content = content.decode("utf-16").encode()
    except (OSError, UnicodeError) as error:
        parser.error(f"cannot read {options.writes}: {error}")
    lines = [line for line in content.removeprefix(b"\xef\xbb\xbf").splitlines() if line.strip()]
    if all(line.startswith(b"?") for line in lines):
        parser.error(f"{options.writes} has no write. Put one write on each line")
    return options, lines


def main(launcher: str, arguments: list[str]) -> int:
    options, lines = parse_arguments(arguments)
    # The daemons then compare the stores often, and the library checks each view.
    os.environ["ASSENT_TRY_VERIFY"] = "1"
    try:
        return asyncio.run(verify(launcher, options, lines))
    except UselessRequests as error:
        print(f"\nassent-try: {error}", file=sys.stderr)
        return os.EX_DATAERR
    except (TrialError, Error) as error:
        print(f"\nassent-try: {error}", file=sys.stderr)
        return os.EX_UNAVAILABLE
    except KeyboardInterrupt:
        return 130
