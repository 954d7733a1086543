"""Creates a set of Linux namespaces, held open by one process, and runs commands in them."""

import contextlib
import ctypes
import os
import signal
import socket
import subprocess

# With this prefix, a command receives SIGKILL when the thread that started it exits. Start
# long-lived processes only from a thread that lives at least as long.
KILL_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]
CLONE_NEWNET = 0x40000000


class Namespaces:
    """A network namespace, plus mount and UTS namespaces if `private_mounts` is set.

    The shell script `script` runs inside as root to set them up. The process that holds the
    namespaces exits when its standard input is closed.
    """

    def __init__(self, script, private_mounts):
        kinds = ["--net"] + (
            ["--mount", "--uts", "--propagation", "private"] if private_mounts else []
        )
        self._enter = ["--net"] + (["--mount", "--uts"] if private_mounts else [])
        self._holder = subprocess.Popen(
            KILL_WITH_PARENT
            + ["unshare"]
            + kinds
            + ["sh", "-ec", script + "\necho ready\nread -r _ || :"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
            text=True,
        )
        if self._holder.stdout.readline() != "ready\n":
            self._holder.stdin.close()
            error = self._holder.stderr.read().strip()
            self._holder.wait()
            raise RuntimeError(f"cannot create namespaces (root is required): {error}")

    @property
    def pid(self):
        return self._holder.pid

    def command(self, argv):
        """Returns a command line that executes `argv` in these namespaces without forking."""
        return (
            KILL_WITH_PARENT + ["nsenter", "-t", str(self.pid)] + self._enter + ["--"] + list(argv)
        )

    def run(self, argv, timeout=30, check=True, **options):
        """Runs `argv` in these namespaces and returns the completed process.

        With `check`, a nonzero exit code raises RuntimeError with the command's output.
        """
        result = subprocess.run(
            self.command(argv),
            capture_output=True,
            text=True,
            timeout=timeout,
            start_new_session=True,
            **options,
        )
        if check and result.returncode != 0:
            raise RuntimeError(
                f"{' '.join(argv)}: exit {result.returncode}: "
                f"{(result.stderr or result.stdout).strip()}"
            )
        return result

    def path(self, inside):
        """Returns the external path of a file or socket in the mount namespace."""
        return f"/proc/{self.pid}/root{inside}"

    def socket(self, family=socket.AF_INET, kind=socket.SOCK_STREAM):
        """Creates a socket in this network namespace for use by the calling process."""
        libc = ctypes.CDLL(None, use_errno=True)
        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self.pid}/ns/net") as other:
            if libc.setns(other.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")
            try:
                return socket.socket(family, kind)
            finally:
                libc.setns(own.fileno(), CLONE_NEWNET)

    def processes(self):
        """Returns the PIDs of all processes in this network namespace except the holder."""
        own_inode = os.stat(f"/proc/{self.pid}/ns/net").st_ino
        pids = []
        for entry in os.listdir("/proc"):
            try:
                if (
                    entry.isdigit()
                    and int(entry) != self.pid
                    and os.stat(f"/proc/{entry}/ns/net").st_ino == own_inode
                ):
                    pids.append(int(entry))
            except OSError:
                continue  # The process has exited.
        return pids

    def close(self):
        """Kills all processes, which destroys the namespaces. Returns all PIDs but the holder's."""
        if self._holder.poll() is not None:
            return []
        leftover_pids = self.processes()
        for pid in leftover_pids:
            with contextlib.suppress(OSError):
                with open(f"/proc/{pid}/cmdline", errors="replace") as file:
                    print(f"killing leftover process {pid}:", file.read().replace("\0", " "))
                os.kill(pid, signal.SIGKILL)
        self._holder.kill()
        self._holder.wait()
        for stream in (self._holder.stdin, self._holder.stdout, self._holder.stderr):
            stream.close()
        return leftover_pids
