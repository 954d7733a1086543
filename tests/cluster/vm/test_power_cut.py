"""Tests power cuts of a virtual machine, whose kernel and file system really lose their caches."""

import itertools
import shlex

import pytest

from assentcluster import Cluster, Load, example, wait_for
from assentcluster.build import TOP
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


@pytest.mark.parametrize("name", ["settings", "jobs"])
def test_storage_keeps_successful_writes(name):
    """The programs sync rarely, so a cut undoes commits that the ledger must repeat."""
    settings = f"{SMALL_LEDGER}master_timeout_ms: 5000\ngroups: kv,{name}\n"
    settings += f"{name} {{\napplication: attached\n}}"
    with Cluster(1, assent=settings, token=5000) as cluster, Guest(cluster[1]) as guest:
        host, written, numbers = cluster[1], [], itertools.count()
        variables = (f"{key}={value}" for key, value in cluster.build.python_environment().items())
        program = f"{TOP}/examples/storage/{name}.py"
        argv = ["env", *variables, "/usr/bin/python3", program, "/var/lib/app", example.SOCKET]

        def request(command, data):
            return host.ctl(command, input=data, group=name, as_json=False, timeout=60)

        def write():
            key = f"k{next(numbers)}"
            if request("write", f"{key}={'x' * VALUE_BYTES * 4}").rc == 0:
                written.append(key)
            return len(written)

        for number in range(1, CUTS + 2):
            guest.boot()
            guest.start_services()
            guest.run(f"{shlex.join(argv)} >>/var/log/application.log 2>&1 &")
            wait_for(lambda wanted=7 * number: write() >= wanted, DEADLINE_S, "writes", interval=1)
            if number <= CUTS:
                guest.cut_power()
        if name == "jobs":
            stored = [line.split("=")[0] for line in request("read", "").out.splitlines()]
        else:
            stored = guest.run("find /var/lib/app/store/files -size +1 -printf '%f '").split()
        assert set(written) <= set(stored) and len(stored) == len(set(stored))
