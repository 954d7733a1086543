"""A fake daemon that tests script message by message. tests/manual also uses it."""

from __future__ import annotations

import asyncio
import struct
import tempfile
from typing import Any, Dict, List, Union

# A minimal protobuf codec. A message maps each field number to a list of values.
Message = Dict[int, List[Any]]
STEP_TIMEOUT = 60  # the timeout for one step of a test, in seconds


def varint(value: int) -> bytes:
    out = b""
    while value > 127:
        out += bytes([value & 127 | 128])
        value >>= 7
    return out + bytes([value])


def message(**fields: Union[int, bytes]) -> bytes:
    """Encodes a message. _1=5 is a varint, f3=7 a fixed64, and _2=b"..." bytes or a message."""
    out = b""
    for name, value in fields.items():
        number = int(name[1:])
        if isinstance(value, bytes):
            out += varint(number << 3 | 2) + varint(len(value)) + value
        elif name[0] == "f":
            out += varint(number << 3 | 1) + struct.pack("<Q", value)
        else:
            out += varint(number << 3) + varint(value)
    return out


def parse(data: bytes) -> Message:
    fields: Message = {}
    offset = 0

    def read_varint() -> int:
        nonlocal offset
        value = shift = 0
        while True:
            byte = data[offset]
            offset += 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while offset < len(data):
        key = read_varint()
        if key & 7 == 0:
            value: Any = read_varint()
        elif key & 7 == 1:
            value = struct.unpack_from("<Q", data, offset)[0]
            offset += 8
        else:
            size = read_varint()
            value = data[offset : offset + size]
            offset += size
        fields.setdefault(key >> 3, []).append(value)
    return fields


class Peer:
    """The daemon's end of a session."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.deferred_requests: List[Message] = []

    async def receive(self) -> Message:
        size = struct.unpack(
            "<I", await asyncio.wait_for(self.reader.readexactly(4), STEP_TIMEOUT)
        )[0]
        return parse(await asyncio.wait_for(self.reader.readexactly(size), STEP_TIMEOUT))

    def send(self, **frame: bytes) -> None:
        data = message(**frame)
        self.writer.write(struct.pack("<I", len(data)) + data)

    def prepare(self, index: int, data: bytes) -> None:
        """Prepares a run of one write, whose token equals its index."""
        self.send(_4=message(_2=message(_1=index, _2=index, _6=message(_15=data))))

    def confirm(self, index: int, data: bytes) -> None:
        self.send(_4=message(_3=message(_1=index, _4=message(_15=data))))

    async def handshake(self) -> Message:
        hello = parse((await self.receive())[1][0])
        self.send(_1=message(_3=1, _5=3, f6=7, f7=7, _9=message(_1=5, f2=11)))
        return hello

    async def request(self, field: int) -> Message:
        """Returns the next request that has the given field. Other requests are kept for later
        calls, because they may arrive in any order.
        """
        while True:
            for request in self.deferred_requests:
                if field in request:
                    self.deferred_requests.remove(request)
                    return request
            for request in map(parse, (await self.receive()).get(2, [])):
                # Refuse the request for a new client ID that follows an idle period, so that the
                # library keeps the old ID.
                if 13 in request and field != 13:
                    self.send(_2=message(_1=request[1][0], _2=1))
                else:
                    self.deferred_requests.append(request)

    async def receive_application(self) -> Message:
        return parse((await self.receive())[4][0])


class Daemon:
    async def __aenter__(self) -> "Daemon":
        self.directory = tempfile.TemporaryDirectory()
        self.path = self.directory.name + "/sock"
        self.peers: asyncio.Queue[Peer] = asyncio.Queue()
        self.all_peers: List[Peer] = []
        self.server = await asyncio.start_unix_server(self.connected, self.path)
        return self

    def connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.all_peers.append(Peer(reader, writer))
        self.peers.put_nowait(self.all_peers[-1])

    async def __aexit__(self, *_: Any) -> None:
        self.server.close()
        for peer in self.all_peers:
            peer.writer.close()
            await asyncio.wait(
                {asyncio.ensure_future(peer.writer.wait_closed())}, timeout=STEP_TIMEOUT
            )
        self.directory.cleanup()

    async def accept(self) -> Peer:
        return await asyncio.wait_for(self.peers.get(), STEP_TIMEOUT)

    async def application(self) -> Peer:
        peer = await self.accept()
        await peer.handshake()
        self.attach = parse((await peer.receive())[3][0])
        peer.send(_3=message(f3=7, f4=9, _5=1))
        return peer
