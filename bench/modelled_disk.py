"""Gives each server a disk of its own, with a chosen speed and with counters.

A disk is ext4 with a journal, on a loop device whose backing file modelled_disk.c serves through
FUSE. Both mounts exist only in the host's mount namespace. When the host's last process exits, the
kernel therefore removes the mounts and the loop device, and the FUSE server exits. This also
happens if the benchmark is killed.

The model has these limits:

- A disk handles one request at a time, whereas a real SSD handles many in parallel.
- Every flush takes the same time. A flush without a preceding write is free, and is not counted.
- A loop device lacks forced unit access (FUA), so a commit of the journal costs two flushes.
- Reads have twice the bandwidth of writes, and random access is as fast as sequential access.
- There are no erase blocks and no garbage collection. Real flash memory has longer stalls, and
  wears more than the count of written bytes suggests.
- FUSE and the loop device add latency to each request, and compete with the servers for the cores.
- A disk has 8 GiB, and every block that was ever written stays in memory. Avoid long, heavy loads.
- Unflushed writes are never lost, so the model cannot test durability.
"""

import mmap
import os
import struct
import subprocess
import sys
import tempfile
from typing import NamedTuple

from assentcluster import Build
from systems import SERVERS

# Each half of the control file has this layout: first the speed, and then the counters.
FIELD_PAIR = struct.Struct("2Q")
IMAGE = "/run/disk.image"
MOUNT_POINT = "/var/lib"
# noinit_itable prevents background writes that would be counted.
SETUP_SCRIPT = f"""\
mkfs.ext4 -qF -E nodiscard,lazy_itable_init=1,lazy_journal_init=1 -d {MOUNT_POINT} {IMAGE}
mount -t ext4 -o loop,noatime,noinit_itable {IMAGE} {MOUNT_POINT}
losetup --direct-io=on "$(findmnt -no SOURCE {MOUNT_POINT} | tail -n 1)"
"""


class Model(NamedTuple):
    flush_ms: int
    # Zero means that the bandwidth is unlimited.
    megabytes_per_s: int = 0

    def __str__(self):
        bandwidth = f" at {self.megabytes_per_s} MB/s" if self.megabytes_per_s else ""
        return f"flushes of {self.flush_ms} ms{bandwidth}"


SSD = Model(flush_ms=2)
CARD = Model(flush_ms=5, megabytes_per_s=10)
MODELS = {"host": None, "ssd": SSD, "card": CARD}


def find_program():
    """Returns the path of the FUSE server. Exits with instructions if it is not built."""
    try:
        return Build().program("modelled-disk")
    except FileNotFoundError:
        sys.exit(
            f"bench: modelled-disk is missing in {Build().directory}. Run 'tools/install-deps "
            "bench', and then './config.status --recheck && make bench-programs' there."
        )


class Disk:
    """Replaces a host's /var/lib, and keeps its contents. The disk starts without delays."""

    def __init__(self, host, program):
        self._host = host
        with open("/dev/fuse", "r+b", buffering=0) as fuse, tempfile.TemporaryFile(
            dir="/dev/shm"
        ) as control:
            os.truncate(control.fileno(), 2 * FIELD_PAIR.size)
            self._control = mmap.mmap(control.fileno(), 0)
            descriptors = (fuse.fileno(), control.fileno())
            options = f"fd={fuse.fileno()},rootmode=100000,user_id=0,group_id=0"
            host.run("touch", IMAGE)
            host.namespaces.run(
                ["mount", "-cin", "-t", "fuse", "-o", options, "disk", IMAGE], pass_fds=descriptors
            )
            # The server runs outside the host and is shielded from Ctrl-C, because the kernel
            # still writes to the disk while it destroys the host.
            subprocess.run(
                ["setsid", "--fork", program, *(f"/dev/fd/{fd}" for fd in descriptors)],
                pass_fds=descriptors,
                check=True,
            )
        host.run("sh", "-ec", SETUP_SCRIPT, timeout=60)

    def set_model(self, model):
        FIELD_PAIR.pack_into(self._control, 0, model.flush_ms * 1000, model.megabytes_per_s)

    def read_counters(self):
        """Returns the numbers of flushes and of written bytes, including those of the journal."""
        return FIELD_PAIR.unpack_from(self._control, FIELD_PAIR.size)

    def sync(self):
        self._host.run("sync", "--file-system", MOUNT_POINT, timeout=120)


# The following functions are not methods of System, because they also apply to a baseline's class.


def attach_disks(system, program):
    """Sets system.disks to {node: Disk}. Call it before the system starts."""
    system.disks = {node: Disk(system.cluster[node], program) for node in SERVERS}


def settle_disks(system, model):
    """Writes back all cached data at full speed, and then applies `model`."""
    for disk in system.disks.values():
        disk.set_model(Model(flush_ms=0))
        disk.sync()
        disk.set_model(model)
