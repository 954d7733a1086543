"""Tests `assentctl backup --quarantined`. The test matrix covers a real loss."""

import os
import pathlib
import shutil

import pytest

from assentcluster import Build, Cluster, wait_for
from assentcluster.matrix.applications import Machine
from assentcluster.matrix.checks import check_replicas
from assentcluster.matrix.deployment import deploy

NAME = "aside-20270101T000000Z"


def request_quarantine(host):
    """Makes the stopped assentd quarantine its data at the next start. Returns the directory."""
    group_directory = pathlib.Path(host.namespaces.path("/var/lib/assent/kv"))
    (group_directory / "set-aside").write_text(f"{NAME}\nrequested by a test\n")
    return group_directory / NAME


def read_files(directory):
    return {
        path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in [directory, *directory.rglob("*")]
    }


def save(host, name, *options):
    return host.ctl("backup", "--quarantined", f"{host.directory}/{name}", *options, timeout=60)


def test_saves_unflushed_writes_and_leaves_directory_unchanged():
    with Cluster() as cluster:
        host = cluster.start()
        assert "no quarantined ledger" in save(host, "none").err
        assert host.put("flushed", "x", timeout=20).rc == 0
        cluster.wait_converged()
        host.daemon.stop()
        host.daemon.start()
        cluster.wait_master()
        for key in ("unflushed", "last"):
            assert host.put(key, "x", timeout=20).rc == 0
        cluster.wait_converged()
        host.daemon.kill()
        directory = request_quarantine(host)
        host.daemon.start()
        wait_for(lambda: host.status()["quarantined"], 30, "the quarantine")
        cluster.wait_voters()
        assert host.put("later", "x", timeout=20).rc == 0

        files = read_files(directory)
        saved = save(host, "saved")
        assert saved.rc == 0 and not saved.json["stale"], str(saved)
        assert read_files(directory) == files
        assert save(host, "saved").rc == 64
        renamed = pathlib.Path(host.directory, "kv.replaced-20270101T000000Z")
        host.run("cp", "-a", saved.json["directory"], str(renamed))
        assert save(host, "renamed", "--dir", renamed).json["group"] == "kv"
        host.restore(saved.json["file"])
        keys = [entry["key"] for entry in cluster.check_same_contents()]
        assert keys == ["flushed", "last", "unflushed"]

        for name in ("state-a", "state-b"):
            (directory / name).write_bytes(b"?" * 4096)
        options = ("--dir", saved.json["directory"])
        refused = save(host, "incomplete", *options)
        assert refused.rc == 65 and "--stale" in refused.err, str(refused)
        assert not list(pathlib.Path(host.directory).glob("incomplete*"))
        stale = save(host, "incomplete", "--stale", *options)
        assert stale.rc == 0 and stale.json["stale"] and "may be missing" in stale.err, str(stale)

        assert "cannot create" in save(host, "missing/file", *options).err
        assert "No such file" in save(host, "unusable", "--dir", "/missing").err
        (directory / "kv/CURRENT").write_text("?")
        assert "could not be exported" in save(host, "unusable", "--stale", *options).err
        (directory / "kv/applied").touch()
        assert "group of subscribers" in save(host, "unusable", *options).err
        shutil.rmtree(directory / "kv")
        assert "start the application" in save(host, "unusable", *options).err
        (directory / "application.snapshot").write_text("?")
        assert save(host, "unusable", "--stale", *options).rc == 65
        assert not list(pathlib.Path(host.directory).glob("unusable*"))


@pytest.mark.time_limit(300)
def test_attached_store_is_not_replaced_until_it_is_saved():
    if not os.path.exists("/dev/loop-control"):
        pytest.skip("the disks of the test matrix require loop devices")
    with deploy(Machine(Build()), "three_nodes") as deployment:
        host = deployment.find_master()
        deployment.compact_ledgers()
        deployment.add_key(host)
        deployment.kill(host)
        obstacle = request_quarantine(host) / "application.snapshot"
        obstacle.mkdir(parents=True)
        deployment.start(host)
        deployment.wait(
            lambda: "cannot save the application's state" in "".join(host.daemon.log_tail(1000)),
            "the failure to be logged",
        )
        deployment.wait(lambda: host.indexes()["last"], "the new ledger to catch up")
        assert host.status()["application"]["state"] == "absent"
        obstacle.rmdir()
        host.daemon.stop()
        with deployment.watch_return(host):
            deployment.start(host)
        saved = save(host, "saved")
        assert saved.rc == 0, str(saved)
        deployment.application.put(host, "later", "x")
        host.restore(saved.json["file"])
        deployment.wait_healthy()
        check_replicas(deployment)
