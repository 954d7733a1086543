"""The calls of etcd's interface: from a path and its JSON to an answer."""

import os
import re
import secrets
from collections.abc import AsyncGenerator
from typing import NamedTuple

from .group import Group
from .leases import Leases
from .messages import AUTHENTICATE, DENIED, NOT_FOUND, SCHEMAS, UNSUPPORTED, WATCH, Message, Refused, loaded, parsed, parts, validate
from .rights import Rights
from .store import Caller
from .watches import Watches

VERSION = "3.4.23"  # of the etcd whose answers these are; clients choose their paths by it
PATHS = {"kv/range": "range", "kv/put": "put", "kv/deleterange": "deleterange", "kv/txn": "txn", "lease/grant": "grant",
         "lease/keepalive": "keepalive", "maintenance/status": "status",
         **{f"{folder}/{call}": call for folder in ("lease", "kv/lease") for call in ("revoke", "timetolive", "leases")}}


class Request(NamedTuple):
    method: str
    path: str
    body: bytes
    token: str
    uid: int | None  # of a client on loopback
    urls: list[str]  # by which this client can reach the store


class Calls:
    def __init__(self, group: Group, rights: Rights, leases: Leases, watches: Watches) -> None:
        self._group, self._rights, self._leases, self._watches = group, rights, leases, watches

    async def answer(self, request: Request) -> Message | AsyncGenerator[Message, None]:
        if request.path == "/version":
            return {"etcdserver": VERSION, "etcdcluster": "3.4.0"}
        if request.path == "/health":
            await self._group.ask("status", {})
            return {"health": "true"}
        found = re.fullmatch(r"/v3(?:beta)?/([a-z/]{1,64})", request.path)
        if not found:
            raise Refused(NOT_FOUND, "assent-etcd: no such path: it has the JSON calls of etcd's version 3, under /v3/")
        if request.method != "POST":
            raise Refused(UNSUPPORTED, "assent-etcd: calls under /v3/ are POST")
        if found[1] in PATHS:
            return await self._of_store(PATHS[found[1]], request)
        if found[1] == "watch":
            return self._watch(request)
        if found[1] == "cluster/member/list":  # Patroni asks before it gives its password, and from then on uses these URLs
            return {"header": self._group.header(), "members": [
                {"ID": str(number), "name": os.uname().nodename if len(request.urls) == 1 else url, "clientURLs": [url]}
                for number, url in enumerate(request.urls, 1)]}
        if found[1] == "auth/authenticate":
            given = parsed(AUTHENTICATE, loaded(request.body))
            return {"header": self._group.header(), "token": await self._rights.authenticate(given.get("name", ""), given.get("password", ""))}
        raise Refused(UNSUPPORTED, f"assent-etcd: {found[1]} is not supported: see CALLS in assent-etcd(8)")

    async def _of_store(self, call: str, request: Request) -> Message:
        user = self._rights.user(request.uid, request.token)
        message = parsed(SCHEMAS[call], loaded(request.body))
        validate(call, message)
        for part, writes in parts(call, message):
            user.check(part, writes)
        if call in ("grant", "keepalive", "revoke") and user.right != "write":
            raise Refused(DENIED, "etcdserver: permission denied")
        if call == "grant":
            message.setdefault("ID", secrets.randbits(62) + 1)
        caller = Caller(user.name)
        if call in ("grant", "keepalive") and request.uid is not None and self._rights.is_local_user(request.uid):  # others may be proxies
            caller = Caller(user.name, await self._group.own_node(), request.uid)
            await self._leases.note_holder(request.uid)
        answer = await self._group.ask(call, message, caller)
        if call == "status":
            answer.update(version=VERSION, raftTerm=answer["header"]["raft_term"])
        return {"result": answer} if call == "keepalive" else answer

    def _watch(self, request: Request) -> AsyncGenerator[Message, None]:
        message = parsed(WATCH, loaded(request.body))
        if "create_request" not in message:
            raise Refused(UNSUPPORTED, "assent-etcd: a watch is one create_request, and ends with its connection")

        def check_right() -> None:
            self._rights.user(request.uid, request.token).check(message["create_request"], writes=False)

        check_right()
        return self._watches.stream(message["create_request"], check_right)
