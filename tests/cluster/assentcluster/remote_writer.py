"""Runs clients that write through libassent over TCP, each with the list of all addresses.

usage: remote_writer.py HISTORY CLIENTS WRITES_PER_SECOND ADDRESS...

HISTORY has the same format as that of assent-test-writer (see writer.py). The program does not
retry writes, but it queries the outcome of a write whose outcome is unknown. It exits on SIGTERM.
"""

import asyncio
import signal
import sys
import time

import assent

OUTCOME_NAMES = {
    assent.Outcome.CONFIRMED: "confirmed",
    assent.Outcome.CANCELLED: "cancelled",
    assent.Outcome.NOT_DONE: "refused",
    assent.Outcome.UNKNOWN: "unknown",
}


def field(number, data):
    """Encodes a length-delimited protobuf field of less than 128 bytes."""
    return bytes((number << 3 | 2, len(data))) + data


async def write(name, addresses, period, history, stopping):
    async with assent.Client("kv", ",".join(addresses)) as client:
        due, count = time.monotonic(), 0
        while not stopping.is_set():
            count += 1
            key, began = f"{name}-{count}", time.monotonic()
            value = f"{key}@{began:.6f}"
            put = field(1, field(1, key.encode()) + field(2, value.encode()))
            try:
                reply = await client.write(put)
            except assent.CallError as error:
                reply = error.reply
            if reply.outcome != assent.Outcome.CONFIRMED:
                print(
                    f"{time.strftime('%H:%M:%S')} {key}: {OUTCOME_NAMES[reply.outcome]}: "
                    f"{reply.reason}",
                    flush=True,
                )
            if reply.outcome == assent.Outcome.UNKNOWN:
                resolved = await client.outcome(reply.id, 30_000)
                # NOT_DONE refers to the query and not to the write, whose outcome then stays
                # unknown.
                reply = reply if resolved.outcome == assent.Outcome.NOT_DONE else resolved
            history.write(
                f"{began * 1e6:.0f} {time.monotonic() * 1e6:.0f} {OUTCOME_NAMES[reply.outcome]} "
                f"{key} {value} {reply.index}\n"
            )
            # The schedule is fixed, so the client catches up after a pause.
            due += period
            await asyncio.sleep(due - time.monotonic())


async def main(path, clients, rate, *addresses):
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    with open(path, "a", buffering=1) as history:
        lists = [
            addresses[n % len(addresses) :] + addresses[: n % len(addresses)]
            for n in range(int(clients))
        ]
        await asyncio.gather(
            *(
                write(f"r{n}", address_list, len(lists) / float(rate), history, stopping)
                for n, address_list in enumerate(lists)
            )
        )


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
