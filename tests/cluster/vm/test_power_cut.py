"""Tests power cuts of a virtual machine, whose kernel and file system really lose their caches."""

import pytest

from assentcluster import Cluster, Load, wait_for
from assentcluster.corosync_conf import SMALL_LEDGER
from assentcluster.guest import DEADLINE_S, Guest

pytestmark = [pytest.mark.vm, pytest.mark.time_limit(900)]

CUTS = 3
# The writes between two cuts fill several segments of the ledger.
WRITES_PER_CUT = 400
VALUE_BYTES = 8000
UNSYNCED_FILE = "/var/lib/unsynced"


def wait_more_writes(load, count):
    wanted = len(load.confirmed()) + count
    wait_for(lambda: len(load.confirmed()) >= wanted, DEADLINE_S, f"{count} more confirmed writes")


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_sole_node_keeps_confirmed_writes(file_system):
    """The node has no peer that could restore a lost write. The clients run outside the guest, so
    their record of the confirmations survives.
    """
    settings = SMALL_LEDGER + "master_timeout_ms: 5000\n"
    with Cluster(1, assent=settings, token=5000) as cluster, Guest(
        cluster[1], file_system
    ) as guest:
        guest.boot()
        guest.start_services()
        with Load(cluster, clients=4, rate=0, value_bytes=VALUE_BYTES) as load:
            for number in range(CUTS):
                wait_more_writes(load, WRITES_PER_CUT)
                guest.run(f"echo data >{UNSYNCED_FILE}{number}")
                guest.cut_power()
                guest.boot()
                assert not guest.run(
                    f"grep -s data {UNSYNCED_FILE}{number} || true"
                ), "the power cut has not discarded the page cache"
                guest.start_services()
            wait_more_writes(load, 1)
        print(f"# {CUTS} power cuts lost none of {load.check()} confirmed writes")
        assert cluster[1].indexes()["first"] > 1, "no write was left only in the store"
