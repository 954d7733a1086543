"""Harnesses for the examples in the manual that are not complete programs.

Each harness adds a `main` that opens a handle and dispatches it, and a script for a fake daemon.
The daemon ends a client by replying to the write "end", and an application by sending a query.
"""

from __future__ import annotations

import asyncio
import os
import struct
import sys
import unittest
from dataclasses import dataclass
from typing import Awaitable, Callable, Dict, List, Union

for directory in ("../../bindings/python", "../python"):
    sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), directory))

from scripted_daemon import (  # noqa: E402 (needs the sys.path entry above)
    STEP_TIMEOUT,
    Daemon,
    Message,
    Peer,
    message,
    parse,
)  # noqa: E402  pylint: disable=wrong-import-position

MAIN = """
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
static int ended;
static void replied(assent_handle_t h, const assent_reply_t *reply, void *context) { ended = 1; }
static void asked(assent_handle_t h, uint64_t query, const void *data, size_t length,
                  void *context) { ended = 1; }
static void nothing(assent_handle_t h, const assent_entry_t *entry, void *context) {}
static void load(assent_handle_t h, uint64_t snapshot, int fd, uint64_t length, uint64_t index,
                 const assent_cluster_id_t *cluster, void *context) {}

int main(int argc, char **argv)
{
    assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1, .size = sizeof model,
                                    .address = argv[1], .group = "jobs", .prepare = nothing,
                                    .confirm = nothing, .query = asked, .snapshot_load = load};
    assent_handle_t handle;
    alarm(%(limit)d);
    %(callbacks)s
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK) return 70;
    %(begin)s
    if (%(start)s != CS_OK) return 71;
    while (!ended) {
        %(turn)s
    }
    return assent_finalize(handle) == CS_OK ? 0 : 72;
}
"""

START = {
    True: "assent_application_attach(handle, 0, NULL)",
    False: 'assent_write(handle, "end", 3, 0, replied, NULL)',
}
DISPATCH = "if (assent_dispatch(handle, CS_DISPATCH_ONE) != CS_OK) return 73;\n"

Script = Callable[[unittest.TestCase, Peer], Awaitable[None]]


@dataclass(frozen=True)
class Harness:
    script: Script  # plays the daemon and checks the messages it receives
    callbacks: str = ""  # the example's callbacks; if there are any, it runs as an application
    begin: str = ""
    turn: str = DISPATCH
    expected_stdout: str = ""  # the expected standard output
    expected_stderr: str = ""  # the expected standard error
    expected_store: bytes = b""  # the expected contents of the file "store"

    def program(self, example: str) -> str:
        callbacks = "".join(f"model.{name} = {name};" for name in self.callbacks.split())
        return example + MAIN % {
            "limit": STEP_TIMEOUT,
            "callbacks": callbacks,
            "begin": self.begin,
            "turn": self.turn,
            "start": START[bool(self.callbacks)],
        }


# ---- Daemon scripts


def reply(request: Message, **fields: Union[int, bytes]) -> bytes:
    return message(_1=request[1][0], **fields)


async def accepts_and_rejects(test: unittest.TestCase, peer: Peer) -> None:
    peer.prepare(1, b"add lamp")
    test.assertEqual(parse((await peer.receive_application())[1][0]), {1: [1], 2: [1]})
    peer.prepare(2, b"addendum")
    test.assertEqual(
        parse((await peer.receive_application())[2][0]),
        {1: [2], 2: [2], 3: [b"expected 'add TEXT'"]},
    )


async def applies_then_syncs(test: unittest.TestCase, peer: Peer) -> None:
    peer.confirm(1, b"lamp")
    test.assertEqual(
        parse((await peer.receive_application())[3][0]), {1: [1], 5: [message(_1=1, _2=b"done")]}
    )
    test.assertEqual(parse((await peer.receive_application())[3][0]), {1: [1], 2: [1]})


