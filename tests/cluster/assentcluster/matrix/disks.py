"""Gives a host disks that lose all unsynced data when the power is cut.

Each disk is a file system on a loop device. The images are files on another such file system, whose
page cache acts as the drives' volatile write cache. Without that layer, the ledger's direct writes
would survive even if they were never synced. Everything is kept in the host's /run, and disappears
with its mount namespace.
"""

import fcntl
import os
import struct

from ..shim import STATE as LEDGER_DISK
from ..wait import wait_for

# The application has its own disk, so that the ledger's syncs cannot make up for missing ones.
APPLICATION_DISK = "/var/lib/application"
ARBITER_DISK = "/var/lib"
NODE_DISKS = (LEDGER_DISK, APPLICATION_DISK)
DISK_BYTES = 256 << 20

CACHE = "/run/cache"
# EXT4_IOC_SHUTDOWN and its argument EXT4_GOING_FLAGS_NOLOGFLUSH.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, struct.pack("I", 2)
LOOP_DEVICE_MAJOR = 7


class Disks:
    """The disks of one node or arbiter, which are mounted at `paths`."""

    def __init__(self, namespaces, paths):
        self._namespaces = namespaces
        # Maps each mount point to its image. The cache is first.
        self._images = {CACHE: "/run/cache.image"}
        self._images.update({path: f"{CACHE}/{number}" for number, path in enumerate(paths)})
        for path, image in self._images.items():
            size = DISK_BYTES * (len(self._images) if path == CACHE else 1)
            self._run(f"truncate -s {size} {image}; mkdir -p {path}")
            self._run(f"mkfs.ext4 -q -m 0 -b 4096 -N 2048 -E lazy_journal_init {image}")
            self._mount(path)
            os.chmod(namespaces.path(path), 0o750)
        self.sync()

    def _run(self, script, check=True):
        return self._namespaces.run(["sh", "-ec", script], timeout=60, check=check)

    def _mount(self, path):
        # A periodic commit of the journal would save data that no program has synced.
        self._run(f"mount -t ext4 -o loop,commit=3600 {self._images[path]} {path}")

    def sync(self):
        self._run("sync -f " + " ".join(reversed(self._images)))

    def cut_power(self):
        """Discards all unsynced data. Every access fails until restore_power() is called."""
        for path in self._images:
            fd = os.open(self._namespaces.path(path), os.O_RDONLY)
            try:
                # This check protects the file systems of the machine that runs the test.
                assert os.major(os.fstat(fd).st_dev) == LOOP_DEVICE_MAJOR, f"{path} is not mounted"
                fcntl.ioctl(fd, SHUTDOWN, NO_LOG_FLUSH)
            finally:
                os.close(fd)

    def restore_power(self):
        """Mounts the disks again. The processes that used them must have been killed."""
        for path in reversed(self._images):
            wait_for(
                lambda path=path: self._run(f"umount {path}", check=False).returncode == 0,
                60,
                f"{path} to be unmounted",
            )
        for path in self._images:
            self._mount(path)
