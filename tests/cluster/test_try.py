"""assent-try: a cluster on one machine, of the installed programs alone."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

from assentcluster import Build, example, wait_for
from assentcluster.build import TOP
from assentcluster.namespace import DIES_WITH_US
from assentcluster.testing import limit

NOBODY = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "--pdeathsig", "KILL"]


class Trial:
    """It runs from a folder that any user can read, as the packages' programs do."""

    def __init__(self, folder, user):
        self.folder, self.user = folder, user
        self.process, self.sockets = None, []
        build = Build()
        for path in (build.program("assentd"), build.program("assentctl"), example.library(build), f"{TOP}/src/try/assent-try",
                     f"{example.BINDING}/assent.py", f"{example.BINDING}/counter.py"):
            os.chmod(shutil.copy(path, folder), 0o755)
        os.chmod(folder, 0o755)
        os.mkdir(f"{folder}/tmp")
        os.chmod(f"{folder}/tmp", 0o1777)
        self.how = {"cwd": folder, "text": True, "env": {"PATH": f"{folder}:/usr/bin:/bin", "TMPDIR": f"{folder}/tmp",
                                                         "ASSENT_LIBRARY": f"{folder}/libassent.so"}}

    def start(self, *arguments):
        with open(f"{self.folder}/said", "w", encoding="utf-8") as said:
            self.process = subprocess.Popen([*self.user, *arguments], stdout=said, stderr=said, **self.how)
        wait_for(lambda: "Ctrl-C" in self.said() or self.process.poll() is not None, 70, "it to say how it is used")
        assert self.process.poll() is None, self.said()
        self.sockets = re.findall(r"^  node \d: (.*)$", self.said(), flags=re.M)

    def said(self):
        with open(f"{self.folder}/said", encoding="utf-8") as said:
            return said.read()

    def run(self, *argv, **more):
        return subprocess.run([*self.user, *argv], capture_output=True, timeout=40, check=False, **self.how, **more)

    def ctl(self, node, *arguments, **more):
        return self.run("assentctl", "-s", self.sockets[node - 1], "-t", "30", *arguments, **more)

    def pid(self, node, program):
        with open(f"{os.path.dirname(self.sockets[node - 1])}/{program}.pid", encoding="ascii") as file:
            return int(file.read())

    def processes(self):
        """All that it started have its environment."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/environ", "rb") as file:
                if f"TMPDIR={self.folder}/tmp".encode() in file.read():
                    found.append(int(pid))
        return found

    def end(self, number):
        self.process.send_signal(number)
        assert self.process.wait(30) == 0, self.said()
        wait_for(lambda: not self.processes(), 10, "all its processes to be gone")
        assert not os.listdir(f"{self.folder}/tmp")


@contextlib.contextmanager
def trial(user):
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        one = Trial(folder, user)
        try:
            yield one
        finally:
            for pid in one.processes():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def of_the_machine():
    with open("/proc/self/mounts", encoding="utf-8") as mounts, open("/proc/net/dev", encoding="utf-8") as devices:
        return ([line.split()[1] for line in mounts], [line.split(":")[0] for line in devices],
                [sorted(os.listdir(folder)) for folder in ("/etc/corosync", "/var/lib/corosync")], os.path.exists("/run/corosync.pid"))


def anybody():
    if subprocess.run([*NOBODY, "unshare", "--user", "--map-root-user", "--net", "true"], check=False).returncode == 0:
        return NOBODY
    print("# as root: users may make no namespaces here")
    return DIES_WITH_US


@limit(180)
def test_counter_without_root():
    with trial(anybody()) as one:
        one.start("assentctl", "-g", "counter", "try", "--", sys.executable, "counter.py", "{dir}/store{node}", "{socket}")
        for node in (1, 2, 3):
            wait_for(lambda node=node: one.ctl(node, "-g", "counter", "status").returncode == 0, 60, f"node {node} to take writes", 0.2)
        assert [one.ctl(node, "-g", "counter", "write", input="+5").stdout for node in (1, 2, 3)] == ["5", "10", "15"]
        assert os.path.exists(os.path.dirname(one.sockets[1]) + "/application/store2")
        os.kill(one.pid(3, "application"), signal.SIGKILL)
        wait_for(lambda: "the command of node 3 has ended" in one.said(), 20, "it to say that an application has ended")
        assert one.ctl(1, "-g", "counter", "write", input="-1").stdout == "14"
        one.end(signal.SIGINT)


@limit(180)
def test_root_leaves_the_machine_alone():
    before = of_the_machine()
    with trial(DIES_WITH_US) as one:
        for wrong in (["--nodes", "0"], ["--nodes"], ["--group", "a}"], ["true"], ["--", "no-such-program"]):
            assert one.run("assent-try", *wrong).returncode == 64, wrong
        one.start("assent-try", "--nodes", "1", "--", "sh", "-c", "sleep 600 & wait")
        assert of_the_machine() == before
        assert one.ctl(1, "put", "color", "green").returncode == 0
        with subprocess.Popen(["assentctl", "-s", one.sockets[0], "claim", "job", "--ttl", "600"], stdout=subprocess.PIPE,
                              **one.how) as holder:
            assert holder.stdout.readline()
            holder.kill()
        assert one.ctl(1, "lock", "job", "--", "true").returncode == 0, "assentd has not seen the end of a process outside"
        os.kill(one.pid(1, "assentd"), signal.SIGKILL)
        wait_for(lambda: one.ctl(1, "get", "color").stdout == "green\n", 60, "assentd to be started again", interval=0.5)
        one.end(signal.SIGTERM)


@limit(120)
def test_killed():
    with trial(anybody()) as one:
        one.start("assent-try", "--nodes", "1", "--", "sleep", "600")
        one.process.kill()
        wait_for(lambda: not one.processes(), 20, "all its processes to be gone after kill -9")
