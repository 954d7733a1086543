"""Tests large numbers of clients and keys, and the order of one client's writes."""

import os
import pathlib
import sys
import threading

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import PROGRAMS, TOP
from assentcluster.process import Process

# Each write uses a new client ID. The number exceeds the 65,536 clients that a daemon remembers.
CLIENT_COUNT = 66_000

MANY_CLIENTS_PROGRAM = r"""
import os, socket, sys
sys.path.insert(0, sys.argv[1])
from raw_session import SOCKET, greet, message, parse, read_frame, request

def write(number):
    key = b"k%06d" % number
    put = message(_1=message(_1=key, _2=b"v"))
    client = message(_1=confirmed, f2=os.getpid() << 32 | number)
    return request(number, _3=client, _4=1, _6=60_000, _7=message(_1=put))

link = socket.socket(socket.AF_UNIX)
link.connect(SOCKET)
greet(link, b"many clients")
count, window, confirmed = int(sys.argv[2]), 1000, 1
for first in range(1, count + 1, window):
    link.sendall(b"".join(write(n) for n in range(first, min(first + window, count + 1))))
    for _ in range(first, min(first + window, count + 1)):
        reply = parse(read_frame(link)[2][0])
        assert not reply.get(2), reply
        confirmed = reply[4][0]
"""

IDLE_CLIENT_PROGRAM = r"""
import asyncio, sys, assent

async def main():
    async with assent.Client("kv", "/run/assent/assentd.sock") as client:
        for _ in range(2):
            reply = await client.write(b"\x0a\x07\x0a\x05quiet")  # Puts the key "quiet".
            print(reply.outcome.name, reply.reason, flush=True)
            await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline)

asyncio.run(main())
"""


def make_idle_client(host):
    return Process(
        f"quiet client of node {host.node}",
        host.namespaces,
        [sys.executable, "-c", IDLE_CLIENT_PROGRAM],
        os.path.join(host.directory, "log/quiet"),
        host.build.python_environment(),
        pipe_stdin=True,
    )


def read_outcomes(client):
    return [line for line in client.log_tail(100) if line.split(" ")[0].isupper()]


def check_scans(host):
    """Checks that scans are consistent while a key moves between the two ends of the key range.
    At any time at least one of the two keys exists, so every scan must contain one.
    """
    ends, stop = ("a", "z"), threading.Event()

    def move():
        while not stop.is_set():
            for source, target in (ends, ends[::-1]):
                assert host.put(target, "moved").rc == 0
                assert host.ctl("del", source).rc == 0

    assert host.put(ends[0], "moved").rc == 0
    mover = threading.Thread(target=move)
    mover.start()
    try:
        for _ in range(20):
            result = host.ctl("scan", timeout=30)
            assert result.rc == 0, str(result)[:1000]
            keys = [entry["key"] for entry in result.json["entries"]]
            assert len(keys) >= CLIENT_COUNT and set(keys) & set(
                ends
            ), f"{len(keys)} keys, from {keys[0]} to {keys[-1]}"
    finally:
        stop.set()
        mover.join()


@pytest.mark.heavy
def test_idle_client_can_write_after_many_other_clients():
    with Cluster() as cluster:
        host = cluster.start()
        idle_client = make_idle_client(host)
        idle_client.start()
        wait_for(lambda: read_outcomes(idle_client), 30, "the outcome of the first write")
        host.run(
            sys.executable, "-c", MANY_CLIENTS_PROGRAM, PROGRAMS, str(CLIENT_COUNT), timeout=60
        )
        idle_client.send_line("again")
        wait_for(
            lambda: len(read_outcomes(idle_client)) == 2, 30, "the outcome of the second write"
        )
        idle_client.send_line("enough")
        idle_client.wait_exit(30)
        assert [line.split()[0] for line in read_outcomes(idle_client)] == [
            "CONFIRMED"
        ] * 2, read_outcomes(idle_client)
        check_scans(host)


@pytest.mark.ci
def test_writes_keep_sender_order_across_master_changes():
    """The writer's own daemon is restarted too, whenever it is the master."""
    with Cluster() as cluster:
        cluster.start()
        host = cluster[1]
        stop_file = pathlib.Path(host.directory, "stop")
        program = os.path.join(TOP, "tests/cluster/assentcluster/ordered_writer.py")
        writer = Process(
            "ordered writer",
            host.namespaces,
            [sys.executable, program, str(stop_file)],
            f"{host.directory}/log/writer.log",
            env=host.build.python_environment(),
        )

        def wait_for_progress():
            before = writer.log_tail(1)
            wait_for(
                lambda: writer.log_tail(1) != before or not writer.alive,
                60,
                "more confirmed writes",
            )
            assert writer.alive, "".join(writer.log_tail(3))

        writer.start()
        try:
            for stop_method in ("stop", "kill") * 3:
                wait_for_progress()
                master = cluster.wait_master()
                getattr(master.daemon, stop_method)()
                master.daemon.start()
            wait_for_progress()
            stop_file.touch()
            assert writer.wait_exit(60) == 0, "".join(writer.log_tail(3))
        finally:
            writer.kill()


def test_follower_answers_gets_with_the_latest_value():
    with Cluster(size=3) as cluster:
        master = cluster.start()
        follower = cluster.others(master.node)[0]

        def is_answered_locally():
            value = os.urandom(8).hex()
            before = follower.status()["reads"]
            assert master.put("key", value).rc == 0
            assert follower.ctl("get", "key").json["value"] == value
            after = follower.status()["reads"]
            return after["local"] > before["local"] and after["forwarded"] == before["forwarded"]

        wait_for(is_answered_locally, 30, "a local answer")
        follower.daemon.kill()
        assert master.put("key", "missed").rc == 0
        follower.daemon.start()
        cluster.wait_master()
        assert follower.ctl("get", "key").json["value"] == "missed"
        wait_for(is_answered_locally, 30, "a local answer after the restart")
