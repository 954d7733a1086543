"""Restores a backup with store format 3, which old-data/README describes."""

import io
import json
import pathlib
import tarfile

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.build import TEST_DIRECTORY
from assentcluster.checksums import crc32c
from assentcluster.installer import fresh_hosts
from assentcluster.process import ProcessGroup

pytestmark = pytest.mark.ci

OLD_DATA = pathlib.Path(TEST_DIRECTORY, "old-data")
BACKUP = OLD_DATA / "backup-0.12.0.tar"
SAVED_SETTINGS = {
    "client_port": "5408",
    "kv.write": "key:web",
    "lease_ms": "200",
    "max_write_bytes": "512k",
    "startup_wait_ms": "forever",
}
SAVED_FENCING_NUMBER = 1799075382177003
RESTORE = "restore --yes --force=other-cluster,unknown-leases,unsaved-data"


def read_backup():
    """Returns the contents of the backup's members by their names."""
    with tarfile.open(BACKUP) as tar:
        return {member.name: tar.extractfile(member).read() for member in tar}


def write_backup(path, members):
    """Writes a backup with these members, and corrects the checksums in its manifest."""
    manifest = json.loads(members["manifest.json"])
    for file in manifest["files"]:
        file["checksum"] = crc32c(members["files" + file["path"]])
    del manifest["checksum"]
    manifest["checksum"] = crc32c(json.dumps(manifest, separators=(",", ":")).encode())
    with tarfile.open(path, "w", format=tarfile.GNU_FORMAT) as tar:
        for name, data in {**members, "manifest.json": json.dumps(manifest).encode()}.items():
            header = tarfile.TarInfo(name)
            header.size = len(data)
            tar.addfile(header, io.BytesIO(data))
    return path


def check_keys(host):
    entries = host.ctl("scan").json["entries"]
    assert {entry["key"]: entry["value"] for entry in entries} == {
        "color": "green",
        "shape": "round",
    }


def test_backup_is_restored_with_its_settings():
    with fresh_hosts(1) as (operator, _, host), ProcessGroup() as processes:
        output = operator.ctl(host, f"cluster create --backup {BACKUP}")
        for key, value in SAVED_SETTINGS.items():
            is_named = any("Ignoring" in line and key in line for line in output.splitlines())
            assert is_named != (value in host.ctl("config", "get", key, as_json=False).out), key
        assert "log_level: info" in host.read_assent_conf()
        assert "web" in operator.ctl(host, "key list")

        sqlite = [host.build.program("assent-test-sqlite"), "-s", example.SOCKET, "-g", "orders"]
        processes.start(host, *sqlite, "serve", "/run/orders.db")
        wait_for(
            lambda: host.ctl("status", group="orders").json["application"]["state"] != "absent",
            30,
            "the application to attach",
        )
        operator.ctl(host, f"{RESTORE} --save-to /run/replaced {BACKUP}")
        check_keys(host)
        rows = host.run(*sqlite, "read", "SELECT item, count FROM orders").stdout
        assert rows.replace("|", " ").split() == ["nails", "40", "screws", "7"]
        assert "hello" in operator.ctl(host, "-t 2 -g news subscribe reader")
        [claim] = host.ctl("lock", "--list").json["locks"]
        assert (claim["name"], claim["fencing_number"]) == ("printer", SAVED_FENCING_NUMBER)
        number = operator.ctl(host, "-t 60 lock printer -- printenv ASSENT_FENCING_NUMBER")
        assert int(number.split()[-1]) > SAVED_FENCING_NUMBER

        operator.systemctl(host, "restart", "assentd")
        operator.ctl(host, "-t 30 wait writable")
        check_keys(host)


def test_snapshot_file_is_restored():
    with Cluster(1) as cluster:
        host = cluster.start()
        file = pathlib.Path(host.directory, "kv.snapshot")
        file.write_bytes(read_backup()["groups/kv.snapshot"])
        host.restore(file, "--force")
        check_keys(host)


def test_unknown_setting_of_a_backup_is_ignored_and_named():
    members = read_backup()
    members["files/etc/assent/assent.conf"] = b"assent {\nretired_key: 1\nlog_level: info\n}\n"
    with fresh_hosts(1) as (operator, _, host):
        backup = write_backup(f"{host.directory}/backup.tar", members)
        assert "retired_key" in operator.ctl(host, f"cluster create --backup {backup}")
        assert "retired_key" not in host.read_assent_conf()
        assert "log_level: info" in host.read_assent_conf()
        # The group "orders" has no application, which must not prevent the restore of another.
        assert "retired_key" in operator.ctl(host, f"-g kv {RESTORE} {backup}")
        check_keys(host)
