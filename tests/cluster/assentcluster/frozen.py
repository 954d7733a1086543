"""Runs the transcripts of tests/cluster/released/programs, whose README describes their format."""

import contextlib
import pathlib
import re
import shutil

from .build import TEST_DIRECTORY
from .installation import temporary_installation
from .process import ProcessGroup
from .shell import Shell

PROGRAMS = pathlib.Path(TEST_DIRECTORY, "released/programs")
PROMPT = re.compile(r"^(node\d|all|)([$%&]) ((?:.*\\\n)*.*)\n", re.M)


def read_steps(path):
    """Returns the hosts, the prompt, the command and the expected output of each step."""
    text = re.sub(r"^#.*\n", "", path.read_text(), flags=re.M)
    preamble, *parts = PROMPT.split(text)
    assert parts and not preamble.strip(), f"{path} does not begin with a command"
    return [parts[start : start + 4] for start in range(0, len(parts), 4)]


class Terminal(Shell):
    """An ordinary user's shell, in whose directory $COPIES are the files of one release."""

    def __init__(self, installation, release):
        super().__init__(installation)
        self.release = release
        copies = shutil.copytree(release, self.directory / "copies")
        for path in [copies, *copies.rglob("*")]:
            path.chmod(0o777)
        installation.env["COPIES"] = str(copies)
        # These files have the prefix of ./configure, which the installation has overridden.
        for path in pathlib.Path(installation.prefix).glob("lib/pkgconfig/*.pc"):
            path.write_text(
                re.sub(r"(?m)^prefix=.*", f"prefix={installation.prefix}", path.read_text())
            )

    def wrap_command(self, command):
        return super().wrap_command(
            f"set -o pipefail; exec 2>>{self.directory}/stderr.log; {command}"
        )

    def follow(self, name):
        for hosts, prompt, command, expected in read_steps(self.release / f"{name}.console"):
            self.run_step(hosts, prompt, command, expected)

    def run_step(self, hosts, prompt, command, expected):
        assert not hosts and prompt != "&", f"this command needs a test cluster: {command}"
        self.run(command, expected, prompt == "%")


class HostTerminal(Terminal):
    """Root's shell on the hosts of a test cluster, which all see the same directory."""

    def __init__(self, installation, release, cluster, processes):
        super().__init__(installation, release)
        self.hosts, self.processes = cluster.hosts, processes
        self.host, self.services = None, {}
        installation.env["PATH"] += f":{installation.prefix}/sbin:/usr/sbin:/sbin"

    def wrap_command(self, command):
        variables = [f"{name}={value}" for name, value in self.installation.env.items()]
        return "env", "-i", *variables, *super().wrap_command(f"NODE={self.host.node}; {command}")

    def execute(self, argv):
        return self.host.run(*argv, timeout=300, check=False)

    def run_step(self, hosts, prompt, command, expected):
        for node in self.hosts if hosts == "all" else [int(hosts.removeprefix("node"))]:
            self.host = self.hosts[node]
            if prompt == "&":
                self.restart_service(*command.split(": ", 1))
            else:
                self.run(command, expected, prompt == "%")

    def restart_service(self, name, command):
        name += str(self.host.node)
        if name in self.services:
            self.services[name].stop()
        argv = self.wrap_command(f"exec {command} >{name}.log 2>&1")
        self.services[name] = self.processes.start(self.host, *argv)
        (self.directory / f"{name}.pid").write_text(str(self.services[name].pid))


@contextlib.contextmanager
def open_terminal(release, cluster=None):
    """Installs the build, and yields a terminal. A failure prints the programs' logs."""
    with temporary_installation() as installation, ProcessGroup() as processes:
        if cluster:
            terminal = HostTerminal(installation, release, cluster, processes)
        else:
            terminal = Terminal(installation, release)
        try:
            yield terminal
        except Exception:
            for log in sorted(pathlib.Path(installation.home, "work").rglob("*.log")):
                print(f"==== {log.name}\n{log.read_text(errors='replace')[-1000:]}")
            raise
        if terminal.cluster:
            terminal.stop_cluster()
