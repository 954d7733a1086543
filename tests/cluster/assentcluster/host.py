"""One host of a test cluster, with its namespaces, directories, corosync and assentd."""

import contextlib
import json
import os
import pathlib
import resource
import signal
import shutil
import subprocess
import tarfile
import time
from dataclasses import dataclass

from .corosync_conf import address
from .namespace import Namespaces
from .process import Process
from .wait import TimedOut, wait_for

ASSENT_CONF = "/etc/assent/assent.conf"
SETUP_SCRIPT = """\
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=1777 tmpfs /dev/shm
mount --bind '{directory}/lib' /var/lib
mount --bind '{directory}/log' /var/log
cp -a /etc /run/etc
rm -rf /run/etc/assent /run/etc/assent-etcd
mkdir /run/assent /run/etc/assent
mount --bind /run/etc /etc
mount --bind '{directory}/etc' /etc/corosync
echo node{node} > /proc/sys/kernel/hostname
ip link set lo up"""

FORCE_RESTORE = (
    "--force=absent-nodes,other-cluster,lasting-leases,unknown-leases,unsaved-data,"
    "load-untested,new-group,quorum-pause"
)


# The watchdog timeout is long because tests pause daemons, and a busy machine extends the pauses.
WATCHDOG_OPTIONS = ["--watchdog", "60"]


@dataclass
class CtlResult:
    """The result of one assentctl command. `rc` is the exit code."""

    command: str
    rc: int
    out: str
    err: str
    seconds: float

    @property
    def json(self):
        """The parsed output. A failed command prints an object with the key "error"."""
        return json.loads(self.out)

    def __str__(self):
        return (
            f"{self.command}: exit {self.rc} after {self.seconds:.2f} s: "
            f"{(self.out + self.err).strip()}"
        )


