"""Tests that no change in corosync makes a running assentd exit: refused reloads, a changed node
ID and a removal.
"""

from assentcluster import Cluster, wait_for, wait_stable
from assentcluster.diagnostics import wait_config_problem


def reload(cluster, **conf):
    """Writes a new corosync.conf on all hosts, and returns whether corosync accepted the reload."""
    cluster.write_conf(**conf)
    return not cluster[1].request_reload()


def check_alive(cluster):
    for host in cluster:
        assert host.daemon.alive, f"node {host.node}: exit code {host.daemon.exit_code}"
        assert host.put("k", str(host.node)).rc == 0


def check_refused_reload(cluster):
    """Checks that assentd starts after corosync has refused a reload with a changed address, which
    removes nodelist.local_node_pos from cmap.
    """
    good = cluster[3].address
    with open(f"{cluster[1].directory}/etc/corosync.conf") as conf:
        text = conf.read()
    for host in cluster:
        host.write_conf(text.replace(good, "10.77.0.99"))
    assert cluster[1].request_reload()
    assert (
        "local_node_pos" not in cluster[3].run("corosync-cmapctl", "nodelist.", check=False).stdout
    )
    cluster[3].daemon.stop()
    cluster[3].daemon.start()
    cluster.wait_master()
    check_alive(cluster)
    assert reload(cluster)


def check_other_node_id(cluster):
    """Checks that assentd refuses writes and reports the problem while corosync runs with another
    node ID, and that it rejoins once the ID is corrected.
    """
    host = cluster[3]
    with open(f"{host.directory}/etc/corosync.conf") as conf:
        text = conf.read()
    host.write_conf(text.replace("nodeid: 3", "nodeid: 7"))
    host.corosync.kill()
    host.corosync.start()
    wait_for(
        lambda: "node 7" in host.status()["config_problem"],
        20,
        "node 3 to report that its ID changed",
    )
    assert host.daemon.alive and not host.status()["can_write"]
    host.write_conf(text)
    host.corosync.kill()
    host.corosync.start()
    wait_stable(*cluster)
    wait_config_problem(host)
    check_alive(cluster)


def check_removed_node(cluster):
    """Checks that a node that was removed from the nodelist reports the removal and does not advise
    a recovery, and that the other nodes continue.
    """
    removed = cluster[3]
    cluster.write_conf(nodes=[1, 2])
    cluster[1].reload_corosync()
    wait_for(
        lambda: "was removed from" in removed.status()["reason"],
        20,
        "node 3 to report that it was removed",
        interval=0.2,
    )
    assert "recover" not in removed.status()["reason"]
    cluster.wait_master(nodes=[1, 2])


def test_node_that_missed_the_reload_reports_its_removal():
    """The other nodes can remove a node that the reload does not reach. That node's corosync then
    keeps the old nodelist.
    """
    with Cluster() as cluster:
        cluster.start()
        cluster.switch.cut(3)
        wait_stable(*cluster.others(3))
        wait_for(
            lambda: "no majority" in cluster[3].status()["reason"],
            20,
            "node 3 to report that it has no majority",
            interval=0.2,
        )
        check_removed_node(cluster)


def test_running_daemon_survives_configuration_changes():
    with Cluster() as cluster:
        cluster.start()
        check_refused_reload(cluster)
        check_other_node_id(cluster)
        check_removed_node(cluster)
