"""Tests the import from etcd and the export to it."""

import json
import os
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

from assentcluster.debian_testing import Archive
from assentcluster.etcd import (
    EVERYTHING,
    LONG_TIMEOUT,
    Client,
    Pair,
    Refused,
    assert_compacted,
    real_etcd,
    text,
)
from assentcluster.wait import wait_for

ETCD_URL = "http://127.0.0.1:23790"
PASSWORD = "pässword"
TTL_S = 3000
MIB = 1 << 20


def read_keys(client):
    return client.call("kv/range", **EVERYTHING).get("kvs", [])


def renew(client, lease):
    """Returns the lease's new TTL, which is 0 if it cannot be renewed."""
    return int(client.call("lease/keepalive", ID=lease)["result"].get("TTL", 0))


def populate(etcd):
    """Adds keys with history and users, enables authentication, and returns a lease."""
    lease = etcd.hold("leased", TTL_S)
    etcd.call("kv/txn", success=[{"request_put": {"key": text(key)}} for key in "cba"])
    for number in range(12):
        etcd.put(f"app/{number % 8}", str(number) * 200_000)
    etcd.call("kv/deleterange", key=text("b"))
    etcd.add_user("app", PASSWORD, "app/", "READ")
    etcd.call("auth/user/add", name="certificate", options={"no_password": True})
    etcd.enable_auth()
    return lease


def check_copy(client, keys):
    """Checks a copy of the result of populate(), and leaves the client logged in as root."""
    assert client.request("kv/range", EVERYTHING)[0] != 200, "the copy needs no password"
    for name in ("app", "certificate"):
        with pytest.raises(Refused):
            client.log_in(name, "")
    assert client.log_in("app", PASSWORD).get("app/1")
    assert client.request("kv/put", {"key": text("app/1")})[0] == 403
    assert client.request("kv/range", EVERYTHING)[0] == 403
    client.log_in("root", "root")
    assert client.call("auth/user/list")["users"] == ["app", "certificate", "root"]
    assert read_keys(client) == keys


def save_snapshot(host, *options):
    path = f"{host.directory}/etcd.db"
    host.namespaces.run(
        ["etcdctl", "--endpoints", ETCD_URL, *options, "snapshot", "save", path], 60
    )
    return path


def assert_refused(pair, host, reason, *arguments):
    result = pair.run(host, *arguments, check=False)
    assert result.returncode and reason in result.stderr, result


def import_file(pair, host, path, *options):
    pair.run(host, "import", "--yes", f"--snapshot={path}", *options)


def export_backup(pair, backup):
    """Runs the export outside the cluster, and returns the new file."""
    path = f"{pair.cluster.directory}/export.db"
    argv = [pair.servers[1].argv[0], "export", backup, "--snapshot", path, "--force"]
    result = subprocess.run(argv, capture_output=True, text=True, timeout=60)
    assert result.returncode == 0 and "after the backup are missing" in result.stderr, result
    assert os.stat(path).st_mode & 0o077 == 0
    return path


@pytest.mark.ci
@pytest.mark.time_limit(300)
def test_round_trip_keeps_revisions_users_and_leases():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        master = pair.cluster.wait_master()
        follower = pair.cluster[3 - master.node]
        with real_etcd(follower) as etcd:
            lease = populate(etcd)
            keys = read_keys(etcd)
            etcd.hold("expiring", 3)
            revision = etcd.put("deleted")
            etcd.call("kv/deleterange", key=text("deleted"))
            path = save_snapshot(follower, "--user=root:root")
        assert_refused(pair, follower, "etcd are stopped", "import", "--snapshot", path)
        import_file(pair, follower, path)
        local = Client(follower).log_in("root", "root")
        wait_for(lambda: local.get("expiring") is None, 60, "the short lease to expire")
        assert renew(local, lease) == TTL_S
        for host in pair.cluster:
            check_copy(Client(host), keys)
        assert_compacted(local, revision)
        assert revision < local.put("deleted") < revision + 20
        revision = int(local.call("kv/deleterange", key=text("deleted"))["header"]["revision"])

        backup = master.back_up()
        master.restore(backup, "--force")
        assert wait_for(lambda: [renew(local, lease)], 60, "the restored store") == [0], "rule R22"
        path = export_backup(pair, backup)
        assert_refused(pair, follower, "exists", "export", backup, "--snapshot", path)
        with real_etcd(master, snapshot=path) as etcd:
            check_copy(etcd, keys)
            assert renew(etcd, lease) == TTL_S
            assert_compacted(etcd, revision)
            assert etcd.put("next") > revision
            etcd.call("lease/revoke", ID=lease)
            assert etcd.get("leased") is None


