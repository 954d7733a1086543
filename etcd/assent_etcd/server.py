"""HTTP/1.1, plain on loopback and over TLS elsewhere, with a bound on everything that a client can make it keep or wait for."""

import asyncio
import logging
import socket
import ssl
import time
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from http import HTTPStatus

import h11

from .calls import Calls, Request
from .config import Config, Unusable
from .messages import DENIED, EXHAUSTED, HTTP_STATUS, INVALID, NO_TOKEN, TIMED_OUT, UNSUPPORTED, Message, Refused, dumped
from .rights import Rights, peer_uid

MAX_BODY_BYTES = 1_000_000  # less than assentd's max_write_bytes
MAX_OPEN_BODY_BYTES = 4096  # of a client that has not shown who it is
MAX_HEAD_BYTES = 16384
# For local users, and as many again for all others, who so cannot crowd Patroni out. One of the others gets a quarter.
MAX_CONNECTIONS = 400
REQUEST_S, IDLE_S, SEND_S = 10, 600, 10
JSON = [("content-type", "application/json")]
log = logging.getLogger(__name__)


def tls_context(config: Config) -> ssl.SSLContext | None:
    if not config.tls_listen:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        context.load_cert_chain(config.tls_certificate, config.tls_key, password="")
    except OSError as error:
        raise Unusable(f"{config.tls_certificate} and {config.tls_key} are no certificate and its key that we may read: {error}") from error
    return context