class Host:
    """A host whose files are in the subdirectories etc, lib and log of `directory`."""

    def __init__(self, node, directory, build, switches):
        self.node = node
        self.directory = directory
        self.build = build
        self.address = address(node)
        for name in ("etc", "lib/corosync", "lib/assent", "log/corosync"):
            os.makedirs(os.path.join(directory, name))
        os.chmod(os.path.join(directory, "lib/assent"), 0o750)
        self.permit_bootstrap()
        self.write_secret("authkey", bytes(range(256)))
        self.namespaces = Namespaces(
            SETUP_SCRIPT.format(directory=directory, node=node), private_mounts=True
        )
        for network, switch in enumerate(switches):
            switch.plug(node, self.namespaces.pid)
            device = f"eth{network}"
            for line in (
                f"addr add {address(node, network)}/24 dev {device}",
                f"link set {device} addrgenmode none",
                f"link set {device} up",
            ):
                self.namespaces.run(["ip"] + line.split())
        self.corosync = Process(
            f"corosync of node {node}",
            self.namespaces,
            ["corosync", "-f"],
            os.path.join(directory, "log/corosync.log"),
        )
        self._daemon = None
        # The process of assent-agent.service, which Operator creates when that unit is enabled.
        self.agent = None
        self._default_group = "kv"

    @property
    def daemon(self):
        """Returns the assentd process. It is created lazily, so that corosync works without a
        build.
        """
        if self._daemon is None:
            self._daemon = Process(
                f"assentd of node {self.node}",
                self.namespaces,
                [self.build.program("assentd"), "-f"] + WATCHDOG_OPTIONS,
                os.path.join(self.directory, "log/assentd.log"),
            )
        return self._daemon

    @property
    def state_directory(self):
        """Returns the path of the host's /var/lib/assent outside its mount namespace."""
        return os.path.join(self.directory, "lib/assent")

    @property
    def unix_socket(self):
        return self.namespaces.path("/run/assent/assentd.sock")

    def start_monitor(self):
        """Starts the agent of a host that was configured by hand, as assentd.service does."""
        argv, log = [self.build.program("assent-agent")], f"{self.directory}/log/agent.log"
        self.agent = Process(f"assent-agent of node {self.node}", self.namespaces, argv, log)
        self.agent.start()

    def permit_bootstrap(self, is_permitted=True):
        """Sets whether the next assentd bootstraps its empty groups without a command."""
        path = pathlib.Path(self.state_directory, "bootstrap.once")
        if is_permitted:
            path.touch()
        else:
            path.unlink(missing_ok=True)

    def erase_watermarks(self):
        """Makes the next start of assentd look like the first one after a boot (rule R25)."""
        for path in pathlib.Path(self.namespaces.path("/run/assent")).glob("*.watermark"):
            path.unlink()
        for name in ("forced-quorum", "quorum-proof"):
            pathlib.Path(self.namespaces.path(f"/run/assent/{name}")).unlink(missing_ok=True)

    def write_conf(self, text):
        with open(os.path.join(self.directory, "etc/corosync.conf"), "w") as conf:
            conf.write(text)

    def write_assent_conf(self, text):
        path = pathlib.Path(self.namespaces.path(ASSENT_CONF + ".new"))
        path.write_text(text, "utf-8")
        path.replace(self.namespaces.path(ASSENT_CONF))

    def read_assent_conf(self):
        return pathlib.Path(self.namespaces.path(ASSENT_CONF)).read_text("utf-8")

    def has_settings(self):
        """Returns whether assentd has saved the cluster's settings, which grant permissions."""
        # Only the host itself sees a disk that a test has mounted there.
        return os.path.exists(self.namespaces.path("/var/lib/assent/settings.copy"))

    def change_settings(self, *arguments):
        """Runs `assentctl config set`, which must succeed."""
        result = self.ctl("config", "set", "--yes", *arguments, timeout=60)
        assert result.rc == 0, str(result)

    @contextlib.contextmanager
    def block_settings(self):
        """Restarts assentd, which accepts its keys but cannot open the group of the settings."""
        path = self.namespaces.path("/var/lib/assent/_settings")
        self.daemon.stop(30)
        os.rename(path, path + ".hidden")
        os.mknod(path)
        self.daemon.start()
        wait_for(lambda: self.status()["can_write"], 60, f"node {self.node} to return")
        assert self.ctl("key", "trust-local", "--yes").rc == 0
        yield
        # assentd must not create an empty directory in between.
        self.daemon.pause()
        os.unlink(path)
        os.rename(path + ".hidden", path)
        self.daemon.resume()

    def write_secret(self, name, content):
        """Atomically creates or replaces /etc/corosync/<name>, readable only by its owner."""
        path = os.path.join(self.directory, "etc", name)
        with open(
            os.open(path + ".new", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o400), "wb"
        ) as file:
            file.write(content)
        os.replace(path + ".new", path)

    def read_conf(self):
        with open(os.path.join(self.directory, "etc/corosync.conf")) as conf:
            return conf.read()

    def run(self, *argv, timeout=30, check=True):
        """Runs a command on the host and returns the completed process."""
        return self.namespaces.run(argv, timeout=timeout, check=check)

    def fill_store(self, keys, value_bytes, outstanding=8):
        """Writes `keys` keys to the group kv, with the preload phase of assent-bench."""
        options = f"--keys {keys} --value-size {value_bytes} -n {outstanding} -w 0 -d 0.1 -o json"
        argv = [self.build.program("assent-bench"), "get", *options.split()]
        # The report proves that all keys were written. The exit code would also require that a read
        # completes within the 0.1 s of the measurement.
        result = self.run(*argv, timeout=120, check=False)
        assert result.stdout and not json.loads(result.stdout)["errors"], result

    def ctl(self, *arguments, timeout=5, as_json=True, group=None, limit=None, **run_options):
        """Runs `assentctl -t <timeout> <arguments>` and returns a CtlResult.

        Raises AssertionError if the command runs for more than `limit` seconds (default: timeout +
        30), because assentctl's timeout must cover the whole command.
        """
        options = (
            ["-t", str(timeout)]
            + (["-o", "json"] if as_json else [])
            + (["-g", group] if group else [])
        )
        argv = (
            [self.build.program("assentctl")] + options + [str(argument) for argument in arguments]
        )
        command_line = f"node{self.node}# " + " ".join(["assentctl"] + argv[1:])
        began = time.monotonic()
        limit = limit or timeout + 30
        try:
            result = self.namespaces.run(argv, timeout=limit, check=False, **run_options)
        except subprocess.TimeoutExpired as error:
            raise AssertionError(f"{command_line}: did not exit within {limit} s") from error
        return CtlResult(
            command_line, result.returncode, result.stdout, result.stderr, time.monotonic() - began
        )

    def back_up(self, *options, **keywords):
        """Runs `assentctl backup`, which must succeed, and returns the path of the new file."""
        result = self.ctl("backup", f"{self.directory}/backups", *options, timeout=60, **keywords)
        assert result.rc == 0, str(result)
        return result.json["file"]

    def save_snapshot(self, file, *options):
        """Backs up the only group, and extracts its snapshot to `file`. Returns a CtlResult."""
        arguments = ("backup", "--no-settings", *options, f"{self.directory}/snapshots")
        result = self.ctl(*arguments, timeout=60)
        if result.rc == 0:
            [group] = result.json["groups"]
            with tarfile.open(result.json["file"]) as archive, open(file, "wb") as snapshot:
                shutil.copyfileobj(archive.extractfile(f"groups/{group}.snapshot"), snapshot)
            os.unlink(result.json["file"])
        return result

    def try_restore(self, file, *options, **keywords):
        """Runs `assentctl restore --yes` and returns a CtlResult. "--force" names all checks."""
        options = [FORCE_RESTORE if option == "--force" else option for option in options]
        if "--save-to" not in options:
            options += ["--save-to", f"{self.directory}/backups"]
        return self.ctl("restore", "--yes", *options, file, **{"timeout": 90, **keywords})

    def restore(self, file, *options, **keywords):
        """Like try_restore(), but all running nodes must be healthy afterwards."""
        result = self.try_restore(file, *options, **keywords)
        assert result.rc == 0 and "warning" not in result.err, str(result)
        return result

    def show_group(self, timeout=5, as_json=True):
        """Runs `assentctl status` for the group kv, or else for the first group."""
        result = self.ctl("status", group=self._default_group, as_json=as_json, timeout=timeout)
        if result.rc not in (65, 75):
            return result
        groups = [
            row["group"] for row in self.ctl("status", timeout=timeout).json["health"]["groups"]
        ]
        if groups:
            self._default_group = "kv" if "kv" in groups else groups[0]
        return self.ctl("status", group=self._default_group, as_json=as_json, timeout=timeout)

    def status(self, timeout=5):
        """Returns the parsed output of show_group(), or None if no status is available."""
        result = self.show_group(timeout)
        return result.json if result.out.startswith("{") and "error" not in result.json else None

    def indexes(self):
        """Returns the indexes from the status. Raises LookupError if no status is available."""
        status = self.status()
        if status is None:
            raise LookupError(f"node {self.node} did not report a status")
        return status["index"]

    def memory(self):
        """Returns the resident memory of assentd in bytes."""
        with open(f"/proc/{self.daemon.pid}/statm", encoding="ascii") as statm:
            return int(statm.read().split()[1]) * resource.getpagesize()

    def request_reload(self):
        """Asks all nodes once to reload corosync.conf. Returns the error, or "" on success."""
        result = self.run("corosync-cfgtool", "-R", check=False, timeout=60)
        output = result.stdout + result.stderr
        # corosync-cfgtool 3.1.10 can exit with 0 although corosync has refused the reload.
        has_failed = result.returncode != 0 or "Could not reload" in output
        return f"exit code {result.returncode}: {output}" if has_failed else ""

    def reload_corosync(self):
        """Makes all nodes reload corosync.conf. Retries while corosync is forming a ring."""

        def try_reload():
            error = self.request_reload()
            assert not error or "CS_ERR_TRY_AGAIN" in error, error
            return not error

        wait_for(try_reload, 20, "corosync to accept the reload", interval=0.2)

    def run_without_waiting(self, *arguments, **options):
        """Like ctl(), but fails if the command waits for its timeout instead of exiting."""
        return self.ctl(*arguments, timeout=3600, limit=60, **options)

    def put(self, key, value, timeout=20):
        return self.ctl("put", key, value, timeout=timeout)

    def get(self, key, level="linearizable", timeout=20):
        """Returns the value of `key`, or None if it does not exist. Fails on any other error."""
        result = self.ctl("get", "--level", level, key, timeout=timeout)
        if result.rc == 105:
            return None
        assert result.rc == 0, str(result)
        return result.json["value"]

    def corosync_view(self):
        """
        Returns (quorate, member IDs) from votequorum, or (False, []) if corosync is unavailable.
        """
        output = self.run("corosync-quorumtool", "-s", "-i", check=False, timeout=10).stdout
        rows = [line.split() for line in output.splitlines() if line.strip()]
        first_words = [row[0] for row in rows]
        quorate = ["Quorate:", "Yes"] in rows
        # Node ID 0 is the quorum device.
        return quorate, sorted(int(word) for word in first_words if word.isdigit() and int(word))

    def accepts_cpg_clients(self):
        """Returns whether CPG accepts clients, which requires that the ring has synchronized."""
        return self.run("timeout", "3", "corosync-cpgtool", check=False).returncode == 0

    def expected_votes(self):
        """Returns votequorum's expected votes, or None if corosync is unavailable."""
        status = self.run("corosync-quorumtool", "-s", check=False).stdout
        votes = [
            int(line.split()[2])
            for line in status.splitlines()
            if line.startswith("Expected votes:")
        ]
        return votes[0] if votes else None

    def processes(self):
        return [
            process for process in (self.agent, self._daemon, self.corosync) if process is not None
        ]

    def watchdogs(self):
        """Returns the PIDs of the assent-watchdog processes, which can outlive assentd briefly."""
        return self.find_processes("assent-watchdog")

    def find_processes(self, name):
        """Returns the PIDs of the processes on this host that have the given name."""
        pids = []
        for pid in self.namespaces.processes():
            try:
                with open(f"/proc/{pid}/comm") as comm:
                    if comm.read().strip() == name:
                        pids.append(pid)
            except OSError:
                continue  # The process has exited.
        return pids

    def log_tails(self, lines):
        """Yields the last log lines of assentd, and of corosync if it failed or ran alone."""
        for process in self.processes():
            has_failed = (process.exit_code or -signal.SIGKILL) != -signal.SIGKILL
            if process is self.corosync and self._daemon and not has_failed:
                continue
            yield f"==== {process.name} (exit code {process.exit_code}), {process.log}\n"
            yield from process.log_tail(lines)

    def close(self):
        """Kills all processes on the host. Returns the PIDs of the unexpected ones."""
        for process in self.processes():
            if process.alive:
                process.signal(signal.SIGKILL)
                process.wait_exit(20)
        try:
            wait_for(lambda: not self.watchdogs(), 15, "the watchdog to exit after assentd")
        except TimedOut:
            pass  # Namespaces.close() reports the watchdog as a leftover process.
        return self.namespaces.close()