@pytest.mark.time_limit(300)
def test_unsuitable_files_change_nothing_and_the_replaced_data_is_saved():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        host = pair.cluster[1]
        with real_etcd(host) as etcd:
            etcd.put("key", "imported")
            etcd.call("maintenance/alarm", action="ACTIVATE", memberID=1, alarm="CORRUPT")
            path = save_snapshot(host)
        seen = max(Client(host).put("key", "replaced") for _ in range(20))
        backup, own = host.back_up(), f"{host.directory}/own.db"
        host.namespaces.run(["etcdctl", "snapshot", "save", own], 60)
        for source, word in ((path, b"imported"), (backup, b"replaced")):
            Path(f"{source}.damaged").write_bytes(Path(source).read_bytes().replace(word, b"x" * 8))
        with zipfile.ZipFile(f"{path}.zip", "w") as archive:
            archive.write(path)
        for file, reason in (
            (path, "--force=corrupt-alarm"),
            (f"{path}.damaged", "is damaged"),
            (f"{path}.zip", "unzip"),
            (backup, "assentctl restore"),
            (own, "assentctl restore"),
        ):
            assert_refused(pair, host, reason, "import", "--yes", "--snapshot", file)
        for file, reason in ((f"{backup}.damaged", "is damaged"), (path, "a snapshot of etcd")):
            assert_refused(pair, host, reason, "export", file, "--snapshot", f"{path}.new")
        assert "assent-etcd import" in str(host.try_restore(path, as_json=False))
        export_backup(pair, own)
        import_file(pair, host, path, "--force=corrupt-alarm", "--dry-run")
        assert Client(host).get("key") == "replaced"

        (saved := Path(host.directory, "saved")).mkdir()
        import_file(pair, host, path, "--force=corrupt-alarm", f"--save-to={saved}")
        assert Client(host).get("key") == "imported"
        assert Client(host).put("later") > seen + 10**12, "the revision follows the clock"
        host.restore(*map(str, saved.glob("*.tar")))
        pair.wait_healthy()
        assert Client(host).get("key") == "replaced"


@pytest.mark.time_limit(300)
def test_killed_import_stops_and_the_earliest_backup_follows_the_rule_for_restores():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        host = pair.cluster[1]
        with real_etcd(host) as etcd:
            lease, path = etcd.hold("leased", TTL_S), save_snapshot(host)
        Client(host).hold("delays the restore", 10)
        argv = ["env", f"PATH={pair.cluster.build.search_path()}", *pair.servers[1].argv]
        argv += ["import", "--yes", "--snapshot", path]
        with subprocess.Popen(host.namespaces.command(argv), stderr=subprocess.PIPE) as process:
            assert any(
                b"leases and locks have expired" in line and b"waiting" in line
                for line in process.stderr
            )
            process.kill()
            assert b"Load the backup" not in process.stderr.read()
        # Without the other application, the restored group cannot confirm its first write.
        pair.servers[2].stop()
        argv.insert(1, "ASSENT_STOP_AFTER_STEP=4")
        host.namespaces.run(argv, timeout=90, check=False)
        backup = wait_for(lambda: host.back_up("--stale"), 60, "the backup")
        pair.servers[2].start()
        pair.wait_healthy()
        assert renew(Client(host), lease) == TTL_S
        host.restore(backup, "--force")
        pair.wait_healthy()
        assert renew(Client(host), lease) == 0


