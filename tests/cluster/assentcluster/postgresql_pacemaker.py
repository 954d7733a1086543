"""Runs Pacemaker and PostgreSQL on two hosts, set up as in doc/how-to/postgresql-pacemaker.md."""

import os
import shlex
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from .build import TOP
from .databases import AS_POSTGRES, NAMES, Databases
from .pacemaker import ADDRESS, AGENTS, DIRECTORIES, GROUP, USER, pacemakerd
from .runbook import Operator, sections
from .wait import wait_for

DOCUMENT = os.path.join(TOP, "doc/how-to/postgresql-pacemaker.md")
BLOCKS = {"Install": 11, "Every day": 2, "Bring a machine back": 2, "Force a promotion": 1}
RECORD_KEY = "postgresql/postgres"
# A fake fence agent. It delegates the metadata action to the real agent. Instead of using IPMI, it
# creates a file that tells the test to power off the host with the given address.
AGENT = """#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#*=} ;; ip=*) node=${line##*.} ;; esac
done
case ${action:-metadata} in
    metadata) exec /var/lib/fence_ipmilan -o metadata ;;
    off | reboot)
        [ ! -e /var/log/fence-fails ] || exit 1
        touch "/var/log/fence-node$node"
        while [ -e "/var/log/fence-node$node" ]; do sleep 0.05; done ;;
esac
"""
# Simulates the installation of the packages.
PACKAGES = f"""\
hostname "$1"
cd /var
install -d -o {USER} -g {GROUP} {" ".join(DIRECTORIES)} log/crmsh
rm -rf /etc/postgresql/*
install -d -o postgres -g postgres /var/lib/postgresql /var/log/postgresql /run/postgresql
pg_createcluster --start --locale C.UTF-8 "$(ls /usr/lib/postgresql)" main -- --no-sync
cp /usr/sbin/fence_ipmilan /var/lib/
printf %s {shlex.quote(AGENT)} >/var/lib/agent && chmod +x /var/lib/agent
mount --bind /var/lib/agent /usr/sbin/fence_ipmilan
cp -a {AGENTS} /var/lib/resource.d
cp -rT {shlex.quote(TOP)}/integrations/pacemaker /var/lib/resource.d/assent
mount --bind /var/lib/resource.d {AGENTS}"""
# Removes the state that would not survive a power failure.
CLEAR_VOLATILE_STATE = (
    "rm -rf /run/postgresql/.s.* /run/postgresql/* /run/resource-agents/* /dev/shm/*; "
    f"ip addr del {ADDRESS}/24 dev eth0"
)


def pacemakerd_with_init(host):
    """Returns pacemakerd under a shell that reaps orphans, as the first process of a host does.

    Otherwise a killed postmaster would remain a zombie, which PostgreSQL takes for a live server.
    """
    process = pacemakerd(host)
    process.argv = [*process.argv[:-1], "sh", "-c", "pacemakerd; exit"]
    return process


class Administrator(Operator):
    """Follows the document, with the addresses of the test's hosts."""

    def __init__(self, lab):
        super().__init__(lab.cluster)
        self.lab = lab
        self.names = {host.address: host for host in (*lab.cluster, lab.arbiter)}
        self.blocks = {title: blocks for title, blocks in sections(DOCUMENT).items() if blocks}
        counted = {title: len(blocks) for title, blocks in self.blocks.items()}
        assert counted == BLOCKS, f"{DOCUMENT} has the command blocks {counted}, expected {BLOCKS}"

    def run_block(self, node, title, number=0, edit=lambda block: block):
        """Runs one command block of the section `title` on a node and returns its output."""
        addresses = (
            self.blocks["Install"][0]
            .replace("192.0.2.3", self.lab.arbiter.address)
            .replace("192.0.2.", "10.77.0.")
        )
        # Restore the real `sleep`, because Pacemaker's tools are too slow to poll ten times a
        # second.
        prelude = f"unset -f sleep\nexport LC_ALL=C.UTF-8 HOME=/run\n{addresses}"
        return self.run(
            self.cluster[node], prelude + edit(self.blocks[title][number]), deadline=240
        )

    def systemctl(self, host, verb, *units):
        if verb == "enable":
            assert units[0] == "--now", units
            verb, units = "start", units[1:]
            self.lab.enabled_units[host.node].update(units)
        pacemaker = self.lab.pacemakers[host.node]
        assert verb == "start" or not pacemaker.alive, "stopping Pacemaker is not supported"
        if units != ("pacemaker",):
            super().systemctl(host, verb, *(unit for unit in units if unit != "pacemaker"))
        if "pacemaker" in units and verb == "start":
            pacemaker.start()