class Server:
    def __init__(self, calls: Calls, rights: Rights, tls_urls: list[str]) -> None:
        self.calls, self.rights, self.tls_urls = calls, rights, tls_urls
        self._open: Counter[str] = Counter()
        self._tasks: set[asyncio.Task[None]] = set()
        self._complained_at: dict[str, float] = {}

    def complain(self, kind: str, text: str) -> None:
        """Clients decide how often this happens, so each kind is logged once in ten seconds."""
        if time.monotonic() > self._complained_at.get(kind, -10) + 10:
            self._complained_at[kind] = time.monotonic()
            log.warning("%s", text)

    async def keep_accepting(self, listener: socket.socket, tls: ssl.SSLContext | None) -> None:
        listener.setblocking(False)
        while True:
            try:
                accepted, address = await asyncio.get_running_loop().sock_accept(listener)
            except OSError as error:
                self.complain("accept", f"cannot take a connection: {error}")
                await asyncio.sleep(0.1)
                continue
            uid = None if tls else peer_uid(accepted)
            who = address[0] if uid is None else f"unix user {uid}"
            shares = {"local": MAX_CONNECTIONS} if self.rights.is_local_user(uid) else {"others": MAX_CONNECTIONS, who: MAX_CONNECTIONS // 4}
            if any(self._open[name] >= most for name, most in shares.items()):
                self.complain("full", f"too many connections: closed one of {who}")
                accepted.close()
            else:
                self._open += Counter(list(shares))
                task = asyncio.create_task(self._serve(accepted, tls, uid, who, list(shares)))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
            await asyncio.sleep(0)  # sock_accept does not yield while connections wait

    async def _serve(self, accepted: socket.socket, tls: ssl.SSLContext | None, uid: int | None, who: str, shares: list[str]) -> None:
        loop, reader, transport = asyncio.get_running_loop(), asyncio.StreamReader(), None
        try:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for option, value in ((socket.TCP_KEEPIDLE, 60), (socket.TCP_KEEPINTVL, 10)):  # a quiet watch of a client that is gone
                accepted.setsockopt(socket.IPPROTO_TCP, option, value)
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            transport, protocol = await loop.connect_accepted_socket(
                lambda: asyncio.StreamReaderProtocol(reader), accepted, ssl=tls, ssl_handshake_timeout=REQUEST_S if tls else None)
            writer = asyncio.StreamWriter(transport, protocol, reader, loop)
            await Connection(self, reader, writer, uid, who, bool(tls)).serve()
            # After a second close(), abort() of asyncio's TLS transport raises AttributeError.
            if not writer.is_closing():
                writer.close()
            await asyncio.wait_for(writer.wait_closed(), SEND_S)
        except (OSError, h11.ProtocolError) as error:
            log.debug("connection of %s: %r", who, error)
        finally:
            self._open -= Counter(shares)
            if transport:
                transport.abort()


class Connection:
    def __init__(self, server: Server, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, uid: int | None, who: str,
                 tls: bool) -> None:
        self._server, self._reader, self._writer, self._uid, self._who, self._tls = server, reader, writer, uid, who, tls
        self._http = h11.Connection(h11.SERVER, MAX_HEAD_BYTES)
        self._token = ""  # of the last request

    async def serve(self) -> None:
        idle_s = REQUEST_S
        while True:
            try:
                request = await self._receive(idle_s)
                if not request:
                    return
                answer = await self._server.calls.answer(request)
                if not isinstance(answer, dict):
                    return await self._stream(answer)
                await self._reply(200, answer)
            except Refused as why:
                if why.code in (TIMED_OUT, DENIED, EXHAUSTED, NO_TOKEN, UNSUPPORTED) or "authentication failed" in why.text:
                    self._server.complain(str(why.code), f"refused a request of {self._who}: {why.text}")
                await self._reply(HTTP_STATUS[why.code], {"error": why.text, "message": why.text, "code": why.code})
            if self._http.states != {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}:
                return
            self._http.start_next_cycle()
            idle_s = IDLE_S if self._has_rights() else REQUEST_S
            await asyncio.sleep(0)  # requests that are refused at once must not keep the loop to themselves

    def _has_rights(self) -> bool:
        with suppress(Refused):
            return bool(self._server.rights.user(self._uid, self._token))
        return False

    async def _next(self) -> object:
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(await self._reader.read(1 << 16))
        except h11.RemoteProtocolError as error:
            raise Refused(INVALID, "assent-etcd: this is not HTTP/1.1, or its head is too long") from error
        return event

    async def _receive(self, idle_s: float) -> Request | None:
        async with asyncio.timeout(idle_s):
            head = await self._next()
        if not isinstance(head, h11.Request):
            return None
        if head.method == b"PRI":
            raise Refused(UNSUPPORTED, "assent-etcd: gRPC, which etcdctl speaks, is not supported: only etcd's JSON calls are")
        headers = {name.decode(): value.decode("latin-1") for name, value in head.headers}
        if "origin" in headers:
            raise Refused(DENIED, "assent-etcd: a web page does not get the rights of the browser's user")
        token, body = headers.get("authorization", ""), bytearray()
        self._token = token
        async with asyncio.timeout(REQUEST_S):
            if self._http.they_are_waiting_for_100_continue:
                await self._send(h11.InformationalResponse(status_code=100, headers=JSON))
            while isinstance(event := await self._next(), h11.Data):
                if len(body) + len(event.data) > MAX_BODY_BYTES:
                    raise Refused(INVALID, "etcdserver: request is too large")
                if len(body) <= MAX_OPEN_BODY_BYTES < len(body) + len(event.data):
                    self._server.rights.user(self._uid, token)
                body += event.data
        own_url = f"{'https' if self._tls else 'http'}://{headers.get('host', 'localhost')}"
        return Request(head.method.decode(), head.target.decode("latin-1").partition("?")[0], bytes(body), token, self._uid,
                       self._tls and self._server.tls_urls or [own_url])

    async def _send(self, *events: h11.Event) -> None:
        self._writer.write(b"".join(self._http.send(event) or b"" for event in events))
        async with asyncio.timeout(SEND_S):
            await self._writer.drain()

    async def _reply(self, status: int, answer: Message) -> None:
        data = dumped(answer)
        headers = JSON + [("content-length", str(len(data)))] + ([] if self._http.their_state is h11.DONE else [("connection", "close")])
        await self._send(h11.Response(status_code=status, reason=HTTPStatus(status).phrase, headers=headers), h11.Data(data=data),
                         h11.EndOfMessage())

    async def _stream(self, messages: AsyncGenerator[Message, None]) -> None:
        """The connection ends with it, as Patroni 3.0 takes no notice of `canceled`. But it must not say `Connection: close`: Python's
        http.client then forgets the socket, and Patroni, which ends a watch by that socket, waits for ever."""
        async def send_all(first: Message) -> None:
            with suppress(OSError, Refused):
                await self._send(h11.Response(status_code=200, reason="OK", headers=JSON), h11.Data(data=dumped(first) + b"\n"))
                async for message in messages:
                    await self._send(h11.Data(data=dumped(message) + b"\n"))
                await self._send(h11.EndOfMessage())

        async def until_closed() -> None:
            with suppress(OSError):
                await self._reader.read(1)

        async with aclosing(messages):
            tasks = [asyncio.create_task(send_all(await anext(messages))), asyncio.create_task(until_closed())]
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)
