"""Ends leases whose time is over, or whose holder has gone with its host; and draws mastership to where the leaders are."""

import asyncio
import logging
import os
import time
from contextlib import suppress

from .group import Group
from .messages import Refused
from .replica import Replica
from .store import Lease

AT_ONCE = 64
log = logging.getLogger(__name__)


def has_process(uid: int) -> bool | None:
    """Does any process of this unix user run? None: processes are hidden from us."""
    try:
        with open("/proc/2/stat", "rb") as file:  # a container, or hidepid, does not show the kernel's threads
            if not file.read().startswith(b"2 (kthreadd) "):
                return None
    except OSError:
        return None
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            with open(f"/proc/{pid}/status", "rb") as file:
                status = {words[0]: words[1:] for words in map(bytes.split, file) if words}
        except (FileNotFoundError, ProcessLookupError):
            continue
        except OSError:
            return None
        ended = status[b"State:"][0] == b"Z" and status[b"Threads:"] == [b"1"]
        if b"%d" % uid in status[b"Uid:"] and not ended:
            return True
    return False


class Leases:
    def __init__(self, replica: Replica, group: Group) -> None:
        self._replica, self._group = replica, group
        self._visible: dict[int, bool] = {}  # uid → did we find a process of it, when one was talking to us?

    def of_node(self, node: int) -> dict[int, Lease]:
        return {lease_id: lease for lease_id, lease in self._replica.store.leases.items() if node and lease.node == node}

    async def end(self, leases: dict[int, Lease], why: str) -> None:
        """Each of them, unless it was renewed since it looked like this: the store decides that, however late the write comes."""
        async def end_one(lease_id: int, lease: Lease) -> None:
            try:
                await self._group.ask("expire", {"ID": lease_id, "renewed": lease.renewed})
                log.info("ended lease %d: %s", lease_id, why)
            except Refused as refused:
                log.debug("lease %d was not ended: %s", lease_id, refused)

        todo = list(leases.items())
        for first in range(0, len(todo), AT_ONCE):
            await asyncio.gather(*(end_one(*one) for one in todo[first:first + AT_ONCE]))

    async def keep_expiring(self) -> None:
        replica = self._replica
        while True:
            await asyncio.sleep(0.1 if replica.master else 0.5)
            if replica.master:
                now = time.monotonic()
                over = [lease_id for lease_id, deadline in replica.deadlines.items() if deadline < now][:AT_ONCE]
                await self.end({lease_id: replica.store.leases[lease_id] for lease_id in over}, "it was not renewed in time")

    async def keep_preferring(self) -> None:
        """Beside the leader, the master stays with it when the link between the nodes is cut."""
        said = 0
        while True:
            with suppress(Refused):
                await self._group.own_node()
            weight = self._replica.leaders().count(self._group.node)
            if weight != said:
                log.info("leader keys held on this host: %d", weight)
                self._replica.prefer_master(said := weight)
            await asyncio.sleep(0.25)

    # ---- Leaving in order

    async def note_holder(self, uid: int) -> None:
        """A socket can have been made by another user than its holder. So absence counts only after presence."""
        if not self._visible.get(uid):
            self._visible[uid] = bool(await asyncio.to_thread(has_process, uid))

    async def end_abandoned(self, why: str) -> None:
        """Not the holder's connection or process counts, but its user: PostgreSQL outlives a Patroni that was killed."""
        own = self.of_node(self._group.node)
        for uid in {lease.uid for lease in own.values()}:
            if self._visible.get(uid) and await asyncio.to_thread(has_process, uid) is False:
                await self.end({lease_id: lease for lease_id, lease in own.items() if lease.uid == uid},
                               f"{why}, and unix user {uid} has no process left")

    async def keep_looking_for_corosync(self) -> None:
        """Out of corosync, only the daemon of another node can take the write."""
        while True:
            await asyncio.sleep(0.5)
            with suppress(Refused):
                if self.of_node(self._group.node) and self._group.node not in (await self._group.local_status())["view"]["members"]:
                    await self.end_abandoned("this host has left corosync")
