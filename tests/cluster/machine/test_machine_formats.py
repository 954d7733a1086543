"""Tests that a state machine refuses the data and the requests of another format."""

import tarfile
from pathlib import Path

import pytest

from assentcluster.build import TEST_DIRECTORY
from assentcluster.tenants import start_tenants

pytestmark = pytest.mark.ci

# A backup of Release1 whose state has format 4.
OLD_BACKUP = Path(TEST_DIRECTORY, "other-formats/machine-format-4.tar")
REFUSAL = "has format 4, which this version of assent cannot read"


def read_old_checkpoint():
    with tarfile.open(OLD_BACKUP) as archive:
        snapshot = archive.extractfile("groups/kv.snapshot").read()
    return snapshot[snapshot.index(b"ASSENTCP") :]


def read_files(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def test_old_backup_and_requests_of_other_formats_are_refused():
    with start_tenants(size=1) as tenants:
        host, client = tenants.cluster[1], tenants.open_client(1)
        client.call("create", {"name": "kept"})
        refused = host.try_restore(OLD_BACKUP, "--force")
        assert refused.rc == 65 and REFUSAL in refused.err, str(refused)
        assert REFUSAL in tenants.run_ctl(1, "machine", "dump", OLD_BACKUP, code=65).err
        # These requests have only the field `format`.
        for request in ("\x08\x02", "\x08\x04", "\x08\x06"):
            for command in ("write", "read"):
                refused = host.ctl(command, input=request, timeout=20)
                assert refused.rc != 0 and "has another format" in str(refused), str(refused)
        assert client.call("list_names") == ["kept"]


def test_old_checkpoint_is_refused_and_left_untouched():
    with start_tenants(size=1) as tenants:
        tenants.replicas.by_node[1].kill()
        directory = Path(tenants.replicas.store[1])
        (directory / "checkpoint.new").unlink(missing_ok=True)
        (directory / "checkpoint").write_bytes(read_old_checkpoint())
        files = read_files(directory)
        tenants.expect_refusal(1, "Release1", REFUSAL)
        assert read_files(directory) == files
