"""Installs assent in a temporary home directory, and runs assent-try from that installation."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile

from . import example
from .build import Build
from .namespace import KILL_WITH_PARENT
from .wait import wait_for

NOBODY = [
    "setpriv",
    "--reuid",
    "65534",
    "--regid",
    "65534",
    "--clear-groups",
    "--pdeathsig",
    "KILL",
]
# These are command prefixes that select who runs a program.
CURRENT_USER = KILL_WITH_PARENT
CAN_CHANGE_USER = subprocess.call([*NOBODY, "true"], stderr=subprocess.DEVNULL) == 0
ORDINARY_USER = NOBODY if CAN_CHANGE_USER else CURRENT_USER


class Installation:
    """assent as "make install" puts it into ~/.local. Only ~/.local/bin is added to PATH."""

    def __init__(self, home):
        self.home = home
        self.prefix = f"{home}/.local"
        self.tmp = f"{home}/tmp"
        self.env = {
            "HOME": home,
            "TMPDIR": self.tmp,
            "PATH": f"{self.prefix}/bin:/usr/local/bin:/usr/bin:/bin",
            "PYTHONDONTWRITEBYTECODE": "1",
        }
        os.umask(0o022)
        os.chmod(home, 0o755)
        os.mkdir(self.tmp)
        os.chmod(self.tmp, 0o1777)
        shutil.copy(example.COUNTER, home)
        make = subprocess.run(
            [
                "make",
                "-s",
                "-C",
                Build().directory,
                "install",
                f"prefix={self.prefix}",
                f"sysconfdir={self.prefix}/etc",
            ],
            capture_output=True,
            text=True,
            check=False,
            env=dict(os.environ, PYTHONUSERBASE=self.prefix),
        )
        assert make.returncode == 0, make.stderr

    def run(self, user, *argv, timeout=40, **options):
        return subprocess.run(
            [*user, *argv],
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
            cwd=self.home,
            env=self.env,
            **options,
        )

    def find_processes(self):
        """Returns the PIDs of all processes that inherited this installation's environment."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/environ", "rb") as file:
                if f"TMPDIR={self.tmp}".encode() in file.read():
                    found.append(int(pid))
        return found

    def wait_until_no_process_is_left(self):
        wait_for(lambda: not self.find_processes(), 20, "all processes of the cluster to exit")


@contextlib.contextmanager
def temporary_installation():
    with tempfile.TemporaryDirectory(dir="/var/tmp") as home:
        installation = Installation(home)
        try:
            yield installation
        finally:
            for pid in installation.find_processes():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


class TrialCluster:
    """A running assent-try. The constructor returns once the cluster is ready."""

    def __init__(self, installation, user, *argv):
        self.installation, self.user = installation, user
        descriptor, self.log = tempfile.mkstemp(dir=installation.home)
        self.process = subprocess.Popen(
            [*user, *argv],
            stdout=descriptor,
            stderr=descriptor,
            cwd=installation.home,
            env=installation.env,
        )
        os.close(descriptor)
        wait_for(
            lambda: "Ctrl-C" in self.read_log() or self.process.poll() is not None,
            70,
            "assent-try to print its instructions",
        )
        assert self.process.poll() is None, self.read_log()
        self.sockets = re.findall(r"^  node \d: (.*)$", self.read_log(), flags=re.M)
        self.isolation = re.search(r"isolation: (.*)\)", self.read_log())[1]

    def read_log(self):
        with open(self.log, encoding="utf-8") as log:
            return log.read()

    def get_path(self, node, name):
        return os.path.join(os.path.dirname(self.sockets[node - 1]), name)

    def get_pid(self, node, program):
        with open(self.get_path(node, f"{program}.pid"), encoding="ascii") as file:
            return int(file.read())

    def ctl(self, node, *arguments, **options):
        return self.installation.run(
            self.user, "assentctl", "-s", self.sockets[node - 1], "-t", "30", *arguments, **options
        )

    def stop(self, number):
        self.process.send_signal(number)
        assert self.process.wait(30) == 0, self.read_log()
        cluster_directory = os.path.dirname(os.path.dirname(self.sockets[0]))
        assert not os.path.exists(cluster_directory), "the cluster's directory remains"


def hang_user_directory(host):
    """Blocks every lookup of a user or group that the host's files lack, including assent's."""
    # glibc's Hesiod backend opens its configuration file first, which blocks if that is a FIFO.
    script = """
        sed -i -E '/^(assent[a-z-]*|postgres):/d' /etc/passwd /etc/group
        # setpriv looks up the numbers in NOBODY as names first.
        echo 65534:x:65534:65534::/: >>/etc/passwd
        echo 65534:x:65534: >>/etc/group
        rm -f /etc/hesiod.conf /etc/nsswitch.conf
        mkfifo /etc/hesiod.conf
        printf '%s\\n' 'passwd: files hesiod' 'group: files hesiod' >/etc/nsswitch.conf
        timeout 1 getent passwd remote || test $? = 124
    """
    host.run("sh", "-ec", script)