class Lab(Databases):
    """The Pacemaker test environment. It also simulates IPMI, which works during partitions.

    Use it as a context manager, nested inside those of the cluster and the arbiters.
    """

    def __init__(self, cluster, arbiters):
        super().__init__(cluster)
        self.arbiter = arbiters[0]
        self.administrator = Administrator(self)
        self.pacemakers = {host.node: pacemakerd_with_init(host) for host in cluster}
        self.enabled_units = {node: set() for node in NAMES}
        self.off = set()
        self.fenced = []  # the nodes that were fenced, in order
        self._power = threading.RLock()
        self._stopping = threading.Event()
        self._ipmi = None

    def __enter__(self):
        self._ipmi = ThreadPoolExecutor(1).submit(self._fence)
        return self

    def __exit__(self, *_):
        self._stopping.set()
        for node in NAMES:
            self.kill_all(node)
        self._ipmi.result()

    def _fence(self):
        while not self._stopping.wait(0.05):
            for host in self.cluster:
                for node in NAMES:
                    if os.path.exists(request_file := f"{host.directory}/log/fence-node{node}"):
                        with self._power:
                            self.fenced.append(node)
                            self.power_off(node)
                            os.unlink(request_file)

    def install(self):
        for node, name in NAMES.items():
            self.cluster[node].run("sh", "-ec", PACKAGES, "sh", name, timeout=120)
        self.arbiter.daemon.start()
        alpha, beta, both = [1], [2], [1, 2]
        for number, nodes in enumerate(
            [both, alpha, both, alpha, both, alpha, beta, alpha, both, alpha], 1
        ):
            for node in nodes:
                self.administrator.run_block(node, "Install", number)
        self.sql(self.wait_healthy(), "CREATE TABLE rows(node int, number bigint)")
        self.start_writers(
            self.cluster[1].run("cut", "-d:", "-f5", "/var/lib/postgresql/.pgpass").stdout.strip()
        )

    # Inspection

    def status(self, node):
        return self.cluster[node].status(timeout=2)

    def promotable(self, node):
        """Returns the nodes in the promotion record, the primary first, as read on `node`."""
        result = self.cluster[node].ctl("get", RECORD_KEY, as_json=False, limit=30)
        if result.rc != 0:
            raise ValueError(str(result))
        names = [word.split("@")[0] for word in result.out.split()[:2]]
        return [number for name in names for number in NAMES if NAMES[number] == name]

    def wait_refused(self, node):
        """Waits until the node runs a replica that the agent has excluded from promotion."""

        def is_refused():
            score = (
                self.cluster[node]
                .run(
                    "crm_attribute",
                    "--promotion=postgres",
                    "--query",
                    "--quiet",
                    check=False,
                    timeout=30,
                )
                .stdout.strip()
            )
            return score == "-INFINITY" and self.sql(node, "SELECT pg_is_in_recovery()") == "t"

        wait_for(
            is_refused, 180, f"node {node} to run a replica that is not promotable", interval=1
        )
        self.cluster[node].run("crm_resource", "--wait", timeout=120)

    def host_at_address(self, node):
        """Connects from `node` to the floating address. Returns the server's host name, or None."""
        output = (
            self.cluster[node]
            .run(
                *AS_POSTGRES,
                "env",
                "HOME=/var/lib/postgresql",
                "PGCONNECT_TIMEOUT=5",
                "psql",
                "-h",
                ADDRESS,
                "-Atc",
                "SHOW cluster_name",
                check=False,
                timeout=30,
            )
            .stdout
        )
        return next((name for name in NAMES.values() if output.startswith(f"{name}@")), None)

    def wait_in_sync(self, node, nodes):
        def have_agreed():
            # Only the master knows whether the arbiter agrees.
            status = self.status(self.status(node)["master"])
            if (
                status["in_sync"],
                status["arbiters"][0]["up_to_date"],
                status["voter_changes"],
            ) != (nodes, True, []):
                raise ValueError(status)
            return True

        wait_for(
            have_agreed, 120, f"assent and its arbiter to have nodes {nodes} in sync", interval=0.5
        )

    def move_master(self, node):
        if self.status(node)["master"] != node:
            moved = self.cluster[node].ctl("master", "move", node, timeout=30)
            assert moved.rc == 0, str(moved)
        self.wait_in_sync(node, [1, 2])

    def wait_healthy(self):
        """Waits until the cluster is healthy and returns the primary's node.

        The replica must be streaming and promotable, the floating address must lead to the primary,
        and assent must tolerate the loss of either host.
        """

        def find_healthy_primary():
            [primary] = [
                node for node in NAMES if self.sql(node, "SELECT pg_is_in_recovery()") == "f"
            ]
            observed = (
                self.sql(primary, "SELECT sync_state FROM pg_stat_replication"),
                self.promotable(primary),
                self.host_at_address(3 - primary),
            )
            if observed != ("sync", [primary, 3 - primary], NAMES[primary]):
                raise ValueError(f"replica, record and address of node {primary}: {observed}")
            return primary

        primary = wait_for(find_healthy_primary, 180, "a primary with a replica", interval=1)
        self.cluster[primary].run("crm_resource", "--wait", timeout=120)
        self.wait_in_sync(primary, [1, 2])
        return primary

    # Faults

    def power_off(self, node):
        with self._power:
            moment = super().power_off(node)
            self.cluster[node].run("sh", "-c", CLEAR_VOLATILE_STATE, check=False)
            self.off.add(node)
        return moment

    def boot(self, node):
        """Starts the units that the document has enabled. Returns the time of the boot."""
        with self._power:
            self.off.remove(node)
            self.cluster.switch.heal()
            for other in self.off:
                self.cluster.switch.cut(other)
        moment = time.monotonic()
        self.writers[node].start()
        self.administrator.systemctl(self.cluster[node], "start", *self.enabled_units[node])
        return moment