async def reads(test: unittest.TestCase, peer: Peer) -> None:
    request = await peer.request(8)
    test.assertEqual(parse(request[8][0]), {1: [b"list"]})
    peer.send(_2=reply(request, _8=b"lamp\n"))


async def saves(test: unittest.TestCase, peer: Peer) -> None:
    peer.send(_4=message(_9=message(_1=1, _2=65536, _3=65536)))
    test.assertEqual(
        parse((await peer.receive_application())[6][0]), {1: [1], 3: [4096], 15: [b"s" * 4096]}
    )
    test.assertEqual(parse((await peer.receive_application())[7][0]), {1: [1], 4: [7], 5: [4096]})


async def shows_writes(test: unittest.TestCase, peer: Peer) -> None:
    request = await peer.request(14)
    test.assertEqual(parse(request[14][0])[1], [1], "the watch must start at index 1")
    peer.send(_5=message(_1=request[1][0], _2=message(_1=4, _5=b"abc"), _3=4))
    peer.send(_2=reply(request, _2=1, _3=b"compacted"))


async def confirms_and_cancels(test: unittest.TestCase, peer: Peer) -> None:
    request = await peer.request(7)
    test.assertEqual(parse(request[7][0])[1], [b"lamp"])
    peer.send(_2=reply(request, _4=42, _8=b"42"))
    peer.send(_2=reply(await peer.request(7), _2=109, _3=b"too dark"))


async def pays_once(test: unittest.TestCase, peer: Peer) -> None:
    request = await peer.request(13)
    peer.send(_2=reply(request, _6=message(_1=8, f2=77)))
    request = await peer.request(7)
    test.assertEqual(
        (parse(request[3][0]), request[4], parse(request[7][0])),
        ({1: [8], 2: [77]}, [1], {1: [b"lamp"]}),
    )
    peer.send(_2=reply(request, _4=42))


async def delivers_a_message(test: unittest.TestCase, peer: Peer) -> None:
    request = await peer.request(26)
    test.assertEqual(parse(parse(request[26][0])[1][0])[4], [b"printer"])
    event = message(_1=6, _5=2, _8=b"lamp")
    peer.send(_9=message(_1=request[1][0], _2=message(f1=9, _6=5), _4=event))
    acknowledged = None
    while not acknowledged:
        frame = await peer.receive()
        peer.deferred_requests += map(parse, frame.get(2, []))
        acknowledged = parse(frame.get(9, [b""])[0]).get(2)
    test.assertEqual(acknowledged, [6])


async def lacks_a_receipt(test: unittest.TestCase, peer: Peer) -> None:
    peer.send(_2=reply(await peer.request(7), _4=42, _5=2))
    request = await peer.request(28)
    test.assertEqual(parse(request[28][0]), {1: [3], 3: [42], 4: [2]})
    peer.send(_2=reply(request, _2=113, _16=message(_1=3, _5=1)))


async def answers_a_get(test: unittest.TestCase, peer: Peer) -> None:
    request = await peer.request(8)
    test.assertEqual(parse(request[8][0]), {1: [message(_1=message(_1=b"color"))]})
    peer.send(_2=reply(request, _8=message(_3=b"blue", _8=7)))


async def scans_and_deletes(test: unittest.TestCase, peer: Peer) -> None:
    page = message(_2=5, _4=message(_1=b"config/a", _2=b"1", _3=7))
    peer.send(_2=reply(await peer.request(8), _8=page))
    request = await peer.request(14)
    test.assertEqual(parse(request[14][0])[1], [6], "the watch must start after the scan")
    peer.send(_5=message(_1=request[1][0], _3=6, _49=message(_1=6, _2=1, _3=b"config/a")))
    peer.send(_2=reply(request, _2=105))


async def gets_an_empty_write(test: unittest.TestCase, peer: Peer) -> None:
    test.assertEqual(parse((await peer.request(7))[7][0]), {})


async def sends_nothing(_test: unittest.TestCase, _peer: Peer) -> None:
    pass


