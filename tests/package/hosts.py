"""Boots Debian hosts for the package tests.

Each host runs systemd in a container on an overlay of a Debian root directory, so that the tests
use the real apt, dpkg and units. As in the cluster tests, the network consists of one namespace per
host and one for the switch.
"""

import contextlib
import glob
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.realpath(__file__))
sys.path.insert(0, os.path.join(HERE, "../cluster"))

from assentcluster import TimedOut, wait_for  # noqa: E402 (needs the sys.path entry above)
from assentcluster.namespace import Namespaces  # noqa: E402
from assentcluster.process import Process  # noqa: E402
from assentcluster.runbook import Clipboard  # noqa: E402
from assentcluster.switch import Switch  # noqa: E402

# Each systemd gets its own control group, because the instances would otherwise stop each other's
# services. Debian 13 requires cgroup version 2.
PREPARE = """\
mount -t overlay overlay '{directory}/root' \\
    -o 'lowerdir={root},upperdir={directory}/upper,workdir={directory}/work,redirect_dir=on'
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs tmpfs /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir '{cgroup}'
ip link set lo up"""
# The PID namespace of unshare ensures that the container exits when systemd-nspawn is killed. runc
# needs the additional system calls.
BOOT = """echo $$ >"$0/cgroup.procs" && exec unshare --pid --fork --mount-proc --kill-child \\
    systemd-nspawn --quiet --register=no --keep-unit --boot --capability=all \\
    --system-call-filter='@keyring bpf' \\
    --resolv-conf=off --timezone=off --link-journal=no -M "$1" -D "$2" """
ENVIRONMENT = [
    "env",
    "-i",
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME=/root",
    "DEBIAN_FRONTEND=noninteractive",
]
CLIPBOARD = Clipboard()


def prepare(*arguments):
    """Runs the script `prepare` and returns its output. Exits if the script fails."""
    result = subprocess.run(
        [os.path.join(HERE, "prepare"), *arguments], stdout=subprocess.PIPE, text=True
    )
    if result.returncode != 0:
        sys.exit(f"{result.stdout}prepare {shlex.join(arguments)} exited with {result.returncode}")
    return result.stdout.strip()


def packages(release, source):
    """Returns a directory with packages for the Debian release.

    `source` is either such a directory or a commit from which to build the packages.
    """
    return (
        os.path.realpath(source) if os.path.isdir(source) else prepare("packages", release, source)
    )


def package(directory, name):
    matches = glob.glob(f"{directory}/{name}_*.deb")
    if len(matches) != 1:
        sys.exit(
            f"{directory} has {len(matches)} files that match {name}_*.deb. "
            "Specify a directory with the packages of exactly one build."
        )
    return matches[0]


def version(directory):
    return subprocess.check_output(
        ["dpkg-deb", "--field", package(directory, "assent"), "Version"], text=True
    ).strip()


def offer(root, name, directory, names):
    """Copies the packages in `names` from `directory` to ROOT/packages/NAME."""
    destination = f"{root}/packages/{name}"
    shutil.rmtree(destination, ignore_errors=True)
    os.makedirs(destination)
    for package_name in names:
        shutil.copy(package(directory, package_name), destination)


def prepare_operations_root(name="operations", *more_packages):
    """Returns a root directory with the dependencies of all packages, and an enabled corosync."""
    return prepare(
        "root",
        "bookworm",
        name,
        *"""adduser corosync curl etcd-client man-db nftables openssl
        procps libfmt9 libjemalloc2 libmicrohttpd12 libnghttp2-14 libprotobuf32 libprotobuf-lite32
        libarchive13 libpugixml1v5 librocksdb7.8 libsodium23""".split(),
        *more_packages,
    )


def install_build(host, directory, names):
    """Installs the packages in `names` from `directory`."""
    offer(host.path(""), "new", directory, names)
    host.run("dpkg --force-unsafe-io --install /packages/new/*.deb")


def wait_success(host, command):
    """Repeats a shell command on a host until it succeeds."""

    def succeeds():
        result = host.run(command, check=False)
        if result.returncode != 0:
            raise ValueError(result.stdout + result.stderr)
        return True

    wait_for(succeeds, 120, f"'{command}' to succeed on {host.name}", interval=0.5)


