"""A member of a plain CPG group that uses libcpg correctly and records what it sends and receives.

usage: plain_cpg_member.py NAME [SECONDS]

The program joins the group and then runs the commands on its standard input:
  send COUNT  multicasts COUNT more numbered messages, and retries while corosync returns TRY_AGAIN
  stop        discards the messages that corosync has not accepted yet
It prints one line per event:
  view NODE...       the membership changed
  got SENDER NUMBER  a message was delivered
  blocked            corosync started to return TRY_AGAIN
  sent COUNT         nothing is left to send, and corosync has returned CS_OK for COUNT messages
With SECONDS, it instead sends a small message every 20 ms for that long, and also prints:
  took MS            the time until the message was delivered to this process
"""

import ctypes
import os
import select
import sys
import time

GROUP = b"plain"
MESSAGE_BYTES = 4000
RETRY_S = 0.005
MEASUREMENT_INTERVAL_S = 0.02
MESSAGES_PER_TURN = 50
CS_OK, CS_ERR_TRY_AGAIN, CS_DISPATCH_ONE, CS_DISPATCH_ALL, CPG_TYPE_AGREED = 1, 6, 1, 2, 2


class Name(ctypes.Structure):
    _fields_ = [("length", ctypes.c_uint32), ("value", ctypes.c_char * 128)]


class Address(ctypes.Structure):
    _fields_ = [("node", ctypes.c_uint32), ("pid", ctypes.c_uint32), ("reason", ctypes.c_uint32)]


class Iovec(ctypes.Structure):
    _fields_ = [("base", ctypes.c_char_p), ("length", ctypes.c_size_t)]


@ctypes.CFUNCTYPE(
    None,
    ctypes.c_uint64,
    ctypes.c_void_p,
    ctypes.c_uint32,
    ctypes.c_uint32,
    ctypes.c_void_p,
    ctypes.c_size_t,
)
def handle_message(_handle, _group, _node, _pid, message, size):
    print("got", ctypes.string_at(message, size).decode().rstrip())


@ctypes.CFUNCTYPE(
    None, ctypes.c_uint64, ctypes.c_void_p, *[ctypes.POINTER(Address), ctypes.c_size_t] * 3
)
def handle_membership(_handle, _group, members, count, *_changes):
    print("view", *sorted({members[i].node for i in range(count)}))


def call_with_retry(function, *arguments):
    while (error := function(*arguments)) == CS_ERR_TRY_AGAIN:
        time.sleep(RETRY_S)
    if error != CS_OK:
        sys.exit(f"{function.__name__} failed with error {error}")


def measure_deliveries(cpg, handle, seconds):
    """This process must be the group's only member."""
    call_with_retry(cpg.cpg_dispatch, handle, CS_DISPATCH_ONE)  # The first event is the view.
    end = time.monotonic() + seconds
    while (start := time.monotonic()) < end:
        message = ctypes.byref(Iovec(b"timed", 5))
        call_with_retry(cpg.cpg_mcast_joined, handle, CPG_TYPE_AGREED, message, 1)
        call_with_retry(cpg.cpg_dispatch, handle, CS_DISPATCH_ONE)
        print("took", 1000 * (time.monotonic() - start))
        time.sleep(MEASUREMENT_INTERVAL_S)


def main(name, seconds=None):
    sys.stdout.reconfigure(line_buffering=True)
    cpg = ctypes.CDLL("libcpg.so.4")
    handle, descriptor = ctypes.c_uint64(), ctypes.c_int()
    callbacks = (ctypes.c_void_p * 2)(
        *(
            ctypes.cast(callback, ctypes.c_void_p)
            for callback in (handle_message, handle_membership)
        )
    )
    call_with_retry(cpg.cpg_initialize, ctypes.byref(handle), callbacks)
    call_with_retry(cpg.cpg_join, handle, ctypes.byref(Name(len(GROUP), GROUP)))
    call_with_retry(cpg.cpg_fd_get, handle, ctypes.byref(descriptor))
    if seconds:
        return measure_deliveries(cpg, handle, float(seconds))
    sent, wanted, is_blocked = 0, None, False
    while True:
        timeout = None if wanted is None else RETRY_S if is_blocked else 0
        readable, _, _ = select.select([0, descriptor.value], [], [], timeout)
        if descriptor.value in readable:
            call_with_retry(cpg.cpg_dispatch, handle, CS_DISPATCH_ALL)
        if 0 in readable:
            commands = os.read(0, 4096).decode().splitlines()
            if not commands:
                return
            for command in commands:
                wanted = sent if command == "stop" else (wanted or sent) + int(command.split()[1])
        if wanted is None:
            continue
        for _ in range(min(wanted - sent, MESSAGES_PER_TURN)):
            message = f"{name} {sent}".encode().ljust(MESSAGE_BYTES)
            error = cpg.cpg_mcast_joined(
                handle, CPG_TYPE_AGREED, ctypes.byref(Iovec(message, len(message))), 1
            )
            was_blocked, is_blocked = is_blocked, error == CS_ERR_TRY_AGAIN
            if is_blocked:
                if not was_blocked:
                    print("blocked")
                break
            if error != CS_OK:
                sys.exit(f"cpg_mcast_joined failed with error {error}")
            sent += 1
        if sent == wanted:
            print("sent", sent)
            wanted = None


if __name__ == "__main__":
    main(*sys.argv[1:])
