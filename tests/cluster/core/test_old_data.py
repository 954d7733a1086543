"""Tests this build with the files of release 0.12.0, which old-data/README describes."""

import io
import json
import pathlib
import tarfile

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.build import TEST_DIRECTORY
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
REFUSAL = "was written by an older version"
# The runbook's section "Data from older versions" prescribes these options.
LEAVE = "cluster leave --yes --force=still-member,last-node,quorum-device"
RESTORE = "restore --yes --force=other-cluster,unknown-leases,unsaved-data"


def read_backup():
    """Returns the contents of the backup's members by their names."""
    with tarfile.open(BACKUP) as tar:
        return {member.name: tar.extractfile(member).read() for member in tar}


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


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


def list_files(directory):
    paths = pathlib.Path(directory).rglob("*")
    return {path: path.is_file() and hash(path.read_bytes()) for path in paths}


def check_start_is_refused(process, directory, file, exit_code):
    before = list_files(directory)
    process.start()
    assert process.wait_exit(30) == exit_code
    assert f"{file} {REFUSAL}" in "".join(process.log_tail(2))
    assert list_files(directory) == before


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

        sqlite = [host.build.program("sqlite"), "-s", example.SOCKET, "-g", "orders"]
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


def test_backup_of_an_earlier_version_is_refused():
    members = read_backup()
    manifest = json.loads(members["manifest.json"])
    del manifest["backlogs"]
    members["manifest.json"] = json.dumps(manifest)
    with fresh_hosts(1) as (operator, _, host):
        backup = write_backup(f"{host.directory}/backup.tar", members)
        for command in ("cluster create --backup", RESTORE):
            assert "before 0.12.0" in operator.ctl(host, f"{command} {backup}", 65)
        assert not list_files(f"{host.directory}/etc")


def test_old_ledger_is_refused_and_left_untouched():
    with Cluster(1) as cluster:
        host = cluster.start()
        assert host.put("color", "green").rc == 0
        assert host.daemon.stop() == 0
        group = pathlib.Path(host.state_directory, "kv")
        for name in ("state-a", "state-b"):
            (group / name).write_bytes((OLD_DATA / "state-a").read_bytes())
        check_start_is_refused(host.daemon, host.state_directory, "state-a", 78)
        # The older version requested a quarantine, but did not perform it.
        (group / "set-aside").write_text("aside-1\n")
        check_start_is_refused(host.daemon, host.state_directory, "state-a", 78)


def test_old_settings_are_refused_until_the_host_leaves():
    old_copy = read_backup()["files/var/lib/assent/settings.copy"]
    with fresh_hosts(1) as (operator, _, host):
        operator.ctl(host, "cluster create")
        operator.systemctl(host, "stop", "assent-agent", "assentd")
        state = pathlib.Path(host.namespaces.path("/etc/assent/agent/state"))
        old_state = state.read_bytes().replace(b"assent 2 ", b"assent 1 ", 1)
        state.write_bytes(old_state)
        check_start_is_refused(host.agent, state.parent, "agent/state", 78)
        assert f"agent/state {REFUSAL}" in operator.ctl(host, "cluster token", 78)

        copy = pathlib.Path(host.state_directory, "settings.copy")
        copy.write_bytes(old_copy)
        check_start_is_refused(host.daemon, host.state_directory, "settings.copy", 78)
        assert f"settings.copy {REFUSAL}" in operator.ctl(host, "cluster create", 78)

        operator.ctl(host, LEAVE)
        operator.ctl(host, f"cluster create --backup {BACKUP}")
        for file, contents in ((state, old_state), (copy, old_copy)):
            assert contents in [kept.read_bytes() for kept in file.parent.glob(f"{file.name}.*")]


def test_old_records_of_an_arbiter_are_refused_and_left_untouched():
    with Cluster(1) as cluster, Arbiters(cluster, 1) as (arbiter,):
        directory = pathlib.Path(arbiter.state_directory)
        directory.mkdir(mode=0o700)
        half = (OLD_DATA / "arbiter-header").read_bytes().ljust(8192, b"\0")
        (directory / "records").write_bytes(2 * half)
        check_start_is_refused(arbiter.daemon, directory, "records", 78)
