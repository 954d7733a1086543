"""Tests that a build which a lost node has announced does not prevent a switch."""

import pytest

from assentcluster import wait_for
from assentcluster.installer import power_off
from assentcluster.tenants import DEADLINE_S, start_tenants


def lose_node_3(tenants, is_removed):
    cluster = tenants.cluster
    tenants.replicas.by_node[3].kill()
    power_off(cluster[3])
    cluster.wait_corosync([1, 2])
    if is_removed:
        cluster.write_conf(nodes=[1, 2])
        cluster[1].reload_corosync()
        cluster.wait_voters([1, 2])
    cluster.wait_master([1, 2])


@pytest.mark.parametrize("is_removed", [False, True], ids=["absent", "removed"])
def test_corrected_build_is_activated_after_the_node_of_a_trial_is_lost(is_removed):
    with start_tenants() as tenants:
        tenants.deploy(3, "Release2")
        tenants.open_client(3).call("add", "a")
        lose_node_3(tenants, is_removed)
        for node in (1, 2):
            tenants.deploy(node, "Migrating")

        def switch():
            result = tenants.cluster[1].ctl(
                "machine", "upgrade", "--force=absent-nodes", timeout=30
            )
            if result.rc:
                raise ValueError(str(result))
            return result.json["version"] == 2

        wait_for(switch, DEADLINE_S, "the switch")


def test_trial_on_a_removed_node_leaves_no_upgrade_held():
    with start_tenants() as tenants:
        tenants.deploy(3, "Migrating")
        tenants.open_client(3).call("add", "a")
        lose_node_3(tenants, is_removed=True)
        assert not tenants.run_ctl(1, "machine", "upgrade").json["changed"]
        assert "held until" not in tenants.cluster[1].show_group(as_json=False).out


def test_forced_switch_starts_although_only_a_follower_remembers_the_absent_version():
    with start_tenants() as tenants:
        cluster = tenants.cluster
        for node in (1, 2, 3):
            tenants.deploy(node, "Migrating")
        lose_node_3(tenants, is_removed=False)
        cluster[1].daemon.stop()
        cluster[1].daemon.start()
        cluster.wait_master([1, 2])
        tenants.replicas.wait_healthy([1, 2])
        wait_for(lambda: not cluster[1].ctl("master", "move", 1).rc, DEADLINE_S, "the handover")
        assert tenants.run_ctl(2, "machine", "upgrade", "--force=absent-nodes").json["version"] == 2
