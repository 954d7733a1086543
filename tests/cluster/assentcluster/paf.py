"""Pacemaker and PostgreSQL on two hosts, set up by the commands of doc/POSTGRESQL-PACEMAKER.md. PAF is the project of the agent pgsqlms."""

import os
import shlex
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from .build import TOP
from .databases import AS_POSTGRES, NAMES, Databases
from .pacemaker import ADDRESS, FOLDERS, GROUP, USER, pacemakerd
from .runbook import Operator, sections
from .wait import wait_for

DOCUMENT = os.path.join(TOP, "doc/POSTGRESQL-PACEMAKER.md")
BLOCKS = {"Install": 11, "Every day": 2, "Bring a machine back": 1, "Start when both were off": 2, "The replica is not promoted": 2}
# The real agent says which parameters it has. In place of IPMI, a file asks the test to cut the power of the host with that address.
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
# As after the packages were installed.
PACKAGES = f"""\
hostname "$1"
cd /var
install -d -o {USER} -g {GROUP} {" ".join(FOLDERS)} log/crmsh
rm -rf /etc/postgresql/*
install -d -o postgres -g postgres /var/lib/postgresql /var/log/postgresql /run/postgresql
pg_createcluster --start --locale C.UTF-8 "$(ls /usr/lib/postgresql)" main -- --no-sync
cp /usr/sbin/fence_ipmilan /var/lib/
printf %s {shlex.quote(AGENT)} >/var/lib/agent && chmod +x /var/lib/agent
mount --bind /var/lib/agent /usr/sbin/fence_ipmilan"""
# What does not survive a power cut.
FORGET = f"rm -rf /run/postgresql/.s.* /run/postgresql/* /run/resource-agents/* /dev/shm/*; ip addr del {ADDRESS}/24 dev eth0"


class Administrator(Operator):
    """Follows the document, with the addresses of the test's hosts."""

    def __init__(self, lab):
        super().__init__(lab.cluster)
        self.lab = lab
        self.names = {host.address: host for host in (*lab.cluster, lab.arbiter)}
        self.blocks = {title: blocks for title, blocks in sections(DOCUMENT).items() if blocks}
        counted = {title: len(blocks) for title, blocks in self.blocks.items()}
        assert counted == BLOCKS, f"{DOCUMENT} has these blocks of commands: {counted}, and its test {BLOCKS}"

    def do(self, node, title, number=0, edit=lambda block: block):
        """One block. Returns what it printed."""
        addresses = self.blocks["Install"][0].replace("192.0.2.3", self.lab.arbiter.address).replace("192.0.2.", "10.77.0.")
        first = f"unset -f sleep\nexport LC_ALL=C.UTF-8 HOME=/run\n{addresses}"  # Pacemaker's tools are too heavy to ask ten times a second
        return self.run(self.cluster[node], first + edit(self.blocks[title][number]), deadline=240)

    def systemctl(self, host, verb, *units):
        pacemaker = self.lab.pacemakers[host.node]
        if "pacemaker" in units and verb != "start" and pacemaker.alive:
            self.lab.stop_pacemaker(host.node)
        if units != ("pacemaker",):
            super().systemctl(host, verb, *(unit for unit in units if unit != "pacemaker"))
        if "pacemaker" in units and verb == "start":
            pacemaker.start()


