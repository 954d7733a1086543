"""Encodes and decodes raw frames of the client protocol, for small test programs on a host."""

import os
import socket
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.realpath(__file__)), "../../python"))
from scripted_daemon import message, parse  # noqa: E402 (needs the sys.path entry above)

SOCKET = "/run/assent/assentd.sock"


def frame(body):
    return struct.pack("<I", len(body)) + body


def read_body(connection):
    """Returns the body of the next frame. Raises ConnectionError at the end of the stream."""
    size = connection.recv(4, socket.MSG_WAITALL)
    if len(size) < 4:
        raise ConnectionError("closed")
    return connection.recv(struct.unpack("<I", size)[0], socket.MSG_WAITALL)


def read_frame(connection):
    """Reads and parses the next frame. Raises ConnectionError at the end of the stream."""
    return parse(read_body(connection))


def greet(connection, program):
    """Sends Hello to open the session and returns the parsed HelloReply."""
    connection.sendall(frame(message(_1=message(_1=8, _2=program))))
    return parse(read_frame(connection)[1][0])


def request(number, **fields):
    """Returns a frame that contains a pb::Request for the group kv."""
    return frame(message(_2=message(_1=number, _2=b"kv", **fields)))
