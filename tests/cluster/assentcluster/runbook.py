"""Runs the commands in doc/how-to/runbook.md on a test cluster, to keep the document correct.

Code blocks marked `sh` are passed to bash unchanged. The hosts have neither systemd nor sshd, so
`systemctl` is a script that forwards its arguments to this module, and `ssh` enters the other
host's namespaces. The word TOKEN stands for the token that was printed last.
"""

import os
import re
import select
import shlex
import signal
import subprocess
import tempfile
import time

from .build import TOP
from .process import Process
from .wait import wait_for

PATH = os.path.join(TOP, "doc/how-to/runbook.md")
NODES = ("alpha", "beta", "gamma")

PRELUDE = """\
trap 'code=$?; [[ " {allowed} " == *" $code "* ]] || \
{{ echo "exit $code: $BASH_COMMAND"; exit $code; }}' ERR
trap 'echo >&{ask}' EXIT  # Signal the exit, because a daemon may keep the pipe open.
declare -A hosts=({hosts})
ssh() {{ local pid=${{hosts[${{1#root@}}]}}; shift; \
nsenter -t "$pid" --net --mount --uts sh -c "$*"; }}
export SYSTEMCTL_REQUESTS=/proc/$$/fd/{ask} SYSTEMCTL_REPLIES=/proc/$$/fd/{answer}
sleep() {{ command sleep 0.1; }}
cd /run
"""

SYSTEMCTL = """#!/bin/bash
if [ "$1" = cat ]; then [ "$2" != assent-etcd ] || [ -d /etc/assent-etcd ]; exit; fi
echo "$*" >"$SYSTEMCTL_REQUESTS" && read -r _ <"$SYSTEMCTL_REPLIES"
"""

# Makes a host's /etc look as if the packages were installed.
PACKAGE_FILES_SCRIPT = f"""\
cp {shlex.quote(TOP)}/init/assentd.default /etc/default/assentd
sed -i '/^assent:/d; $a assent:x:0:0::/:/usr/sbin/nologin' /etc/passwd"""


def sections(path=PATH):
    """Returns a dictionary that maps each section title to its `sh` code blocks."""
    with open(path, encoding="utf-8") as file:
        parts = re.split(r"^## (.*)\n", file.read(), flags=re.M)
    return {
        title: re.findall(r"^```sh\n(.*?)^```$", text, flags=re.M | re.S)
        for title, text in zip(parts[1::2], parts[2::2])
    }


class Clipboard:
    """Carries a token from the output of one command to the word TOKEN in a later one."""

    def __init__(self):
        self.token = "TOKEN"

    def copy_from(self, output):
        if match := re.search(r"\b(join|arbiter)-[0-9a-f]{8}:\S+$", output, flags=re.M):
            self.token = match[0]
        return output

    def paste_into(self, commands):
        return re.sub(r"\bTOKEN\b", self.token, commands)


