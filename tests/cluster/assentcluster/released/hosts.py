"""The hosts of a fixture, with an application for each kind of group."""

import asyncio
import contextlib
import hashlib
import json
import pathlib
import subprocess

from .. import etcd, example, jobs
from ..arbiters import Arbiters
from ..build import TEST_DIRECTORY
from ..cluster import Cluster, assert_alive
from ..installer import Installer
from ..process import Process
from ..shim import Shim
from ..wait import wait_for

DATA = pathlib.Path(TEST_DIRECTORY, "released/data")
PROGRAMS = pathlib.Path(__file__).parent
# Maps each topology to its numbers of nodes and arbiters.
TOPOLOGIES = {"three-nodes": (3, 0), "pair": (2, 1)}
MACHINES = ("cpp", "python")
ATTACHED_GROUPS = ("logbook", "etcd", *MACHINES)
GROUPS = ("kv", *ATTACHED_GROUPS, "news", "bus")
NODE_DIRECTORIES = ("etc/assent", "etc/corosync", "var/lib")
TIMEOUT_S = 60

# Locks of the kinds "host" and "boot" end when the boot ID changes, and backups name their machine.
# Each host therefore has the same IDs on every machine.
IDENTITY_SCRIPT = """\
echo 0000000{node}-1111-4111-8111-111111111111 >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
rm -f /etc/machine-id
echo 0000000{node}222222222222222222222222 >/etc/machine-id
sed -i '/^assent-etcd:/d; $a assent-etcd:x:0:0::/:/usr/sbin/nologin' /etc/passwd
mkdir /etc/assent-etcd"""


def compute_checksum(directory):
    """Returns a hash of the names and the contents of the files of one release."""
    files = sorted(filter(pathlib.Path.is_file, directory.rglob("*")))
    parts = (bytes(file.relative_to(directory)) + file.read_bytes() for file in files)
    return hashlib.sha256(b"".join(parts)).hexdigest()


class SiteOperator(Installer):
    """An operator whose systemctl leaves assent-etcd to the Site."""

    def systemctl(self, host, verb, *units):
        units = [unit for unit in units if not unit.startswith("assent-etcd")]
        if set(units) - {"--now"}:
            super().systemctl(host, verb, *units)


@contextlib.contextmanager
def create_site(node_count, arbiter_count=0):
    """Yields a Site whose hosts have neither a configuration nor data."""
    with Cluster(node_count) as cluster, Arbiters(cluster, arbiter_count) as arbiters:
        site = Site(cluster, arbiters)
        try:
            yield site
        except Exception:
            for process in site.applications.values():
                print(f"==== {process.name}\n" + "".join(process.log_tail(5)), end="")
            raise
        finally:
            for process in site.applications.values():
                process.kill()


def ctl(host, group, *arguments, code=0, **options):
    """Runs assentctl, checks its exit code, and returns its parsed output."""
    result = host.ctl(*arguments, group=group, timeout=TIMEOUT_S, **options)
    assert result.rc == code, str(result)
    return result.json


def ctl_lines(host, group, *arguments):
    """Like ctl(), but for a command that prints one object on each line."""
    result = host.ctl(*arguments, group=group, timeout=TIMEOUT_S)
    assert result.rc == 0, str(result)
    return [json.loads(line) for line in result.out.splitlines()]


def call(host, group, method, *arguments, key=None, code=0):
    """Calls a state machine, with the idempotency key `key`. Returns the output of assentctl."""
    options = ["--idempotency-key", key] if key else []
    command = ("call", *options, group, method, "-")
    return ctl(host, None, *command, input=json.dumps(arguments), code=code)


def request(host, group, send):
    """Returns the result of the coroutine `send(client)`, where `client` is an assent.Client."""

    async def run():
        async with example.python_binding(host.build).Client(group, host.unix_socket) as client:
            return await send(client)

    return asyncio.run(run())


def write(host, group, data):
    """Sends a write, which must be confirmed, and returns the reply."""
    reply = request(host, group, lambda client: client.write(data, TIMEOUT_S * 1000))
    assert reply.exit_code == 0, reply
    return reply


def read_local(host, group, query=b""):
    """Returns the response of the application on `host` itself."""
    level = example.python_binding(host.build).ReadLevel.LOCAL
    reply = request(host, group, lambda client: client.read(query, level, 0, TIMEOUT_S * 1000))
    assert reply.exit_code == 0, reply
    return reply.data


def read_status(host, group):
    return host.ctl("status", group=group).json


