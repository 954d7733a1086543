"""Tests that the checker of the allocator nemesis accepts correct histories and rejects others."""

import pytest

from assentcluster.allocator_history import NO_RESULT, NOT_DONE, OK, REFUSED, UNKNOWN
from assentcluster.allocator_history import Call, NotLinearizable, check_history

pytestmark = pytest.mark.unprivileged

FIRST, SECOND = "192.0.2.1", "192.0.2.2"
# A row has a client, a method, an owner, the times of invocation and return, a status and a result.
ALLOCATED = (1, "allocate", "a", 0, 10, OK, FIRST)
TIMED_OUT = (1, "allocate", "a", 0, 10, UNKNOWN, "")


def read(time_us, leases):
    return 9, "list", "", time_us, time_us + 1, OK, leases


CORRECT = {
    "concurrent allocations": [
        (1, "allocate", "a", 0, 10, OK, SECOND),
        (2, "allocate", "b", 5, 15, OK, FIRST),
    ],
    "reads during a command": [ALLOCATED, read(2, {}), read(5, {"a": FIRST})],
    "unknown command that runs late": [TIMED_OUT, read(20, {}), read(30, {"a": FIRST})],
    "unknown command that never runs": [TIMED_OUT, (1, "release", "a", 20, 30, REFUSED, "NoLease")],
    "lost result": [(1, "allocate", "a", 0, 10, NO_RESULT, ""), read(20, {"a": FIRST})],
}
INCORRECT = {
    "stale read": [ALLOCATED, read(20, {})],
    "read that goes back": [ALLOCATED, read(2, {"a": FIRST}), read(5, {})],
    "double allocation": [ALLOCATED, (2, "allocate", "b", 5, 15, OK, FIRST)],
    "failed command that runs": [(1, "allocate", "a", 0, 10, NOT_DONE, ""), read(20, {"a": FIRST})],
    "confirmed command that is lost": [(1, "allocate", "a", 0, 10, NO_RESULT, ""), read(20, {})],
    "unknown command that runs twice": [
        TIMED_OUT,
        (2, "release", "a", 20, 30, OK, None),
        read(40, {"a": FIRST}),
    ],
    "commands of one client out of order": [
        (1, "allocate", "a", 0, 10, OK, SECOND),
        (1, "allocate", "b", 1, 10, OK, FIRST),
    ],
    "wrong value of the new field": [ALLOCATED, (2, "revoke", "a", 20, 30, OK, 2)],
}


def check(rows):
    check_history([Call(row[0], sequence, *row[1:]) for sequence, row in enumerate(rows)])


@pytest.mark.parametrize("name", CORRECT)
def test_correct_history_is_accepted(name):
    check(CORRECT[name])


@pytest.mark.parametrize("name", INCORRECT)
def test_incorrect_history_is_rejected(name):
    with pytest.raises(NotLinearizable):
        check(INCORRECT[name])
