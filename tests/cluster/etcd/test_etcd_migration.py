"""Tests the import from etcd and the export to it. PATH selects the version of etcd."""

import os
import select
import socket
import subprocess
from pathlib import Path

import pytest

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


def read_remaining_s(client, lease):
    return int(client.call("lease/timetolive", ID=lease)["TTL"])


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
    result = pair.run(host, *arguments, check=False, input="root\n")
    assert result.returncode == 1 and reason in result.stderr, result


def import_through_proxy(pair, host, source, marker, interrupt):
    """Runs an import, and calls `interrupt(process)` before `marker` reaches the server."""
    with host.namespaces.socket(socket.AF_INET) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        listener.settimeout(60)
        url = f"127.0.0.1:{listener.getsockname()[1]}"
        argv = [*pair.servers[host.node].argv, "import", source, "--local", url]
        with subprocess.Popen(host.namespaces.command(argv)) as process:
            with listener.accept()[0] as client, Client(host).connect() as server:
                while process.returncode is None:
                    sender = select.select([client, server], [], [], 60)[0][0]
                    if not (data := sender.recv(MIB)):
                        break
                    if interrupt and sender is client and marker in data:
                        interrupt(process)
                        interrupt = None
                    if process.returncode is None:
                        (server if sender is client else client).sendall(data)
            assert not interrupt, "the import did not send the marker"
            return process.wait(60)


@pytest.mark.ci
@pytest.mark.time_limit(300)
def test_round_trip_keeps_revisions_users_and_remaining_time():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        master = pair.cluster.wait_master()
        follower = pair.cluster[3 - master.node]
        with real_etcd(follower) as etcd:
            lease = populate(etcd)
            revision = etcd.put("last")
            keys = read_keys(etcd)
            wait_for(lambda: read_remaining_s(etcd, lease) < TTL_S - 3, 60, "an older lease", 0.1)
            assert_refused(pair, follower, "--user", "import", "--endpoint", ETCD_URL)
            pair.run(follower, "import", "--endpoint", ETCD_URL, "--user=root", input="root\n")
        local = Client(follower).log_in("root", "root")
        assert TTL_S - 300 < read_remaining_s(local, lease) <= TTL_S - 3
        assert int(local.call("lease/timetolive", ID=lease)["grantedTTL"]) == TTL_S
        for host in pair.cluster:
            check_copy(Client(host), keys)
        assert_compacted(local, revision)
        assert revision < local.put("deleted") < revision + 20
        revision = int(local.call("kv/deleterange", key=text("deleted"))["header"]["revision"])

        path = f"{master.directory}/export.db"
        export = ("export", "--snapshot", path, "--local-user=root")
        Path(f"{path}.part").write_bytes(b"left by an interrupted export")
        pair.run(follower, *export, input="root\n")
        assert os.stat(path).st_mode & 0o077 == 0
        assert_refused(pair, follower, "exists", *export)
        with real_etcd(master, snapshot=path) as etcd:
            assert TTL_S - 300 < read_remaining_s(etcd.log_in("root", "root"), lease) <= TTL_S - 3
            check_copy(Client(master, etcd.endpoint[1]), keys)
            assert_compacted(etcd, revision)
            assert etcd.put("next") > revision
            etcd.call("lease/revoke", ID=lease)
            assert etcd.get("leased") is None