# The harness for each manual page.
HARNESSES: Dict[str, Harness] = {
    "assent_accept": Harness(accepts_and_rejects, callbacks="prepare"),
    "assent_applied": Harness(
        applies_then_syncs,
        callbacks="confirm",
        begin='store = open("store", O_CREAT | O_RDWR, 0600);',
        turn=DISPATCH + "sync_store(handle);",
        expected_store=struct.pack("=QQ", 1, 4) + b"lamp",
    ),
    "assent_fd_get": Harness(sends_nothing, turn="if (poll_once(handle) != 0) return 1;"),
    "assent_join": Harness(
        delivers_a_message,
        begin="if (subscribe(handle) != CS_OK) return 1;",
        expected_stdout="4 bytes from node 2\n",
    ),
    "assent_read": Harness(
        reads, begin="if (list(handle) != 0) return 1;", expected_stdout="lamp\n"
    ),
    "assent_snapshot_saved": Harness(
        saves, callbacks="snapshot_save", begin="memset(state, 's', sizeof state); applied = 7;"
    ),
    "assent_state_get": Harness(
        gets_an_empty_write,
        begin='assent_write(handle, "", 0, 0, NULL, NULL); print_queue(handle);',
        expected_stdout="1 of 1024 requests without reply\n",
    ),
    "assent_txn": Harness(
        answers_a_get, begin="if (print_color(handle) != 0) return 1;", expected_stdout="blue\n"
    ),
    "assent_watch_keys": Harness(
        scans_and_deletes,
        begin="if (follow_config(handle) != CS_ERR_NOT_EXIST) return 1;",
        expected_stdout="config/a is set\nconfig/a is deleted\n",
    ),
    "assent_watch": Harness(
        shows_writes,
        begin="uint64_t watch; if (watch_all(handle, &watch) != 0) return 1;",
        expected_stdout="4: 3 bytes\n",
        expected_stderr="compacted\n",
    ),
    "assent_write": Harness(
        confirms_and_cancels,
        begin='if (add_job(handle, "lamp") != 0 || add_job(handle, "tree") != -1) return 1;',
        expected_stdout="job 42\n",
        expected_stderr="too dark\n",
    ),
    "assent_write_acked": Harness(
        lacks_a_receipt,
        begin="if (reload_everywhere(handle) != -1) return 1;",
        expected_stdout="node 3 is missing\n",
    ),
    "assent_write_as": Harness(
        pays_once, begin='if (pay(handle, "kept", "lamp", 4) != 0) return 1;'
    ),
}


# ---- Running a harness


async def end(test: unittest.TestCase, peer: Peer, application: bool) -> None:
    if application:
        peer.send(_4=message(_6=message(_1=1)))
        return
    request = await peer.request(7)
    test.assertEqual(parse(request[7][0]), {1: [b"end"]})
    peer.send(_2=reply(request, _4=99))


async def run_script(test: unittest.TestCase, harness: Harness, daemon: Daemon) -> None:
    application = bool(harness.callbacks)
    if application:
        peer = await daemon.application()
    else:
        peer = await daemon.accept()
        await peer.handshake()
    await harness.script(test, peer)
    await end(test, peer, application)


async def run(
    test: unittest.TestCase, harness: Harness, program: List[str], environment: Dict[str, str]
) -> None:
    """Runs `program` against the scripted daemon and checks its exit code and output."""
    async with Daemon() as daemon:
        process = await asyncio.create_subprocess_exec(
            *program,
            daemon.path,
            cwd=daemon.directory.name,
            env=environment,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            await run_script(test, harness, daemon)
            out, err = await process.communicate()
        except BaseException:
            process.kill()
            await process.wait()
            raise
        test.assertEqual(
            (process.returncode, out.decode(), err.decode()),
            (0, harness.expected_stdout, harness.expected_stderr),
        )
        if harness.expected_store:
            with open(f"{daemon.directory.name}/store", "rb") as file:
                test.assertEqual(file.read(), harness.expected_store)