@pytest.mark.time_limit(600)
def test_each_command_of_etcdutl_works_before_an_import_and_after_an_export():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        archive = Archive(f"{pair.cluster.directory}/debian")
        archive.unpack("etcd-server", "etcd-client")
        host, programs = pair.cluster[1], f"{archive.root}/usr/bin"

        def run_etcdutl(*words):
            return host.namespaces.run([f"{programs}/etcdutl", *words], 60).stdout

        def check_import(path, *options):
            import_file(pair, host, path, *options)
            pair.wait_healthy()
            assert read_keys(Client(host)) == keys

        for name in "abc":
            Client(host).put(name)
        keys = read_keys(Client(host))
        for options in ([], ["--bump-revision=1000", "--mark-compacted"]):
            # The store's revision is then far above that of its newest key.
            revision = int(pair.run(host, "bump-revision").stdout.split()[-1].rstrip("."))
            path = export_backup(pair, host.back_up())
            assert (
                json.loads(run_etcdutl("snapshot", "status", "-wjson", path))["revision"] > revision
            )
            host.run("rm", "-rf", "/run/etcd", "/run/copy")
            run_etcdutl("snapshot", "restore", path, "--data-dir=/run/etcd", *options)
            check_import("/run/etcd/member/snap/db", "--skip-hash-check", "--save-to=/run")
            run_etcdutl("defrag", "--data-dir=/run/etcd")
            with real_etcd(host, program=f"{programs}/etcd") as etcd:
                assert read_keys(etcd) == keys
                assert (latest := etcd.put("a", "changed")) > revision + 1000 * bool(options)
                etcd.call("kv/compaction", revision=latest, physical=True)
                keys, path = read_keys(etcd), save_snapshot(host)
            check_import(path)
            run_etcdutl("check", "v2store", "--data-dir=/run/etcd")
            run_etcdutl("defrag", "--data-dir=/run/etcd")
            run_etcdutl("backup", "--data-dir=/run/etcd", "--backup-dir=/run/copy", "--with-v3")
            for directory in ("/run/etcd", "/run/copy"):
                check_import(f"{directory}/member/snap/db", "--skip-hash-check")
            assert Client(host).put("a", "again") > latest
            keys = read_keys(Client(host))


@pytest.mark.time_limit(300)
def test_keys_fit_the_same_quota_and_more_keys_are_refused():
    with Pair(lambda host: f"{LONG_TIMEOUT}quota_bytes: {MIB}\n") as pair:
        host = pair.cluster[1]
        with real_etcd(host) as etcd:
            for batch in range(110):
                puts = [{"request_put": {"key": text(f"{batch}/{i}")}} for i in range(128)]
                etcd.call("kv/txn", success=puts)
            keys, path = read_keys(etcd), shutil.copy(save_snapshot(host), pair.cluster.directory)
            assert os.path.getsize(path) < MIB
            etcd.put("large", "v" * (MIB // 2))
            assert_refused(pair, host, "quota_bytes", "import", "--snapshot", save_snapshot(host))
        import_file(pair, host, path)
        assert read_keys(Client(host)) == keys

        # etcd must be able to rebalance the exported tree, which has several levels.
        with real_etcd(pair.cluster[2], snapshot=export_backup(pair, host.back_up())) as etcd:
            assert read_keys(etcd) == keys
            etcd.call("kv/deleterange", **EVERYTHING)
            etcd.call("kv/compaction", revision=etcd.put("last"), physical=True)
            etcd.call("maintenance/defragment")
            assert len(read_keys(etcd)) == 1


def test_import_checks_the_free_space():
    def mount_small_database(host):
        host.run("sh", "-c", "mkdir /var/lib/db && mount -t tmpfs -o size=32m none /var/lib/db")
        return LONG_TIMEOUT

    with Pair(mount_small_database) as pair, real_etcd(host := pair.cluster[1]) as etcd:
        for number in range(24):
            etcd.put(f"large/{number}", "v" * MIB)
        assert_refused(pair, host, "Make room", "import", "--snapshot", save_snapshot(host))
