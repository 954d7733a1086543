"""Tests allocator.py without a cluster. Run it with "python3 -m pytest"."""

import pytest

from allocator import NoLease, Pool, PoolEmpty
from assent.machine.testing import TestCluster


def test_owners_get_different_addresses() -> None:
    pool = TestCluster(Pool)
    assert pool.call(Pool.allocate, "alice", 60) == "192.0.2.1"
    assert pool.call(Pool.allocate, "bob", 60) == "192.0.2.2"
    pool.call(Pool.release, "alice")
    assert pool.call(Pool.list) == {"bob": "192.0.2.2"}
    with pytest.raises(NoLease):
        pool.call(Pool.release, "alice")


def test_lease_expires_unless_it_is_renewed() -> None:
    pool = TestCluster(Pool)
    pool.call(Pool.allocate, "alice", 60)
    pool.call(Pool.allocate, "bob", 60)
    pool.advance(59)
    assert pool.call(Pool.allocate, "bob", 60) == "192.0.2.2"
    pool.restart()
    pool.advance(1)
    assert pool.call(Pool.list) == {"bob": "192.0.2.2"}


def test_full_pool_refuses_only_new_owners() -> None:
    pool = TestCluster(Pool, replicas=2)
    for number in range(254):
        pool.call(Pool.allocate, f"owner {number}", 60)
    with pytest.raises(PoolEmpty):
        pool.call(Pool.allocate, "alice", 60)
    assert pool.call(Pool.allocate, "owner 0", 60) == "192.0.2.1"