class Lab(Databases):
    """Use it in a `with`, inside those of cluster and arbiters. Meanwhile it is the hosts' IPMI, which even a host that is cut off reaches."""

    def __init__(self, cluster, arbiters):
        super().__init__(cluster)
        self.arbiter = arbiters[0]
        self.administrator = Administrator(self)
        self.pacemakers = {host.node: pacemakerd(host) for host in cluster}
        self.off = set()
        self.fenced = []  # nodes
        self._power = threading.RLock()
        self._over = threading.Event()
        self._ipmi = None

    def __enter__(self):
        self._ipmi = ThreadPoolExecutor(1).submit(self._fence)
        return self

    def __exit__(self, *_):
        self._over.set()
        for node in NAMES:
            self.kill_all(node)
        self._ipmi.result()

    def _fence(self):
        while not self._over.wait(0.05):
            for host in self.cluster:
                for node in NAMES:
                    if os.path.exists(asked := f"{host.folder}/log/fence-node{node}"):
                        with self._power:
                            self.fenced.append(node)
                            self.power_off(node)
                            os.unlink(asked)

    def install(self):
        self.administrator.own_etc()
        for node, name in NAMES.items():
            self.cluster[node].run("sh", "-ec", PACKAGES, "sh", name, timeout=120)
        self.arbiter.daemon.start()
        alpha, beta, both = [1], [2], [1, 2]
        for number, nodes in enumerate([both, alpha, both, alpha, both, alpha, beta, alpha, both, alpha], 1):
            for node in nodes:
                self.administrator.do(node, "Install", number)
        self.sql(self.wait_well(), "CREATE TABLE rows(node int, number bigint)")
        self.start_writers(self.cluster[1].run("cut", "-d:", "-f5", "/var/lib/postgresql/.pgpass").stdout.strip())

    def stop_pacemaker(self, node):
        """In order. The signal is for pacemakerd, the child of the process that made its namespace."""
        process = self.pacemakers[node]
        self.cluster[node].run("pkill", "--parent", str(process.pid))
        process.wait_exit(120)

    # ---- Looking

    def status(self, node):
        return self.cluster[node].status(timeout=2)

    def score(self, asked, node):
        """The agent's promotion score of `node`, as the Pacemaker of `asked` has it."""
        return self.cluster[asked].run("crm_attribute", "--node", NAMES[node], "--name", "master-postgres", "--query", "--quiet",
                                       check=False, timeout=30).stdout.strip()

    def at_address(self, node):
        """The name of the host that answers at the floating address when this one asks, or nothing."""
        asked = self.cluster[node].run(*AS_POSTGRES, "env", "HOME=/var/lib/postgresql", "PGCONNECT_TIMEOUT=5", "psql", "-h", ADDRESS, "-Atc",
                                       "SHOW primary_conninfo", check=False, timeout=30).stdout
        return next((name for name in NAMES.values() if f"application_name={name}" in asked), None)

    def wait_in_sync(self, node, nodes):
        def agreed():
            status = self.status(self.status(node)["master"])  # only the master knows whether the arbiter agrees
            if (status["in_sync"], status["arbiters"][0]["agrees"], status["steps"]) != (nodes, True, []):
                raise ValueError(status)
            return True

        wait_for(agreed, 120, f"assent and its arbiter to have nodes {nodes} in sync", interval=0.5)

    def move_master(self, node):
        if self.status(node)["master"] != node:
            moved = self.cluster[node].ctl("master", "move", node, timeout=30)
            assert moved.rc == 0, str(moved)
        self.wait_in_sync(node, [1, 2])

    def wait_well(self):
        """Until the replica streams and could be promoted, the address leads to the primary, and either host can be lost. Returns the primary."""
        def well():
            [primary] = [node for node in NAMES if self.sql(node, "SELECT pg_is_in_recovery()") == "f"]
            seen = (self.sql(primary, "SELECT state FROM pg_stat_replication"), self.score(primary, primary), self.score(primary, 3 - primary),
                    self.at_address(3 - primary))
            if seen != ("streaming", "1001", "1000", NAMES[primary]):
                raise ValueError(f"replica, scores and address of node {primary}: {seen}")
            return primary

        primary = wait_for(well, 180, "a primary with a replica", interval=1)
        self.cluster[primary].run("crm_resource", "--wait", timeout=120)
        self.wait_in_sync(primary, [1, 2])
        return primary

    # ---- Faults

    def power_off(self, node):
        with self._power:
            moment = super().power_off(node)
            self.cluster[node].run("sh", "-c", FORGET, check=False)
            self.off.add(node)
        return moment

    def boot(self, node):
        """Nothing of the cluster starts by that."""
        with self._power:
            self.off.remove(node)
            self.cluster.switch.heal()
            for other in self.off:
                self.cluster.switch.cut(other)
        self.writers[node].start()
        return time.monotonic()
