"""Sets up clusters on fresh hosts with assentctl, as doc/how-to/install.md describes."""

import itertools
import os
import pathlib
import pty
import select
import shutil
import signal
from contextlib import contextmanager, suppress

from . import jobs
from .arbiters import Arbiters
from .cluster import Cluster, wait_stable
from .runbook import Operator
from .wait import wait_for

KILLED = 128 + signal.SIGKILL


class Installer(Operator):
    """An operator who can interrupt assentctl between its steps."""

    def ctl(self, host, arguments, code=0):
        """Runs assentctl, checks its exit code, and returns its output."""
        return self.run(host, f'assentctl {arguments} && :\n[ "$?" = {code} ]\n', deadline=120)

    def join(self, host, options="", code=0):
        self.ctl(self.cluster[1], "cluster token")
        return self.ctl(host, f"cluster join {options} - <<<TOKEN", code)

    def interrupt(self, host, arguments, steps):
        """Runs assentctl, which kills itself after `steps` steps. Returns whether it did that."""
        command = f"ASSENT_STOP_AFTER_STEP={steps} assentctl {arguments}\necho code $?\n"
        return f"code {KILLED}" in self.run(host, command, allowed=[KILLED], deadline=120)

    def interrupt_everywhere(self, host, arguments, check=lambda: None):
        """Repeats a command until it finishes, and lets each attempt perform one more step.

        Calls `check` after each interruption, and returns the number of interruptions.
        """
        for steps in itertools.count(1):
            if not self.interrupt(host, arguments, steps):
                return steps - 1
            check()


def confirm_after(host, arguments, action, answer="yes"):
    """Runs assentctl on a terminal, and calls `action` before it answers the command's question.

    Returns the exit code and the output that follows the answer.
    """
    argv = host.namespaces.command([host.build.program("assentctl"), *arguments.split()])
    pid, terminal = pty.fork()
    if not pid:
        os.execvp(argv[0], argv)

    def read_output(end=None):
        output = b""
        with suppress(OSError):  # The command has exited.
            while not (end and end in output):
                assert select.select([terminal], [], [], 60)[0], output
                output += os.read(terminal, 4096)
        return output.decode()

    assert "'yes'" in (question := read_output(b"'yes'")), question
    action()
    os.write(terminal, f"{answer}\n".encode())
    output = read_output()
    os.close(terminal)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), output


@contextmanager
def fresh_hosts(count):
    """Yields an Installer, a running arbiter, and the hosts, which have no configuration."""
    with Cluster(count) as cluster, Arbiters(cluster, 1) as arbiters:
        operator = Installer(cluster)
        for host in cluster:
            jobs.reinstall_host(operator, host)
        operator.systemctl(arbiters[0], "start", "assent-arbiterd")
        yield operator, arbiters[0], *cluster


@contextmanager
def replace_program(host, name, script):
    """Makes a program of `host` run a shell script first, which can exit in its place."""
    path = shutil.which(name, path=host.build.search_path())
    wrapper = pathlib.Path(host.directory, name)
    original = shutil.copy(path, f"{wrapper}.original")
    wrapper.write_text(f'#!/bin/sh\n{script}\nexec {original} "$@"\n', "utf-8")
    wrapper.chmod(0o755)
    host.run("mount", "--bind", str(wrapper), path)
    yield
    host.run("umount", "--lazy", path)


def set_up_nodes(operator, *hosts):
    operator.ctl(hosts[0], "cluster create")
    assert hosts[0].put("color", "green").rc == 0
    for host in hosts[1:]:
        operator.join(host)


def set_up_pair(operator, arbiter):
    operator.ctl(operator.cluster[1], "cluster create")
    assert operator.cluster[1].put("color", "green").rc == 0
    operator.join(operator.cluster[2])
    jobs.add_arbiter(operator, arbiter)


def power_off(*hosts):
    for host in hosts:
        for process in host.processes():
            process.kill()


def boot(operator, *hosts):
    """Starts the services like systemd, which first waits until the agent is ready."""
    for host in hosts:
        host.erase_watermarks()
        inspection = pathlib.Path(host.namespaces.path("/run/assent-agent/inspection"))
        inspection.unlink(missing_ok=True)
        operator.systemctl(host, "start", "assent-agent")
        wait_for(inspection.exists, 60, f"the agent of node {host.node} to be ready")
        operator.systemctl(host, "start", "assentd")


def lose_host(host, survivor):
    power_off(host)
    wait_stable(survivor)


def wait_no_findings(*hosts):
    def passes(host):
        if (result := host.ctl("check", as_json=False, timeout=20)).rc != 0:
            raise ValueError(result.out)
        return True

    for host in hosts:
        wait_for(lambda host=host: passes(host), 60, "check to pass", interval=0.3)
