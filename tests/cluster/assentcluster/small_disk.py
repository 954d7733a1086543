"""Mounts a small file system as a host's state directory, and fills it on request."""

import contextlib
import os

from .shim import STATE

FILLER = STATE + "/filler"


def mount(host, megabytes=64, root_percent=0):
    """Mounts ext4 on a loop device, or tmpfs as a fallback, and returns the file system type.

    Call it before the host's assentd starts. ext4 reserves `root_percent` of its blocks for root.
    """
    image = os.path.join(host.directory, "disk")
    with open(image, "wb") as file:
        file.truncate(megabytes << 20)
    try:
        host.run("mkfs.ext4", "-q", "-m", str(root_percent), image, timeout=30)
        host.run("mount", "-o", "loop", image, STATE, timeout=30)
        kind = "ext4"
    except (RuntimeError, OSError):
        host.run("mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", STATE)
        kind = "tmpfs"
    host.run("chmod", "750", STATE)
    # The mount hides the file that Host.permit_bootstrap() has created.
    host.run("touch", f"{STATE}/bootstrap.once")
    return kind


def fill(host, leave=0):
    """Creates or extends a file that uses all free space except `leave` bytes."""
    path = host.namespaces.path(FILLER)
    with open(path, "ab", buffering=0) as file:
        disk = os.statvfs(path)
        size = disk.f_bavail * disk.f_frsize - leave
        with contextlib.suppress(OSError):
            os.posix_fallocate(file.fileno(), file.tell(), size)
        with contextlib.suppress(OSError):
            while not leave and file.write(b"x" * 4096):
                pass


def empty(host):
    with contextlib.suppress(FileNotFoundError):
        os.unlink(host.namespaces.path(FILLER))
