"""A leader's host that is known to be off need not be waited for: the master ends its leases at once.

Silence only starts the fencing. What ends a lease is the word of a fence agent or of Pacemaker, given after the lease's last renewal."""

import asyncio
import errno
import logging
import os
import select
import signal
import socket
import time
from contextlib import ExitStack, suppress
from datetime import datetime
from xml.etree import ElementTree

from .config import Fence
from .group import Group
from .leases import Leases
from .messages import Refused
from .replica import Replica

PROBES, PROBE_EVERY_S = 4, 0.1  # one lost packet is no silence
NO_ROUTE = (errno.EHOSTUNREACH, errno.ENETUNREACH)
AGENT_TIMEOUT_S = 60
RETRY_S = 5
MAX_OUTPUT_BYTES = 1 << 20
log = logging.getLogger(__name__)


def _probe(addresses: list[str], port: int) -> bool:
    with ExitStack() as stack:
        waiting, probes = select.poll(), {}
        for step in range(PROBES + 1):
            for address in addresses if step < PROBES else ():
                probe = stack.enter_context(socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET))
                probe.setblocking(False)
                error = probe.connect_ex((address, port))
                if error == errno.EINPROGRESS:
                    probes[probe.fileno()] = probe
                    waiting.register(probe, select.POLLOUT)
                elif error not in NO_ROUTE:
                    return False
            end = time.monotonic() + PROBE_EVERY_S
            while ready := waiting.poll(max(end - time.monotonic(), 0) * 1000):
                for fd, _ in ready:
                    if probes[fd].getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) not in NO_ROUTE:
                        return False
                    waiting.unregister(fd)
    return True


async def is_silent(addresses: list[str], port: int) -> bool:
    """A refused connection is an answer too: the kernel runs, so PostgreSQL may. In a thread: on a busy loop a timer can fire before an
    answer that has come is seen."""
    try:
        return await asyncio.to_thread(_probe, addresses, port)
    except OSError:  # as for lack of descriptors, which says nothing about that host
        return False


async def output_of(argv: list[str], given: str, timeout_s: float) -> bytes:
    """Raises OSError, with the end of what it printed, unless it succeeds in time."""
    process = await asyncio.create_subprocess_exec(*argv, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
                                                   stderr=asyncio.subprocess.STDOUT, start_new_session=True)
    assert process.stdin and process.stdout
    output = b""
    try:
        async with asyncio.timeout(timeout_s):
            process.stdin.write(given.encode())
            process.stdin.close()
            while more := await process.stdout.read(1 << 16):
                output = (output + more)[-MAX_OUTPUT_BYTES:]
            code = await process.wait()
    except TimeoutError:
        raise OSError(f"{argv[0]} did not end within {timeout_s} s") from None
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if code:
        raise OSError(f"{argv[0]} ended with {code}: {output[-300:].decode(errors='replace').strip() or 'it says nothing'}")
    return output


def fencings(history: bytes, name: str) -> set[float]:
    """When a host was switched off or restarted with success, by the XML of stonith_admin."""
    try:
        return {datetime.fromisoformat(event.attrib["completed"].replace(" +", "+").replace(" -", "-")).timestamp()
                for event in ElementTree.fromstring(history).iter("fence_event")
                if (event.get("target"), event.get("status")) == (name, "success") and event.get("action") in ("off", "reboot")}
    except (ElementTree.ParseError, KeyError, ValueError) as error:
        raise OSError(f"the history of stonith_admin is not understood: {error!r}") from error


class Fencing:
    """Of one other node."""

    def __init__(self, fence: Fence, replica: Replica, group: Group, leases: Leases) -> None:
        self._fence, self._replica, self._group, self._leases = fence, replica, group, leases

    def _wanted(self) -> bool:
        return self._replica.master and self._group.node not in (0, self._fence.node) and self._fence.node in self._replica.leaders()

    async def keep_watching(self) -> None:
        fence = self._fence
        # A wrong address is always silent, and so is a host that boots more slowly than this one.
        if await is_silent(fence.addresses, fence.port):
            log.warning("node %d does not answer at %s, port %d: it cannot be fenced before it has once", fence.node,
                        " ".join(fence.addresses), fence.port)
            while await is_silent(fence.addresses, fence.port):
                await asyncio.sleep(0.5)
        log.info("node %d answers, and is fenced if it falls silent with a leader key", fence.node)
        while True:
            if not self._wanted():
                await self._replica.news.wait(1)
                continue
            try:
                if await is_silent(fence.addresses, fence.port):
                    await self._fence_once()
                else:
                    await asyncio.sleep(0.5)
            except Refused as why:
                log.info("node %d is not fenced, as this one may not be the master: %s", fence.node, why)
                await asyncio.sleep(0.1)
            except OSError as error:
                why_not = str(error)
                for name, value in fence.parameters.items():  # agents repeat a line that they do not know, as a misspelt password
                    why_not = why_not.replace(f"{name}={value}", f"{name}=...")
                log.error("node %d is not known to be off, so its leases run their time: %s", fence.node, why_not)
                await asyncio.sleep(RETRY_S)

    async def _fence_once(self) -> None:
        fence = self._fence
        # A write that changes nothing. Unlike a read under the master's lease, it fails on a master that is cut off and does not know it yet.
        await self._group.ask("keepalive", {})
        status = await self._group.local_status()
        heard = fence.node in status["in_sync"] and fence.node in status["view"]["members"]  # so only the probes are dropped
        if heard or status["master"] != self._group.node or not self._wanted():
            return
        before = self._leases.of_node(fence.node)
        log.warning("node %d holds a leader key and does not answer: %s", fence.node,
                    f"calling {fence.agent}" if fence.agent else "waiting for Pacemaker to fence it")
        if fence.agent:
            await output_of([fence.agent], "".join(f"{name}={value}\n" for name, value in fence.parameters.items()), AGENT_TIMEOUT_S)
        elif not await self._fenced_by_pacemaker():
            return
        log.warning("node %d was fenced", fence.node)
        # Until these are gone or renewed, whoever is master by now: a write that fails is no reason to cut the power again.
        give_up_at = time.monotonic() + AGENT_TIMEOUT_S
        while (left := dict(before.items() & self._replica.store.leases.items())) and time.monotonic() < give_up_at:
            await self._leases.end(left, f"node {fence.node} was fenced")
            await asyncio.sleep(0.1)

    async def _fenced_by_pacemaker(self) -> bool:
        """Both new in the history and of a later time: nodes that meet merge their histories, and clocks can be set."""
        fence, began = self._fence, time.time()

        async def history() -> set[float]:
            return fencings(await output_of(["stonith_admin", "--history", fence.pacemaker, "--output-as", "xml"], "", 10), fence.pacemaker)

        known = await history()
        while self._wanted():
            if any(completed >= int(began) for completed in await history() - known):
                return True
            if not await is_silent(fence.addresses, fence.port):
                break
            await asyncio.sleep(0.05)
        return False
