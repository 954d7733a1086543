"""Runs every operation for every application and topology, and then the same checks.

ASSENT_MATRIX_OPERATIONS selects sequences of operations, such as "recover+cut_power *+restart".
See "The test matrix" in doc/internals/testing.md.
"""

import fnmatch
import itertools
import os

import pytest

from assentcluster import Build
from assentcluster.matrix import disk_faults, operations
from assentcluster.matrix.applications import APPLICATIONS
from assentcluster.matrix.checks import check_all_phases
from assentcluster.matrix.contents import WrongContents
from assentcluster.matrix.deployment import TOPOLOGIES, deploy
from assentcluster.shim import SYNC_SKIPPED

pytestmark = [pytest.mark.matrix, pytest.mark.time_limit(600)]

OPERATIONS = operations.OPERATIONS | disk_faults.OPERATIONS
CI_CELLS = {
    "kv-three_nodes-damage_file",
    "machine-arbiter-restore_with_interruptions",
    "etcd-three_nodes-recover_and_restart",
    "etcd-arbiter-fill_ledger_disks",
    "sqlite-arbiter-cut_power",
    "sqlite-arbiter-control",
    "subscriber-three_nodes-cut_power",
}
SELECTED_OPERATIONS = os.environ.get("ASSENT_MATRIX_OPERATIONS", "").split()


def expand_pattern(pattern):
    names = fnmatch.filter(OPERATIONS, pattern)
    assert names, f'no operation matches "{pattern}". Choose from: {", ".join(OPERATIONS)}'
    return names


def list_sequences():
    return [
        "+".join(names)
        for word in SELECTED_OPERATIONS or ["*"]
        for names in itertools.product(*map(expand_pattern, word.split("+")))
    ]


def list_cells(sequences):
    names = [
        f"{application}-{topology}-{sequence}"
        for application, topology, sequence in itertools.product(
            APPLICATIONS, TOPOLOGIES, sequences
        )
        if topology == "arbiter" or disk_faults.ARBITER_OPERATIONS.isdisjoint(sequence.split("+"))
        if APPLICATIONS[application].excluded_operations.isdisjoint(sequence.split("+"))
    ]
    return [pytest.param(name, marks=[pytest.mark.ci] * (name in CI_CELLS)) for name in names]


def deploy_or_skip(application_name, topology, **options):
    if not os.path.exists("/dev/loop-control"):
        pytest.skip("the disks of the test matrix require loop devices")
    try:
        application = APPLICATIONS[application_name](Build())
    except FileNotFoundError as error:
        pytest.skip(str(error))
    return deploy(application, topology, **options)


def run_and_check(deployment, sequence):
    for name in sequence.split("+"):
        deployment.wait_healthy()
        host = deployment.find_master()
        deployment.log(f"{name}, with node {host.node} as the master")
        OPERATIONS[name](deployment, host)
    check_all_phases(deployment, host)


@pytest.mark.parametrize("cell", list_cells(list_sequences()))
def test_guarantees_hold(cell):
    application_name, topology, sequence = cell.split("-")
    startup_wait = disk_faults.STARTUP_WAITS.get(sequence)
    with deploy_or_skip(application_name, topology, startup_wait=startup_wait) as deployment:
        run_and_check(deployment, sequence)


@pytest.mark.parametrize("cell", list_cells(["control"]))
def test_power_cut_loses_writes_without_syncs(cell):
    """Shows that the simulated power cut and the checks can detect a missing sync."""
    application_name, topology, _ = cell.split("-")
    with deploy_or_skip(application_name, topology, can_skip_syncs=True) as deployment:
        deployment.cluster.wait_converged()
        for shim in itertools.chain(*deployment.shims.values()):
            shim.sync(SYNC_SKIPPED)
        # Without the drives' caches, these direct writes to an existing segment would survive.
        deployment.write_round()
        deployment.cut_power(*deployment.hosts, *deployment.arbiters)
        deployment.start(*deployment.hosts)

        # A host may remember the lost writes, in which case the group waits for the operator.
        def has_resumed():
            return any(
                host.ctl("repair", "accept-loss", "--yes").rc == 0 for host in deployment.hosts
            )

        deployment.wait(has_resumed, "the group to resume")
        with pytest.raises(WrongContents, match="lacks [1-9]"):
            check_all_phases(deployment, deployment.hosts[0])
