"""Hosts with a power switch, whose services are restarted in the way that systemd does."""

import os
import pathlib
import signal
import threading
import time
from contextlib import suppress

from ..example import COUNTER, SOCKET
from ..matrix.disks import APPLICATION_DISK, ARBITER_DISK, NODE_DISKS, Disks
from ..process import Process
from ..wait import wait_for

RESTART_DELAY_S = 1
APPLICATIONS = ("assent-etcd", "machine", "cpg")
# At its default priority, corosync would starve the other hosts during each membership change.
NORMAL_PRIORITY = "system {\n    sched_rr: no\n    move_to_root_cgroup: no\n}\n"


class Server:
    """A node or an arbiter. Any thread may call the methods, but it must outlive the services."""

    def __init__(self, host, switch, units, disks, log):
        self.host, self.units, self.log = host, units, log
        self.name = f"node{host.node}" if "assentd" in units else "the arbiter"
        self.disks = Disks(host.namespaces, disks)
        self.disk_paths = disks
        self.is_on = True
        self._switch = switch
        self._enabled = set()
        # Maps each unit that should be running to the time of its next start, or to None.
        self._active = {}
        self._lock = threading.RLock()

    def __repr__(self):
        return self.name

    def path(self, inside):
        return pathlib.Path(self.host.namespaces.path(inside))

    def shell(self, script):
        return self.host.namespaces.run(["sh", "-ec", script], timeout=60).stdout

    def systemctl(self, verb, *arguments):
        names = [name for name in self.units if name in arguments]
        with self._lock:
            if not self.is_on:
                return
            if verb == "enable":
                self._enabled.update(names)
                if "--now" not in arguments:
                    return
            if verb == "disable":
                self._enabled.difference_update(names)
            for name in reversed(names) if verb in ("stop", "disable", "restart") else ():
                self._stop(name)
            for name in names if verb not in ("stop", "disable") else ():
                if verb.startswith("reload") and self.units[name].has_handler(signal.SIGHUP):
                    self.units[name].signal(signal.SIGHUP)
                self._start(name)

    def _stop(self, name):
        self._active.pop(name, None)
        process = self.units[name]
        if not process.alive:
            return
        process.resume()
        if name == "corosync":
            self.host.run("timeout", "5", "corosync-cfgtool", "-H", "--force", check=False)
            process.kill()
        else:
            process.stop(30)
            self._check_exit(name)

    def _start(self, name):
        self._active[name] = None
        if self.units[name].alive:
            return
        if name == "corosync":
            with suppress(FileNotFoundError):
                if "sched_rr" not in (text := self.host.read_conf()):
                    self.host.write_conf(text + NORMAL_PRIORITY)
        self.units[name].start()

    def _check_exit(self, name):
        process = self.units[name]
        if process.exit_code in (0, -signal.SIGKILL, -signal.SIGTERM):
            return
        text = f"{name} on {self} exited with {process.exit_code}: {''.join(process.log_tail(1))}"
        assert process.exit_code > 0 or name == "corosync", text
        if name != "cpg":
            self.log(f"    {text.strip()}")

    def restart_exited_units(self):
        """Raises AssertionError if one of assent's programs has crashed."""
        with self._lock:
            for name, start_time in list(self._active.items()):
                if self.units[name].alive:
                    continue
                if start_time is None:
                    self._check_exit(name)
                    self._active[name] = time.monotonic() + RESTART_DELAY_S
                    # These units have RestartPreventExitStatus.
                    if name in ("assentd", "assent-agent") and self.units[name].exit_code == 78:
                        del self._active[name]
                elif start_time <= time.monotonic():
                    self._start(name)

    def signal_all(self, number):
        for pid in self.host.namespaces.processes():
            # This process enters the namespace for a moment whenever it creates a socket.
            if pid != os.getpid():
                with suppress(ProcessLookupError):
                    os.kill(pid, number)

    def power_off(self):
        """Discards all unsynced data. The disks can be edited until power_on() is called."""
        with self._lock:
            self.is_on = False
            self._active.clear()
            self._set_port("nomaster")
            self.signal_all(signal.SIGSTOP)
            self.disks.cut_power()
            self.kill_all()
            self.disks.restore_power()
            if "assentd" in self.units:
                self.shell("rm -rf /run/assent/* /dev/shm/*")

    def power_on(self):
        with self._lock:
            self.disks.sync()
            self._set_port("master", "br0")
            self.is_on = True
            self.systemctl("start", *self._enabled)

    def wait_on(self):
        wait_for(lambda: self.is_on, 120, f"{self} to be switched on")

    def kill_all(self):
        self.signal_all(signal.SIGKILL)
        for process in self.units.values():
            process.kill()

    def erase_disks(self):
        self.shell(f"find {' '.join(self.disk_paths)} -mindepth 1 -delete")

    def reinstall(self):
        """Replaces a node that is switched off by one without configuration and data."""
        self._enabled.clear()
        self.erase_disks()
        self.shell("rm -rf /etc/corosync/* /etc/assent/* /var/lib/corosync/*")
        self.power_on()

    def _set_port(self, *words):
        self._switch.namespaces.run(["ip", "link", "set", f"p{self.host.node}", *words], timeout=60)


def create_node(host, switch, log, planted_bug):
    program = host.build.program
    environment = host.build.python_environment() | {
        "PATH": host.build.search_path(),
        "PLANTED_BUG": planted_bug,
        "VERSION": "1",
    }
    if planted_bug != "lost-message":
        environment["ASSENT_CPG_REDELIVERY"] = "soak"
    machine = os.path.join(os.path.dirname(__file__), "machine.py")
    commands = {
        "assent-agent": [program("assent-agent")],
        "assent-etcd": [program("assent-etcd")],
        "machine": ["/usr/bin/python3", machine, f"{APPLICATION_DISK}/machine"],
        "cpg": [program("assent-test-libassent-cpg"), "cpg"],
        "imported": [
            "/usr/bin/python3",
            COUNTER,
            f"{APPLICATION_DISK}/imported",
            SOCKET,
            "imported",
        ],
    }
    units = {"corosync": host.corosync, "assentd": host.daemon}
    for name, argv in commands.items():
        file = f"{host.directory}/log/{name}.log"
        units[name] = Process(
            f"{name} of node {host.node}", host.namespaces, argv, file, environment, pipe_stdin=True
        )
    server = Server(host, switch, units, NODE_DISKS, log)
    server.shell(
        "mkdir /etc/assent-etcd; sed -i '/^assent-etcd:/d' /etc/passwd /etc/group\n"
        "echo assent-etcd:x:0:0::/:/usr/sbin/nologin >>/etc/passwd\n"
        "echo assent-etcd:x:0: >>/etc/group"
    )
    server.reinstall()
    return server


def create_arbiter(host, switch, log):
    server = Server(host, switch, {"assent-arbiterd": host.daemon}, [ARBITER_DISK], log)
    server.systemctl("enable", "--now", "assent-arbiterd")
    return server
