"""The state machine of the test matrix.

Usage: machine.py DIRECTORY
"""

import logging
import sys
from dataclasses import dataclass, field

from assent.machine import Context, Replica, command, query

# The terms in which this process has been master. They are not part of the replicated state.
masterships = []


@dataclass
class Store:
    values: dict[str, str] = field(default_factory=dict)

    @command
    def put(self, key: str, value: str) -> None:
        self.values[key] = value

    @command(use_disk_reserve=True)
    def delete(self, key: str) -> None:
        del self.values[key]

    @command
    def hold(self, context: Context, key: str, value: str, seconds: int) -> None:
        self.values[key] = value
        context.set_timer(key, seconds, Store.delete, key)

    @command(use_disk_reserve=True)
    def renew(self, context: Context, key: str, seconds: int) -> None:
        self.hold(context, key, self.values[key], seconds)

    @query
    def read(self) -> dict[str, str]:
        return self.values

    @query
    def get_fencing_number(self) -> int:
        """Returns the number of the current master task, or 0 if that task has not started."""
        return next((term.fencing_number for term in masterships if not term.cancelled.is_set()), 0)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    Replica(Store, "kv", sys.argv[1], while_master=masterships.append).run()
