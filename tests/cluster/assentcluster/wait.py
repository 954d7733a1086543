"""Polls a condition until it holds or a deadline passes."""

import subprocess
import time

# The exceptions after which a condition is retried. TypeError is included because Host.status()
# returns None while the daemon does not respond.
RETRIED = (OSError, ValueError, TypeError, LookupError, subprocess.TimeoutExpired)


class TimedOut(Exception):
    """A condition did not hold in time. The message includes the last value or exception."""


def wait_for(condition, deadline, what, interval=None):
    """Calls `condition()` until it returns a true value, and returns that value.

    Raises TimedOut after `deadline` seconds. `what` completes the message "still waiting for ...".
    Without an `interval`, an expensive condition is polled less often, so that waiting tests leave
    the CPU to the programs under test.
    """
    began = time.monotonic()
    while True:
        attempt_began = time.monotonic()
        try:
            last_result = condition()
            if last_result:
                return last_result
        except RETRIED as error:
            last_result = f"{type(error).__name__}: {error}"
        waited = time.monotonic() - began
        if waited >= deadline:
            raise TimedOut(
                f"after {waited:.1f} s still waiting for {what}; last seen: {last_result!r}"
            )
        pause = interval
        if pause is None:
            pause = min(max(3 * (time.monotonic() - attempt_began), 0.02), 0.25)
        time.sleep(min(pause, deadline - waited))
