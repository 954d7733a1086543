"""Checks each result that a client receives. A violation raises AssertionError."""

import math
import threading
import time
from dataclasses import dataclass


@dataclass
class Window:
    """The values that a register can have had during a period."""

    initial_values: set
    # The writes that began during the period have the values `first` to `last`.
    first: int
    last: float = math.inf

    def __contains__(self, value):
        return value in self.initial_values or self.first <= value <= self.last


class Register:
    """A key to which one thread writes 1, 2, 3 and so on, and which any thread reads.

    Each write returns the previous value, so the next write reveals a loss or a repetition.
    """

    def __init__(self, group, key):
        self.group, self.key = group, key
        self._lock = threading.Lock()
        self._last_sent = self._confirmed = 0
        # The values whose writes can still take effect, or have done so unnoticed.
        self._uncertain = set()
        # The values to which the operator has returned the register, as in a restore.
        self._restored = set()
        self._restoring = None

    def open_window(self):
        with self._lock:
            values = {self._confirmed} | self._uncertain | self._restored
            return Window(values, self._last_sent + 1)

    def close_window(self, window):
        window.last = min(window.last, self._last_sent)

    def begin_restore(self, window):
        """Permits the values in `window` until a write has followed end_restore()."""
        self._restoring = window

    def end_restore(self):
        with self._lock:
            window = self._restoring
            self.close_window(window)
            self._restored = {*self._restored, *window.initial_values}
            self._restored.update(range(window.first, window.last + 1))
            self._restoring = None

    def _is_restored(self, value):
        return value in self._restored or value in (self._restoring or ())

    def write(self, client):
        with self._lock:
            self._last_sent = value = self._last_sent + 1
            self._uncertain.add(value)
            restored_before = self._restored
        previous = client.swap(self.key, value)
        with self._lock:
            self._uncertain.remove(value)
            assert previous != value, f"repeated write: {self.group} has set {self.key} twice"
            assert (
                previous == self._confirmed
                or previous in self._uncertain
                or self._is_restored(previous)
            ), (
                f"lost or repeated write: {self.key} in {self.group} was {previous} before write "
                f"{value}, but write {self._confirmed} was confirmed"
            )
            self._uncertain.discard(previous)
            self._confirmed = value
            if self._restored is restored_before:
                self._restored = set()

    def read(self, client):
        restoring, window = self._restoring or (), self.open_window()
        value = client.read(self.key)
        with self._lock:
            self.close_window(window)
            assert value in window or value in restoring or self._is_restored(value), (
                f"stale read or lost write: {self.key} in {self.group} is {value} on "
                f"{client.server}, but must be in {window}"
            )
        return value


class LockRecord:
    """The holders of one lock. All times are those of time.monotonic()."""

    def __init__(self, group):
        self.group = group
        self._lock = threading.Lock()
        self._holder, self._number, self._valid_until = None, 0, 0

    def hold(self, holder, number, valid_until):
        """Records the guarantee that `holder` has received, unless it has already expired."""
        with self._lock:
            now = time.monotonic()
            if valid_until <= now:
                return
            if (holder, number) != (self._holder, self._number):
                assert self._valid_until <= now and number > self._number, (
                    f"two holders: {holder} has the lock in {self.group} with number {number}, and "
                    f"{self._holder} with {self._number} for another {self._valid_until - now} s"
                )
            self._holder, self._number, self._valid_until = holder, number, valid_until

    def release(self, holder):
        with self._lock:
            if holder == self._holder:
                self._valid_until = 0


class MessageOrder:
    """Checks that the CPG programs receive one sequence, apart from the gaps that are reported."""

    def __init__(self, receivers):
        self.received = {receiver: set() for receiver in receivers}
        self._previous = {}
        self._successors = {}

    def record_gap(self, receiver):
        self._previous.pop(receiver, None)

    def record_message(self, receiver, message, may_be_repeated):
        if message in self.received[receiver]:
            assert may_be_repeated, f"repeated message: {receiver} has received {message} twice"
            return
        self.received[receiver].add(message)
        if previous := self._previous.get(receiver):
            expected, witness = self._successors.setdefault(previous, (message, receiver))
            assert message == expected, (
                f"lost message: after {previous}, {receiver} has received {message}, but "
                f"{witness} has received {expected}"
            )
        self._previous[receiver] = message
