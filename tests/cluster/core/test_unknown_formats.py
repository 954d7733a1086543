"""Tests that the programs refuse files of an unknown format, and leave them untouched."""

import pathlib
import struct

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.checksums import crc32c
from assentcluster.installer import fresh_hosts

pytestmark = pytest.mark.ci

EXIT_CONFIG = 78
# A ledger's files and an arbiter's records begin with a block of this size.
BLOCK_BYTES = 512


def list_files(directory):
    paths = pathlib.Path(directory).rglob("*")
    return {path: path.is_file() and hash(path.read_bytes()) for path in paths}


def set_block_format(path, number):
    with open(path, "r+b") as file:
        block = bytearray(file.read(BLOCK_BYTES))
        struct.pack_into("<I", block, 8, number)
        struct.pack_into("<I", block, BLOCK_BYTES - 4, crc32c(block[:-4]))
        file.seek(0)
        file.write(block)


def set_seal_format(path, number):
    body = path.read_bytes().split(b"\n", 1)[1]
    checksum = crc32c(body) ^ (number if number > 2 else 0)
    path.write_bytes(f"assent {number} {checksum:08x}\n".encode() + body)


def check_start_is_refused(process, directory, refusal):
    before = list_files(directory)
    process.start()
    assert process.wait_exit(30) == EXIT_CONFIG
    assert refusal in "".join(process.log_tail(2))
    assert list_files(directory) == before


def test_ledger():
    with Cluster(1) as cluster:
        host = cluster.start()
        assert host.put("color", "green").rc == 0
        assert host.daemon.stop() == 0
        group = pathlib.Path(host.state_directory, "kv")
        for number in (1, 1000):
            for name in ("state-a", "state-b"):
                set_block_format(group / name, number)
            refusal = f"state-a has format {number},"
            check_start_is_refused(host.daemon, host.state_directory, refusal)
        # The other version requested a quarantine, but did not perform it.
        (group / "set-aside").write_text("aside-1\n")
        check_start_is_refused(host.daemon, host.state_directory, refusal)


def test_settings():
    with fresh_hosts(1) as (operator, _, host):
        operator.ctl(host, "cluster create")
        operator.systemctl(host, "stop", "assent-agent", "assentd")
        state = pathlib.Path(host.namespaces.path("/etc/assent/agent/state"))
        copy = pathlib.Path(host.state_directory, "settings.copy")
        for file, process, command in (
            (state, host.agent, "cluster token"),
            (copy, host.daemon, "cluster create"),
        ):
            for number in (1, 1000):
                set_seal_format(file, number)
                refusal = f"{file.name} has format {number},"
                check_start_is_refused(process, file.parent, refusal)
                assert refusal in operator.ctl(host, command, EXIT_CONFIG)

        contents = {file: file.read_bytes() for file in (state, copy)}
        operator.ctl(host, "cluster leave --yes --force=still-member,last-node,quorum-device")
        operator.ctl(host, "cluster create")
        for file, old in contents.items():
            assert old in [kept.read_bytes() for kept in file.parent.glob(f"{file.name}.*")]


def test_records_of_an_arbiter():
    with Cluster(1) as cluster, Arbiters(cluster, 1) as (arbiter,):
        records = pathlib.Path(arbiter.state_directory, "records")
        arbiter.daemon.start()
        wait_for(records.exists, 30, "the arbiter to create its records")
        arbiter.daemon.stop()
        for number in (1, 1000):
            set_block_format(records, number)
            check_start_is_refused(arbiter.daemon, records.parent, f"records has format {number},")
