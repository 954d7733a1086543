"""Checks that greedy, idle and malformed clients of assent-etcd do not cost another client
its lease or its events. Run pytest with -s to see the slowest renewal.
"""

import json
import re
import select
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import grpc
import pytest

from assentcluster import wait_for
from assentcluster.etcd import Client, Pair, text
from assentcluster.etcd_grpc import DEADLINE_S, KV, METHODS, Relay, find_message_type

TTL_S = 5
HISTORY_BYTES, VALUE_BYTES = 20 << 20, 128 << 10
REPLAYERS, STALLED_WATCHERS, STRANGERS = 16, 8, 300
STRANGER_UID = 4242
# The last value of the history repeats this marker, so framing cannot split every copy of it.
# Its length is a multiple of 3, so its base64 encoding repeats too.
END_MARKER = b"end of history."
REPLAY = {"key": text("history"), "start_revision": 1}

DATA, HEADERS, SETTINGS, GOAWAY, WINDOW_UPDATE = 0, 1, 4, 7, 8
END_STREAM, END_HEADERS, INITIAL_WINDOW_SIZE, WINDOW_BYTES = 1, 4, 4, 1 << 30


def make_frame(kind, stream, payload, flags=0):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def make_post(path, body):
    return b"POST /v3/%s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (
        path,
        len(body),
        body,
    )


PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + make_frame(
    SETTINGS, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, WINDOW_BYTES)
)
MALFORMED_HTTP1 = [
    b"\x00\xff not HTTP\r\n\r\n",
    b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\n",
    b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n",
    b"GET /version HTTP/1.1\r\nHost: " + b"a" * 20_000 + b"\r\n\r\n",
]
MALFORMED_HTTP2 = [
    make_frame(DATA, 0, b"no stream"),
    make_frame(SETTINGS, 0, b"short"),
    make_frame(WINDOW_UPDATE, 0, bytes(4)),
    make_frame(HEADERS, 1, b"\x80", END_HEADERS),  # HPACK has no index 0.
]
MALFORMED_JSON = ['{"key": "YQ==', "[1]", '{"key": "!"}', '{"key": {}}']
MALFORMED_PROTOBUF = [b"\x0a\x7fshort", b"\x0a\x01a\x0f", b"\x0a\x01a\x18\xff"]


def make_json_replay():
    """Returns a request for the history, and the bytes that show the end of the response."""
    body = json.dumps({"create_request": REPLAY}).encode()
    return make_post(b"watch", body), text(END_MARKER).encode()


def make_grpc_call(path, stream, flags=0, **request):
    """Returns the frames of a call. A gRPC library would spend more CPU time than the server."""
    method, request_type, _ = METHODS[path]
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":path": "/" + method,
        ":authority": "a",
        "content-type": "application/grpc",
        "te": "trailers",
    }
    block = "".join(f"\0{len(name):c}{name}{len(v):c}{v}" for name, v in headers.items()).encode()
    message = find_message_type(request_type)(**request).SerializeToString()
    body = struct.pack(">BI", 0, len(message)) + message
    return make_frame(HEADERS, stream, block, END_HEADERS) + make_frame(DATA, stream, body, flags)


def make_grpc_replay():
    """Like make_json_replay(), but for gRPC."""
    window = make_frame(WINDOW_UPDATE, 0, struct.pack(">I", WINDOW_BYTES))
    call = make_grpc_call("watch", 1, create_request={"key": b"history", "start_revision": 1})
    return PREFACE + window + call, END_MARKER


def replay_history(client, request, marker):
    with client.connect() as connection:
        connection.sendall(request)
        received, tail = 0, b""
        while marker not in tail:
            data = connection.recv(1 << 20)
            assert data, "the server closed the connection of a watcher that was reading"
            received += len(data)
            tail = (tail + data[-4096:])[-4096:]
        assert received > HISTORY_BYTES


def send_malformed_http(client):
    for request in MALFORMED_HTTP1:
        with client.connect() as connection, suppress(ConnectionError):
            connection.sendall(request)
            status = connection.makefile("rb").readline()
            assert not status or status.startswith(b"HTTP/1.1 4"), (request[:80], status)
    for frame in MALFORMED_HTTP2:
        with client.connect() as connection, suppress(ConnectionError):
            connection.sendall(PREFACE + frame)
            reader = connection.makefile("rb")
            while head := reader.read(9):
                payload = reader.read(int.from_bytes(head[:3], "big"))
                if head[3] == GOAWAY:
                    assert payload[4:8] != bytes(4), f"no error code after {frame}"
                    break


def send_malformed_messages(client, channel):
    for body in MALFORMED_JSON:
        assert client.request("kv/put", body)[0] == 400, body
    for message in MALFORMED_PROTOBUF:
        with pytest.raises(grpc.RpcError) as error:
            channel.unary_unary(f"/{KV}Put")(message, timeout=DEADLINE_S)
        assert error.value.code() in (grpc.StatusCode.INTERNAL, grpc.StatusCode.INVALID_ARGUMENT)


