"""A state machine with methods that misbehave on purpose, for the tests of faults and skips.

Usage: faulty_service.py DIRECTORY
"""

import logging
import os
import signal
import sys
import time
from dataclasses import dataclass, field

from assent.machine import Context, Replica, command, query


@dataclass
class Faulty:
    count: int = 0
    timers: set[str] = field(default_factory=set)

    @command
    def add(self) -> int:
        self.count += 1
        return self.count

    @command
    def add_slowly(self) -> None:
        """Makes a replay take long enough for a query to arrive in the middle of it."""
        time.sleep(0.005)
        self.count += 1

    @command
    def add_in_process(self, pid: int) -> None:
        self.count += os.getpid() == pid

    @command
    def exit_in_command(self) -> None:
        os._exit(3)

    @command
    def add_or_exit(self, surviving_pid: int) -> None:
        self.count += 1
        if os.getpid() != surviving_pid:
            os._exit(3)

    @command
    def hang_in_command(self) -> None:
        signal.pause()

    @command
    def start_exit_timer(self, context: Context) -> None:
        context.set_timer("exit", 0.1, Faulty.exit_in_command)

    @command(use_disk_reserve=True)
    def start_timer(self, context: Context, name: str, seconds: float) -> float:
        self.timers.add(name)
        context.set_timer(name, seconds, Faulty.end_timer, name)
        return context.now

    @command(internal=True)
    def end_timer(self, name: str) -> None:
        self.timers.remove(name)

    @query
    def get_count(self) -> int:
        return self.count

    @query
    def count_members(self, context: Context) -> int:
        return len(context.members)

    @query
    def has_member(self, context: Context, client: int) -> bool:
        return any(member.id == client for member in context.members)

    @query
    def list_timers(self) -> list[str]:
        return sorted(self.timers)

    @query
    def exit_in_query(self) -> None:
        os._exit(3)

    @query
    def count_slowly(self, seconds: float) -> int:
        print("running the slow query", flush=True)
        time.sleep(seconds)
        return self.count


def run_task(mastership):
    print("fencing number", mastership.fencing_number, flush=True)
    # A test selects the task's fault by setting a timer with that name.
    for timers in mastership.client.watch(Faulty.list_timers):
        if not timers.error and "fail the task" in timers.value:
            raise OSError("the mailer is missing")
        if not timers.error and "hang the task" in timers.value:
            print("the task hangs", flush=True)
            signal.pause()
    print("the watch has ended", flush=True)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    Replica(Faulty, "kv", sys.argv[1], while_master=run_task).run()
