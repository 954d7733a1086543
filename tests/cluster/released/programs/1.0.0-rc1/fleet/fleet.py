"""The upgrade in "State machines in Python", with the methods that the reference omits.

usage: fleet.py VERSION DIRECTORY
"""
import sys
from dataclasses import dataclass, field

import fleet_v1
from assent.machine import Replica, command, on_upgrade, query
from assent.machine.testing import TestCluster


@dataclass
class Vm:
    name: str


@dataclass
class Fleet:
    VERSION, PREVIOUS = 2, fleet_v1.Fleet
    DISCARDS = ["quota_gib", "vms.notes"]  # a field of the old class, and one of its VMs

    vms: dict[int, Vm] = field(default_factory=dict)
    quota_mib: int = 4096

    @on_upgrade
    def migrate(self, old: fleet_v1.Fleet) -> None:  # optional; a Context may precede `old`
        self.quota_mib = old.quota_gib * 1024

    @command
    def create(self, name: str) -> int:
        self.vms[len(self.vms) + 1] = Vm(name)
        return len(self.vms)

    @query
    def list_names(self) -> list[str]:
        return [vm.name for vm in self.vms.values()]

    @query
    def get_quota(self) -> int:
        return self.quota_mib


def test_upgrade():
    cluster = TestCluster(fleet_v1.Fleet)
    cluster.load_backup("backup.tar", "fleet")
    cluster.upgrade(Fleet)
    assert cluster.call(Fleet.list_names) == ["db"]
    assert cluster.call(Fleet.get_quota) == 8192


if __name__ == "__main__":
    Replica({"1": fleet_v1.Fleet, "2": Fleet}[sys.argv[1]], "fleet", sys.argv[2]).run()