class Operator:
    """An operator with a root shell on each host. `names` maps the runbook's names to hosts."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.names = dict(zip(NODES, cluster))
        # (node, unit name) → Process, for other programs that `systemctl` may stop.
        self.other_units = {}
        self._has_backup_directory = False
        self.clipboard = Clipboard()
        self._programs = tempfile.mkdtemp(prefix="bin-", dir=cluster.directory)
        with open(f"{self._programs}/systemctl", "w", encoding="ascii") as file:
            file.write(SYSTEMCTL)
            os.fchmod(file.fileno(), 0o755)
        for host in cluster:
            host.run("sh", "-ec", PACKAGE_FILES_SCRIPT)

    def steps(self, title, count):
        """Returns one function per code block of a section. Each function takes the host to run on.

        The section must have exactly `count` blocks, so that no block goes untested.
        """
        blocks = sections()[title]
        assert (
            len(blocks) == count
        ), f'runbook section "{title}" has {len(blocks)} command blocks, expected {count}'
        return [
            lambda host, block=block, **options: self.run(host, block, **options)
            for block in blocks
        ]

    def backups(self):
        """Returns the directory that is mounted at /var/backups on all hosts."""
        directory = os.path.join(self.cluster.directory, "backups")
        if not self._has_backup_directory:
            os.mkdir(directory)
            for host in self.cluster:
                host.run("mount", "--bind", directory, "/var/backups")
        self._has_backup_directory = True
        return directory

    def run(self, host, commands, allowed=(), deadline=60, words=None):
        """Runs shell commands on a host and returns their output.

        Each command must exit with 0 or with a code in `allowed`. `words` maps placeholders in the
        commands to their replacements.
        """
        for word, replacement in (words or {}).items():
            commands = commands.replace(word, replacement)
        commands = self.clipboard.paste_into(commands)
        # Protect the real /var/backups of the test machine.
        if "/var/backups" in commands:
            self.backups()
        request_read_fd, ask = os.pipe()
        answer, reply_write_fd = os.pipe()
        hosts = " ".join(f"[{name}]={other.namespaces.pid}" for name, other in self.names.items())
        script = (
            PRELUDE.format(allowed=" ".join(map(str, allowed)), hosts=hosts, ask=ask, answer=answer)
            + commands
            + "exit 0\n"
        )
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            shell = subprocess.Popen(
                host.namespaces.command(["bash", "-c", script]),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=(ask, answer),
                start_new_session=True,
                env=dict(os.environ, PATH=f"{self._programs}:{host.build.search_path()}"),
            )
            os.close(ask)
            os.close(answer)
            try:
                succeeded = (
                    self._serve(host, request_read_fd, reply_write_fd, time.monotonic() + deadline)
                    and shell.wait(10) == 0
                )
            finally:
                if shell.poll() is None:
                    os.killpg(shell.pid, signal.SIGKILL)
                    shell.wait()
                os.close(request_read_fd)
                os.close(reply_write_fd)
            output.seek(0)
            printed = output.read()
        assert succeeded, (
            f"on host {host.node}, exit {shell.returncode} (-9: timeout after {deadline} s):\n"
            f"{commands}--\n{printed[-3000:]}"
        )
        return self.clipboard.copy_from(printed)

    def _serve(self, host, request_read_fd, reply_write_fd, end):
        """Handles the shell's `systemctl` calls until it exits. Returns False on a timeout."""
        while select.select([request_read_fd], [], [], max(end - time.monotonic(), 0))[0]:
            arguments = os.read(request_read_fd, 4096).decode().split()
            if not arguments:
                return True
            self.systemctl(host, *arguments)
            os.write(reply_write_fd, b"\n")
        return False

    def systemctl(self, host, verb, *units):
        if verb in ("reload", "reload-or-restart"):
            assert units == ("assentd",), units
            if verb == "reload" or host.daemon.alive:
                host.run(host.build.program("assentd"), "-t")
                host.daemon.signal(signal.SIGHUP)
                return
            verb = "start"
        if "assent-agent" in units:
            self._control_agent(host, verb)
            units = tuple(unit for unit in units if unit != "assent-agent")
            if not set(units) - {"--now"}:
                return
        if verb in ("enable", "disable"):
            assert units[0] == "--now", units
            verb, units = "start" if verb == "enable" else "stop", units[1:]
        assert verb in ("start", "stop", "restart") and units, (verb, units)
        if verb == "stop" and len(units) == 1 and (host.node, units[0]) in self.other_units:
            assert (
                self.other_units[host.node, units[0]].stop(30) == 0
            ), f"{units[0]} did not exit cleanly"
            return
        assert set(units) <= (
            {"corosync", "assentd"} if hasattr(host, "corosync") else {"assent-arbiterd"}
        ), units
        in_order = sorted(units, key=lambda unit: unit != "corosync")  # After=corosync.service
        for unit in reversed(in_order) if verb != "start" else ():
            self._stop(host, unit)
        for unit in in_order if verb != "stop" else ():
            self._start(host, unit)

    def _control_agent(self, host, verb):
        if host.agent and verb in ("stop", "disable", "restart"):
            host.agent.kill()
        if verb == "disable":
            host.agent = None
        if verb == "enable" and not host.agent:
            host.agent = Process(
                f"assent-agent of node {host.node}",
                host.namespaces,
                [host.build.program("assent-agent")],
                os.path.join(host.directory, "log/agent.log"),
                env={"PATH": host.build.search_path()},
            )
        if host.agent and verb in ("start", "enable", "restart") and not host.agent.alive:
            host.agent.start()
            wait_for(
                lambda: host.run("ss", "-Hltn", "sport = 5406").stdout,
                30,
                f"{host.agent.name} to listen",
            )

    @staticmethod
    def _stop(host, unit):
        if unit != "corosync":
            assert (
                not host.daemon.alive or host.daemon.stop(30) == 0
            ), f"{host.daemon.name}: exit {host.daemon.exit_code}"
        elif host.corosync.alive:
            # This is the ExecStop command of corosync.service. If it fails or times out, systemd
            # sends SIGTERM and SIGCONT.
            command = "timeout 20 corosync-cfgtool -H --force".split()
            if host.run(*command, check=False, timeout=30).returncode != 0 and host.corosync.alive:
                host.corosync.resume()
                host.corosync.stop(30)
            host.corosync.wait_exit(30)

    def _start(self, host, unit):
        """Starts a unit. Like systemd, waits for corosync and the arbiter but not for assentd."""
        if unit == "assent-arbiterd":
            if not host.daemon.alive:
                host.daemon.start()
            wait_for(
                lambda: host.ctl("status", check=False).returncode == 0,
                20,
                f"{host.daemon.name} to be ready",
            )
            return
        # assentd.service has Wants=corosync.service.
        if not host.corosync.alive:
            host.corosync.start()
            wait_for(
                lambda: host.run("corosync-cmapctl", "-g", "totem.version", check=False).returncode
                == 0,
                30,
                f"{host.corosync.name} to be ready",
                interval=0.05,
            )
        if unit == "assentd" and not host.daemon.alive:
            base_argv = host.daemon.argv
            options = host.run("sh", "-c", '. /etc/default/assentd; echo "$ASSENTD_OPTIONS"')
            host.daemon.argv = base_argv + options.stdout.split()
            host.daemon.start()
            host.daemon.argv = base_argv
