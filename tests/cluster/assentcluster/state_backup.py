"""Copies and restores a host's state directory, to simulate a rollback of its disk."""

import os
import shutil
import signal


def back_up_state(host, directory: str) -> None:
    """Copies the state directory while the daemon is paused, like a hypervisor's disk snapshot."""
    host.daemon.signal(signal.SIGSTOP)
    shutil.copytree(host.state_directory, directory, symlinks=True)
    host.daemon.signal(signal.SIGCONT)


def restore_state(host, directory: str) -> None:
    shutil.rmtree(host.state_directory)
    shutil.copytree(directory, host.state_directory, symlinks=True)
    os.chmod(host.state_directory, 0o750)