class Host:
    def __init__(self, name, address, root, directory, switch):
        self.name = name
        self.address = address
        self.switch = switch
        for part in ("upper", "work", "root"):
            os.makedirs(f"{directory}/{name}/{part}")
        with open("/proc/self/cgroup") as groups:
            own_cgroup = next(line[3:].strip() for line in groups if line.startswith("0::"))
        self._cgroup = f"/sys/fs/cgroup{own_cgroup}/{os.path.basename(directory)}-{name}"
        self.root = f"{directory}/{name}/root"
        self.init_pid = None
        self.log = f"{directory}/{name}.log"
        self.namespaces = Namespaces(
            PREPARE.format(root=root, directory=f"{directory}/{name}", cgroup=self._cgroup),
            private_mounts=True,
        )
        switch.plug(address.rsplit(".", 1)[1], self.namespaces.pid)
        self.namespaces.run(
            ["sh", "-ec", f"ip addr add {address}/24 dev eth0; ip link set eth0 up"]
        )
        self.write("/etc/hostname", name + "\n")
        self._container = Process(
            name, self.namespaces, ["sh", "-c", BOOT, self._cgroup, name, self.root], self.log
        )

    def path(self, host_path):
        """Converts a path on the host into a path that this process can open."""
        return self.namespaces.path(self.root + host_path)

    def write(self, host_path, text):
        with open(self.path(host_path), "w") as file:
            file.write(text)

    @property
    def is_powered(self):
        return self._container.alive

    def power_on(self):
        """Starts the host, which stays on only as long as the calling thread exists."""
        self._container.start()

    def power_off(self):
        """Kills all processes, and resets the network state that would not survive a power cut."""
        self._container.kill()
        self._remove_cgroup("-mindepth", "1")
        self.namespaces.run(["sh", "-ec", "ip addr flush dev eth0 secondary; nft flush ruleset"])

    def boot(self):
        self.power_on()
        self.wait_booted()

    def wait_booted(self):
        def is_running():
            assert (
                self._container.alive
            ), f"{self.name} failed to boot: {''.join(self._container.log_tail(5))}"
            with open(
                self.namespaces.path(f"{self._cgroup}/payload/init.scope/cgroup.procs")
            ) as procs:
                self.init_pid = procs.read().split()[0]
            return self.run("systemctl is-system-running --wait", check=False).stdout.strip() in (
                "running",
                "degraded",
            )

        wait_for(is_running, 120, f"{self.name} to boot", interval=0.2)

    def reboot(self):
        # The shutdown may kill this command, so its exit code is ignored.
        self.run("systemctl poweroff", check=False)
        self._container.wait_exit(120)
        self._remove_cgroup("-mindepth", "1")
        self.boot()

    def run(self, command, check=True, timeout=600, input=""):
        """Runs a shell command as root, waits for it, and logs the command and its output.

        The word TOKEN stands for the token that any host has printed last.
        """
        command = CLIPBOARD.paste_into(command)
        result = subprocess.run(
            [
                "nsenter",
                "-t",
                self.init_pid,
                "-m",
                "-u",
                "-i",
                "-n",
                "-p",
                *ENVIRONMENT,
                "bash",
                "-eo",
                "pipefail",
                "-c",
                command,
            ],
            input=input,
            capture_output=True,
            text=True,
            timeout=timeout,
        )
        CLIPBOARD.copy_from(result.stdout)
        transcript = f"{self.name}# {command}\n{result.stdout}{result.stderr}"
        with open(self.log, "a") as log:
            log.write(transcript)
        assert not check or result.returncode == 0, f"{transcript[-3000:]}exit {result.returncode}"
        return result

    def ctl(self, arguments):
        """Runs assentctl and returns its parsed JSON output. Raises ValueError if there is none."""
        document = json.loads(self.run(f"assentctl -o json {arguments}", check=False).stdout)
        if list(document) == ["schema", "error"]:
            raise ValueError(document["error"]["message"])
        return document

    def log_journal(self):
        if self.init_pid and self._container.alive:
            self.run("journalctl --no-pager -o short-precise", check=False)

    def _remove_cgroup(self, *find_options):
        remove = ["find", self._cgroup, *find_options, "-depth", "-type", "d", "-delete"]
        wait_for(
            lambda: self.namespaces.run(remove, check=False).returncode == 0,
            30,
            f"the processes of {self.name} to exit",
            interval=0.1,
        )

    def close(self):
        self._container.kill()  # This also kills all processes in the container.
        try:
            self._remove_cgroup()
        finally:
            self.namespaces.close()


@contextlib.contextmanager
def booted(root, addresses):
    """Boots a host for each entry of {name: address}, yields the hosts, and removes them.

    If the test fails, their logs are kept and the program exits with code 1.
    """
    directory = tempfile.mkdtemp(
        prefix="assent-", dir=os.environ.get("ASSENT_TEST_DIR", "/var/tmp")
    )
    hosts = []
    with contextlib.ExitStack() as cleanup:
        switch = Switch()
        cleanup.callback(switch.close)
        try:
            for name, address in addresses.items():
                cleanup.callback(shutil.rmtree, f"{directory}/{name}")
                hosts.append(Host(name, address, root, directory, switch))
                cleanup.callback(hosts[-1].close)
                hosts[-1].boot()
            yield hosts
        except (AssertionError, TimedOut, subprocess.TimeoutExpired) as error:
            for host in hosts:
                host.log_journal()
            sys.exit(f"FAIL  {error}\nThe hosts' commands and journals are in {directory}")
    shutil.rmtree(directory)
