"""Asks the group: a request goes to assentd as a read or a write, and its answer comes back with etcd's header."""

import asyncio
import json

from assent import AssentError, Client, Error, Outcome

from .messages import INVALID, TIMED_OUT, Message, Refused
from .replica import Replica, encoded, only_reads
from .store import Caller


class Group:
    def __init__(self, client: Client, local: Client, replica: Replica, timeout_ms: int) -> None:
        """`local` talks to this host's daemon and to no other."""
        self._client, self._local, self._replica, self._timeout_ms = client, local, replica, timeout_ms
        self.node = 0  # of this host, once its daemon has told it

    async def local_status(self) -> Message:
        try:
            status = (await self._local.status(self._timeout_ms)).details
        except AssentError as error:
            raise Refused(TIMED_OUT, f"etcdserver: request timed out ({error})") from error
        self.node = status["node"] or self.node
        return status

    async def own_node(self) -> int:
        return self.node or (await self.local_status())["node"] or 0

    def header(self) -> Message:
        """The term never changes. Patroni 4 tells stale members by it, of which there are none, and would drop its watch at each election."""
        cluster = self._replica.position.cluster
        return {"cluster_id": str(cluster.high ^ cluster.low or 1), "member_id": str(self.node or 1), "raft_term": "1"}

    async def ask(self, call: str, request: Message, caller: Caller = Caller()) -> Message:
        """Reads come from the master, also those that would take a stale answer."""
        data = encoded(call, request, caller)
        try:
            async with asyncio.timeout(self._timeout_ms / 1000 + 0.3):  # the library's time begins only when its queue has room
                if only_reads(call, request):
                    reply = await self._client.read(data, timeout_ms=self._timeout_ms)
                else:
                    reply = await self._client.write(data, self._timeout_ms)
        except TimeoutError as error:
            raise Refused(TIMED_OUT, "etcdserver: request timed out (too many requests wait for assentd)") from error
        except AssentError as error:
            if error.error == Error.TOO_BIG:
                raise Refused(INVALID, "etcdserver: request is too large") from error
            raise Refused(TIMED_OUT, f"etcdserver: request timed out ({error})") from error
        if reply.outcome == Outcome.CANCELLED or reply.error == Error.INVALID_PARAM:
            raise Refused(INVALID, f"assent-etcd: not done: {reply.reason}")
        if not reply.ok:
            # Not UNAVAILABLE, which Patroni 4 does not survive at its start. As with etcd, a write may have been done all the same.
            raise Refused(TIMED_OUT, f"etcdserver: request timed out ({reply.reason})")
        result = json.loads(reply.data)
        if "answer" not in result:
            raise Refused(result["code"], result["text"])
        answer: Message = result["answer"]
        answer["header"].update(self.header())
        return answer
