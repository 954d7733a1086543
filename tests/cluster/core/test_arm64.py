"""Moves data between this machine's build and the one in $ASSENT_ARM64_BUILD.

"./check arm64" runs this file, and lets qemu-user execute the programs for arm64.
"""

import contextlib
import json
import os
import pathlib

import pytest

from assentcluster import Build, Cluster, example, wait_for
from assentcluster.process import ProcessGroup

pytestmark = pytest.mark.manual

GROUPS = "groups: kv pool\npool {\napplication: attached\n}\n"


def run_ctl(host, *arguments):
    result = host.ctl(*arguments, as_json=False, timeout=60)
    assert result.rc == 0, str(result)
    return result.out.strip()


@contextlib.contextmanager
def start_node(build):
    """Yields the only host of a new cluster with the built-in store and a state machine."""
    with Cluster(1, assent=GROUPS, build=build) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        processes.start(
            host, build.program("allocator"), "-s", example.SOCKET, "serve", "/run/pool"
        )
        wait_for(lambda: host.ctl("status", group="pool").json["can_write"], 60, "the allocator")
        yield host


def write_data(host, owner):
    run_ctl(host, "put", owner, "green")
    run_ctl(host, "call", "pool", "allocate", json.dumps([owner, 3600]))


def read_data(host):
    keys = {entry["key"]: entry["value"] for entry in host.ctl("scan").json["entries"]}
    return keys, json.loads(run_ctl(host, "call", "pool", "list"))


def restore_backup(host, contents):
    file = pathlib.Path(host.directory, "backup.tar")
    file.write_bytes(contents)
    host.restore(file, "--force")


@pytest.mark.time_limit(900)
def test_backup_moves_from_amd64_to_arm64_and_back():
    amd64, arm64 = Build(), Build(os.environ["ASSENT_ARM64_BUILD"])
    # The names are not ASCII, because "char" is signed on amd64 and unsigned on arm64.
    with start_node(amd64) as host:
        for owner in ("zoe", "éva"):
            write_data(host, owner)
        data, backup = read_data(host), pathlib.Path(host.back_up()).read_bytes()
    assert data == ({"zoe": "green", "éva": "green"}, {"zoe": "192.0.2.1", "éva": "192.0.2.2"})

    with start_node(arm64) as host:
        assert "qemu-aarch64" in os.readlink(f"/proc/{host.daemon.pid}/exe")
        restore_backup(host, backup)
        assert read_data(host) == data
        write_data(host, "øystein")
        data, backup = read_data(host), pathlib.Path(host.back_up()).read_bytes()
    assert data[1]["øystein"] == "192.0.2.3"

    with start_node(amd64) as host:
        restore_backup(host, backup)
        assert read_data(host) == data