@pytest.mark.time_limit(300)
def test_import_of_a_file_survives_kills_a_new_master_and_the_end_of_a_lease():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        host = pair.cluster[3 - pair.cluster.wait_master().node]
        with real_etcd(host) as etcd:
            populate(etcd)
            keys = read_keys(etcd)
            lease = etcd.hold("short-lived", TTL_S)
            path = save_snapshot(host, "--user=root:root")

            # An import must notice that a running source changes during the copy.
            etcd.call("auth/disable")
            etcd.token, source = None, f"--endpoint={ETCD_URL}"
            assert (
                import_through_proxy(pair, host, source, b"app/", lambda _: etcd.put("late")) == 1
            )
            Client(host).call("kv/deleterange", **EVERYTHING)

        damaged = Path(f"{path}.damaged")
        damaged.write_bytes(Path(path).read_bytes().replace(b"held", b"hold"))
        assert_refused(pair, host, "is damaged", "import", "--snapshot", str(damaged))
        assert "assent-etcd import" in str(host.try_restore(path, as_json=False))
        pair.run(host, "import", "--snapshot", path, "--dry-run")
        assert not read_keys(Client(host))

        def kill(process):
            process.kill()
            process.wait(60)

        def disturb(_):
            Client(host).call("lease/revoke", ID=lease)
            pair.cluster[3 - host.node].daemon.kill()

        source = f"--snapshot={path}"
        assert import_through_proxy(pair, host, source, b"7" * 100, kill) != 0
        assert 0 < len(read_keys(Client(host))) < len(keys)
        assert import_through_proxy(pair, host, source, b"$2a$", kill) != 0
        Client(host).call("lease/revoke", ID=lease)
        assert import_through_proxy(pair, host, source, b"short-lived", disturb) == 0
        check_copy(client := Client(host), keys)

        again = ("import", "--snapshot", path, "--local-user=root")
        pair.run(host, *again, input="root\n")
        client.put("a", "changed")
        assert_refused(pair, host, "1 keys that are missing or different", *again)
        pair.run(host, *again, "--force", input="root\n")
        assert client.get("a") == ""


@pytest.mark.time_limit(300)
def test_keys_fit_the_same_quota_and_more_keys_are_refused_before_the_copy():
    with Pair(lambda host: f"{LONG_TIMEOUT}quota_bytes: {MIB}\n") as pair:
        host = pair.cluster[1]
        with real_etcd(host) as etcd:
            for batch in range(110):
                puts = [{"request_put": {"key": text(f"{batch}/{i}")}} for i in range(128)]
                etcd.call("kv/txn", success=puts)
            keys, path = read_keys(etcd), save_snapshot(host)
            assert os.path.getsize(path) < MIB
            etcd.put("large", "v" * (MIB // 2))
            assert_refused(pair, host, "quota_bytes", "import", "--endpoint", ETCD_URL)
        assert not read_keys(Client(host))
        pair.run(host, "import", "--snapshot", path)
        assert read_keys(Client(host)) == keys

        # etcd must be able to rebalance the exported tree, which has several levels.
        pair.run(host, "export", "--snapshot", path, "--force")
        with real_etcd(pair.cluster[2], snapshot=path) as etcd:
            assert read_keys(etcd) == keys
            etcd.call("kv/deleterange", **EVERYTHING)
            etcd.call("kv/compaction", revision=etcd.put("last"), physical=True)
            etcd.call("maintenance/defragment")
            assert len(read_keys(etcd)) == 1


@pytest.mark.time_limit(120)
def test_repeated_import_keeps_a_renewal_and_checks_the_disk_reserve():
    def mount_small_database(host):
        host.run("sh", "-c", "mkdir /var/lib/db && mount -t tmpfs -o size=32m none /var/lib/db")
        return LONG_TIMEOUT

    with Pair(mount_small_database) as pair, real_etcd(host := pair.cluster[1]) as etcd:
        lease = etcd.hold("leased", TTL_S)
        pair.run(host, "import", "--endpoint", ETCD_URL)
        wait_for(lambda: read_remaining_s(Client(host), lease) < TTL_S - 5, 60, "an older lease")
        etcd.renew(lease)
        pair.run(host, "import", "--endpoint", ETCD_URL)
        assert read_remaining_s(Client(host), lease) >= read_remaining_s(etcd, lease) - 1
        for number in range(24):
            etcd.put(f"large/{number}", "v" * MIB)
        assert_refused(pair, host, "make room", "import", "--endpoint", ETCD_URL, "--dry-run")
