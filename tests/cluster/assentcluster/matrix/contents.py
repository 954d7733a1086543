"""The model of the keys that the application must contain."""

import time
from dataclasses import dataclass, field


class WrongContents(AssertionError):
    """A read lacks a confirmed write, or contains a write that must not exist."""


@dataclass
class Contents:
    values: dict = field(default_factory=dict)
    # Maps each key with a short lease to the time (time.monotonic) before which it must not expire.
    expiry_times: dict = field(default_factory=dict)
    # The keys in `values` whose writes have an unknown outcome.
    uncertain_keys: set = field(default_factory=set)
    # False for an application without a store, which keeps the keys of undone writes and no values.
    is_exact: bool = True

    def check(self, found, source):
        """Checks the result of a read that has just returned and must not be stale."""
        now = time.monotonic()
        expired_keys = {key for key, expiry in self.expiry_times.items() if expiry <= now}
        missing_keys = self.values.keys() - found.keys() - self.uncertain_keys - expired_keys
        wrong_keys = {key for key, value in found.items() if self.values.get(key) != value}
        if missing_keys or (wrong_keys and self.is_exact):
            raise WrongContents(
                f"{source} lacks {len(missing_keys)} keys {sorted(missing_keys)[:5]}, and has "
                f"{len(wrong_keys)} unexpected keys or values {sorted(wrong_keys)[:5]}"
            )

    def settle(self, found):
        """Records which uncertain writes took effect and which leases have expired.

        `found` is a linearizable read that passed check() while no write was undecided.
        """
        self.values = {key: value for key, value in found.items() if key in self.values}
        self.uncertain_keys.clear()
        self.expiry_times = {key: at for key, at in self.expiry_times.items() if key in found}
