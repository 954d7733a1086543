"""The released version that the example in "State machines in Python" upgrades."""
from dataclasses import dataclass, field

from assent.machine import command, query


@dataclass
class Vm:
    name: str
    notes: str = ""


@dataclass
class Fleet:
    vms: dict[int, Vm] = field(default_factory=dict)
    quota_gib: int = 8

    @command
    def create(self, name: str) -> int:
        self.vms[len(self.vms) + 1] = Vm(name)
        return len(self.vms)

    @query
    def list_names(self) -> list[str]:
        return [vm.name for vm in self.vms.values()]
