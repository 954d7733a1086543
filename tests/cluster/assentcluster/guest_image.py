"""Provides the kernel and the initial RAM disk with which a Guest boots."""

import fcntl
import os
import pathlib
import re
import shutil
import tempfile

from .build import CACHE
from .debian_testing import run

MODULES = (
    "virtio_pci virtio_blk virtio_net 9pnet_virtio 9p crc32c_generic ext4 xfs i6300esb".split()
)
# Without the trap, the kernel's panic would bury the error message of a failed command.
INIT_HEADER = """#!/busybox sh
/busybox mkdir /bin
/busybox --install -s /bin
set -e
trap 'poweroff -f' EXIT"""


def locate_modules(root):
    """Returns the directory below `root` that contains lib/modules, and the kernel's version."""
    [modules] = pathlib.Path(root).glob("**/lib/modules/*")
    return modules.parents[2], modules.name


def unpack_packages():
    """Returns the cached directory with the contents of Debian's kernel and static BusyBox.

    The packages are not installed, because that would change how this machine boots.
    """
    kernel = re.search(r"Depends: (\S+)", run("apt-cache", "depends", "linux-image-amd64"))[1]
    root = pathlib.Path(CACHE, kernel)
    os.makedirs(CACHE, exist_ok=True)
    with open(f"{root}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as directory:
                run("apt-get", "download", kernel, "busybox-static", cwd=directory)
                for package in list(pathlib.Path(directory).glob("*.deb")):
                    run("dpkg", "-x", package, f"{directory}/root")
                run("depmod", "--basedir", *locate_modules(f"{directory}/root"))
                os.rename(f"{directory}/root", root)
    return root


def list_module_files(root):
    """Returns the files of MODULES and of their dependencies, in the order in which they load."""
    base, version = locate_modules(root)
    commands = run("modprobe", "-d", base, "-S", version, "--all", "--show-depends", *MODULES)
    return list(dict.fromkeys(re.findall(r"(?m)^insmod (\S+)", commands)))


def write_image(path, script):
    """Writes an initial RAM disk to `path`, and returns the path of the matching kernel.

    Its init process loads MODULES, and then runs the shell script `script` with BusyBox.
    """
    root = unpack_packages()
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(next(root.glob("**/bin/busybox")), directory)
        lines = [INIT_HEADER]
        for file in list_module_files(root):
            shutil.copy(file, directory)
            lines.append(f"insmod /{os.path.basename(file)}")
        init = pathlib.Path(directory, "init")
        init.write_text("\n".join([*lines, script]))
        init.chmod(0o755)
        run("sh", "-c", 'ls | ./busybox cpio -o -H newc >"$0"', path, cwd=directory)
    return next(root.glob("boot/vmlinuz-*"))
