"""Tests the basic assentctl commands on a healthy cluster."""

import os

import pytest

from assentcluster import Cluster, wait_for


@pytest.mark.quick
def test_every_node_reads_writes_of_all_nodes():
    with Cluster() as cluster:
        cluster.start()
        for host in cluster:
            result = host.put(f"from{host.node}", f"value {host.node}")
            assert (
                result.rc == 0
                and result.json["outcome"] == "confirmed"
                and result.json["index"] > 0
            ), str(result)
        for host in cluster:
            for other in cluster:
                assert host.get(f"from{other.node}") == f"value {other.node}"
        cluster.wait_converged()
        for host in cluster:
            assert host.get("from1", level="local") == "value 1"
        entries = cluster.check_same_contents()
        assert [entry["key"] for entry in entries] == ["from1", "from2", "from3"]
        check_heavy_writes_log_no_catch_up(cluster)


def check_heavy_writes_log_no_catch_up(cluster):
    """Checks that neither large writes nor many 4 KiB writes make a healthy node log a catch-up."""
    sizes = [os.path.getsize(host.daemon.log) for host in cluster]
    for _ in range(3):
        assert cluster[1].ctl("put", "large", "-", input="x" * 200_000).rc == 0
    cluster[1].run(
        cluster.build.program("assent-bench"),
        "put",
        "-n",
        "4096",
        "--value-size",
        "4096",
        "-d",
        "1",
        timeout=30,
    )
    cluster.wait_converged()
    for host, size in zip(cluster, sizes):
        with open(host.daemon.log, errors="replace") as log:
            log.seek(size)
            new_log = log.read()
        assert "fetching entries from" not in new_log and "caught up" not in new_log, new_log


@pytest.mark.quick
def test_commands_return_documented_exit_codes():
    with Cluster() as cluster:
        master = cluster.start()
        for host in cluster:
            check_commands(host)
            assert str(master.node) in host.ctl("master", as_json=False).out
            members = host.show_group()
            assert members.rc == 0, str(members)
        assert master.show_group().json["state"] == "master"
        for host in cluster.others(master.node):
            assert host.show_group().json["state"] == "follower"


def check_commands(host):
    assert host.ctl("get", "nothing").rc == 105
    assert host.put("k", "1").rc == 0
    assert host.ctl("get", "k", as_json=False).out == "1\n"
    assert host.ctl("get", "--raw", "k", as_json=False).out == "1"
    failed = host.ctl("cas", "k", "0", "2")
    assert failed.rc == 108 and failed.json["changed"] is False
    assert (
        host.ctl("debug", "outcome", failed.json["client"], failed.json["sequence"]).rc == 108
    ), "the outcome of a failed cas must also have exit code 108"
    assert host.ctl("cas", "k", "1", "2").rc == 0
    assert host.get("k") == "2"
    assert host.ctl("put", "k", "-", input="from standard input").rc == 0
    assert host.get("k") == "from standard input"
    written = host.put("k", "3").json
    assert written["changed"] is True
    assert host.ctl("txn", "-", input="get k\n").json["changed"] is False
    outcome = host.ctl("debug", "outcome", written["client"], written["sequence"])
    assert outcome.rc == 0 and outcome.json["outcome"] == "confirmed", str(outcome)
    assert host.ctl("del", "k").rc == 0
    assert host.get("k") is None
    check_unknown_group(host)
    assert host.ctl("frobnicate").rc == 64
    assert host.ctl("put", "k").rc == 64


def check_unknown_group(host):
    """
    Checks that each command fails immediately for an unknown group and lists the valid groups.
    """
    for arguments in (("put", "k", "1"), ("get", "k"), ("status",)):
        result = host.run_without_waiting("-g", "vk", *arguments, as_json=False)
        assert result.rc != 0, str(result)
        assert "unknown group 'vk' (available: kv)" in result.err, str(result)
        assert "Select a group with -g" in result.err, str(result)


@pytest.mark.quick
def test_status_and_cmap_keys_describe_cluster():
    """Checks the monitoring interfaces: the JSON status, and the runtime keys in cmap, which are
    removed when the daemon stops.
    """
    with Cluster() as cluster:
        master = cluster.start()
        for host in cluster:
            status = host.show_group().json
            assert (
                status["schema"] == 1 and status["group"] == "kv" and status["node"] == host.node
            ), status
            assert (
                status["master"] == master.node and status["quorate"] and status["can_write"]
            ), status
            assert sorted(voter["node"] for voter in status["voters"]) == [1, 2, 3], status
            wait_for(
                lambda host=host: f"runtime.assent.kv.master (u32) = {master.node}"
                in read_runtime_keys(host),
                30,
                f"node {host.node}'s key runtime.assent.kv.master to be {master.node}",
            )
        ids = {host.show_group().json["cluster_id"] for host in cluster}
        assert len(ids) == 1, ids
        cluster[3].daemon.stop()
        wait_for(
            lambda: "runtime.assent." not in read_runtime_keys(cluster[3]),
            30,
            "the cmap keys of the stopped assentd to be removed",
        )


def read_runtime_keys(host):
    return host.run("corosync-cmapctl", "-b", "runtime.assent.", check=False).stdout


@pytest.mark.ci
def test_put_fails_while_daemon_is_stopped():
    with Cluster() as cluster:
        cluster.start()
        cluster[2].daemon.stop()
        result = cluster[2].put("k", "v", timeout=1)
        assert result.rc == 69, str(result)
        cluster[2].daemon.start()
        cluster.wait_master()
        assert cluster[2].put("k", "v").rc == 0