class Workload:
    """Repeats actions in threads and counts their completions. Use it as a context manager."""

    def __init__(self):
        self._stopping = threading.Event()
        self._pool = ThreadPoolExecutor(max_workers=2 * REPLAYERS)
        self._futures, self.counts = [], {}

    def repeat(self, name, pause_s, action, *arguments):
        def run():
            while not self._stopping.wait(pause_s):
                action(*arguments)
                self.counts[name] += 1

        self.counts[name] = 0
        self._futures.append(self._pool.submit(run))

    def wait_for_rounds(self, rounds, minimum_s):
        """Waits until `minimum_s` has passed and every action has completed `rounds` times."""
        earliest_end = time.monotonic() + minimum_s
        wait_for(
            lambda: any(future.done() for future in self._futures)
            or (min(self.counts.values()) >= rounds and time.monotonic() > earliest_end),
            120,
            "every client to make progress",
            interval=0.1,
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._pool.shutdown()
        for future in self._futures:
            future.result()


@pytest.mark.heavy
def test_lease_and_watch_survive_abusive_clients():
    with Pair() as pair, ExitStack() as stack:
        host = pair.cluster.wait_master()
        writer, holder = Client(host), Client(host)
        for _ in range(HISTORY_BYTES // VALUE_BYTES):
            writer.put("history", bytes(VALUE_BYTES))
        revision = writer.put("history", END_MARKER * 20)
        replays = [make_json_replay(), make_grpc_replay()]
        channel = stack.enter_context(
            grpc.insecure_channel(
                f"127.0.0.1:{Relay(Client(host)).port}", [("grpc.enable_http_proxy", 0)]
            )
        )
        watch = stack.enter_context(
            closing(Client(host).watch(key=text("ordinary"), start_revision=revision))
        )
        assert next(watch)["created"]
        lease, renewal_times_s = holder.hold("leader", TTL_S), []

        def renew_lease():
            start = time.monotonic()
            exists = holder.renew(lease)
            renewal_times_s.append(time.monotonic() - start)
            assert exists, f"the lease expired; the slowest renewal took {max(renewal_times_s)} s"

        def write_and_receive_event():
            written = writer.put("ordinary")
            assert [int(event["kv"]["mod_revision"]) for event in next(watch)["events"]] == [
                written
            ]

        with Workload() as renewals:
            renewals.repeat("renewal", 0.1, renew_lease)
            for _ in range(STRANGERS):
                stack.enter_context(Client(host, uid=STRANGER_UID).connect())
            for number in range(STALLED_WATCHERS):
                stack.enter_context(Client(host).connect()).sendall(replays[number % 2][0])
            with Workload() as load:
                for number in range(REPLAYERS):
                    load.repeat(number, 0, replay_history, Client(host), *replays[number % 2])
                load.repeat("http", 0.1, send_malformed_http, Client(host))
                load.repeat("messages", 0.1, send_malformed_messages, Client(host), channel)
                load.repeat("watch", 0.1, write_and_receive_event)
                load.wait_for_rounds(2, TTL_S + 1)
            assert writer.get("leader") == "held"
        print(f"slowest of {len(renewal_times_s)} renewals: {max(renewal_times_s):.3f} s")
        print(f"completed rounds: {load.counts}")


@pytest.mark.heavy
def test_other_clients_overtake_queued_scans():
    scan_count = 4000

    def count_started_ranges():
        return int(
            re.search(r"^etcd_mvcc_range_total (\d+)", holder.get_page("/metrics")[1], re.M)[1]
        )

    with Pair(lambda host: "timeout_ms: 60000\ngrpc_timeout_ms: 60000\n") as pair:
        holder = Client(pair.cluster.wait_master())
        for batch in range(400):
            puts = [{"request_put": {"key": text(f"k{number}/{batch}")}} for number in range(128)]
            holder.call("kv/txn", success=puts)
        lease = holder.hold("leader", 3600)
        # Each scan sorts all keys, and returns the key that was written last.
        scan = dict(key=b"k", range_end=b"l", limit=1, sort_target="MOD", sort_order="DESCEND")
        calls = [
            make_grpc_call("kv/range", 2 * n + 1, END_STREAM, **scan) for n in range(scan_count)
        ]
        with holder.connect() as connection:
            window = make_frame(WINDOW_UPDATE, 0, struct.pack(">I", WINDOW_BYTES))
            connection.sendall(PREFACE + window + b"".join(calls))
            wait_for(lambda: count_started_ranges() >= scan_count, 120, "the scans to be received")
            assert holder.renew(lease)
            assert holder.call("kv/range", key=text("l"), range_end=text("m"))["count"] == "1"
            holder.put("k", "new")
            [newest] = holder.call("kv/range", **scan | {"key": text("k"), "range_end": text("l")})[
                "kvs"
            ]
            assert newest["key"] == text("k")
            responses = b""
            while select.select([connection], [], [], 0)[0]:
                data = connection.recv(1 << 20)
                assert data, "the server closed the connection"
                responses += data
            assert 0 < responses.count(b"/399") < scan_count, "a client waited for all scans"