def run_worker(host, count, *messages):
    """Runs worker.c, and returns the messages that it has received."""
    program = host.build.program("assent-test-released-worker")
    return host.run(program, "bus", str(count), *messages, timeout=TIMEOUT_S).stdout.splitlines()


class Site:
    def __init__(self, cluster, arbiters):
        self.cluster, self.hosts, self.arbiters = cluster, list(cluster), arbiters.all
        self.operator = SiteOperator(cluster)
        # Maps each pair of a host and an attached group to the process of the application.
        self.applications = {}
        for host in cluster:
            jobs.reinstall_host(self.operator, host)
            host.run("sh", "-ec", IDENTITY_SCRIPT.format(node=host.node))
            self._create_applications(host)

    def _create_applications(self, host):
        commands = {
            "logbook": ["/usr/bin/python3", f"{PROGRAMS}/logbook.py"],
            "cpp": [host.build.program("assent-test-released-journal")],
            "python": ["/usr/bin/python3", f"{PROGRAMS}/journal.py"],
        }
        for group, command in commands.items():
            self.applications[host, group] = Process(
                f"{group} of node {host.node}",
                host.namespaces,
                [*command, group, f"/var/lib/{group}", *(["2"] if group in MACHINES else [])],
                f"{host.directory}/log/{group}.log",
                host.build.python_environment(),
            )
        host.run("mkdir", "/var/lib/assent-etcd")
        self.applications[host, "etcd"] = etcd.Server(host, options=())

    def _list_directories(self):
        """Yields the name in an archive, the host, and the stored directories of each host."""
        yield from ((f"node{host.node}", host, NODE_DIRECTORIES) for host in self.hosts)
        yield from (("arbiter", host, ("var/lib",)) for host in self.arbiters)

    def copy_directories(self, destination):
        """Copies the directories of all hosts. Their processes must be paused."""
        for name, host, directories in self._list_directories():
            (destination / name).mkdir(parents=True)
            script = 'cd / && cp -a --parents -t "$0" "$@"'
            host.namespaces.run(["sh", "-ec", script, str(destination / name), *directories])

    def unpack_directories(self, archive):
        unpacked = pathlib.Path(self.cluster.directory, "unpacked")
        unpacked.mkdir()
        subprocess.run(["tar", "-xpSf", archive, "-C", unpacked], check=True)
        for name, host, directories in self._list_directories():
            for directory in directories:
                source = f"{unpacked}/{name}/{directory}/."
                host.namespaces.run(["cp", "-a", source, f"/{directory}"])

    def shift_wall_clocks(self, seconds):
        """Shifts the wall clocks of assentd and the applications, before their first start."""
        daemons = {(host, "assentd"): host.daemon for host in self.hosts}
        for (host, name), process in {**daemons, **self.applications}.items():
            Shim(host, process, state="", name=name).wall_clock(seconds)

    def start_applications(self, hosts=None):
        for (host, _), process in self.applications.items():
            if host in (hosts or self.hosts):
                process.start()

    def start(self):
        """Starts the services of hosts that have a configuration, and waits for all groups."""
        for arbiter in self.arbiters:
            self.operator.systemctl(arbiter, "start", "assent-arbiterd")
        for host in self.hosts:
            self.operator.systemctl(host, "enable", "--now", "assent-agent", "corosync")
        for host in self.hosts:
            self.operator.systemctl(host, "start", "assentd")
        self.start_applications()
        self.wait_settled()

    def wait_attached(self):
        for host, group in self.applications:
            wait_for(
                lambda host=host, group=group: read_status(host, group)["application"]["state"]
                != "absent",
                TIMEOUT_S,
                f"the application of {group} to attach",
            )

    def wait_settled(self, groups=("_settings", *GROUPS)):
        """Waits until all nodes can write, and have applied the same entries."""

        def is_settled(group):
            for process in (*(host.daemon for host in self.hosts), *self.applications.values()):
                assert_alive(process)
            indexes = set()
            for host in self.hosts:
                status = read_status(host, group)
                if not status["can_write"] or status["application"]["state"] != "healthy":
                    raise LookupError(host.node, status["reason"], status["application"])
                indexes |= {status["index"][name] for name in ("last", "confirmed", "applied")}
            return len(indexes) == 1

        for group in groups:
            wait_for(lambda group=group: is_settled(group), TIMEOUT_S, f"the group {group}")
        for host in self.hosts if "etcd" in groups else ():
            etcd.Client(host).wait_ready()
