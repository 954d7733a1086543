"""assent and its peers on the same hosts: three that serve, and a fourth for the client."""

import json
import os
import signal
import sys

from assentcluster import Build, Cluster, wait_for
from assentcluster.process import Process
from assentcluster.tapswitch import TapSwitch

SERVERS = (1, 2, 3)
CLIENT = 4
STATE = "/var/lib/peer"

# A request to a port of the host itself; the answer goes to the standard output.
ASK = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 2) as link:
    link.sendall(sys.argv[3].encode())
    link.settimeout(1)
    answer = b""
    try:
        while piece := link.recv(65536):
            answer += piece
    except TimeoutError:
        pass
sys.stdout.write(answer.decode(errors="replace"))
"""


class System:
    """Use it in a `with`. `load` is the client's command line up to the operation."""

    name = load = port = None
    program = None  # that must be there, from `packages`
    packages = ()
    skips = ()  # loads that it has no answer to
    delay_ms = 0  # of every packet between two hosts
    loss = 0  # part of the packets

    def __init__(self):
        self.cluster = Cluster(size=4, realtime=False, make_switch=self.switch if self.delay_ms or self.loss else None, assent="client_port: 5408\nclient_keys: off\ntls: off")  # as the others
        self.processes = {}

    def switch(self, build):
        switch = TapSwitch(build, delay=self.delay_ms)
        if self.loss:
            switch.rule("loss", drop=self.loss)
        return switch

    def __enter__(self):
        self.cluster.__enter__()
        try:
            self.start()
        except BaseException as error:
            self.__exit__(type(error), error, None)
            raise
        return self

    def __exit__(self, *why):
        for node, process in self.processes.items():
            if process.alive:
                os.killpg(process.pid, signal.SIGKILL)  # redis forks to write its files
            process.kill()
            wait_for(lambda node=node, group=process.pid: not any(
                os.getpgid(pid) == group for pid in self.cluster[node].namespaces.processes()), 10, f"the end of {process.name}")
        return self.cluster.__exit__(*why)

    def run(self, node, argv, env=None):
        host = self.cluster[node]
        os.makedirs(os.path.join(host.folder, "lib/peer"), exist_ok=True)
        self.processes[node] = Process(f"{self.name} of node {node}", host.namespaces, argv,
                                       os.path.join(host.folder, f"log/{self.name}.log"), env)
        self.processes[node].start()

    def ask(self, node, request):
        host = self.cluster[node]
        return host.run(sys.executable, "-c", ASK, host.address, str(self.port), request, check=False).stdout

    def address(self, node):
        return f"{self.cluster[node].address}:{self.port}"

    def pids(self):
        """Of everything that serves, by name."""
        return {process.pid: self.name for process in self.processes.values() if process.alive}

    def measure(self, *arguments, to=None, cpu=True, timeout=300, load=None):
        """One run of the client; `to`: nodes, the leader by default. Returns what it reports, with the servers' processor time if
        all of them live to the end."""
        argv = [*(load or self.load), *(str(argument) for argument in arguments), "-o", "json"]
        for node in to or [self.leader()]:
            argv += ["-s", self.address(node)]
        pids = self.pids() if cpu else {}
        for pid in pids:
            argv += ["--pid", str(pid)]
        told = json.loads(self.cluster[CLIENT].run(*argv, timeout=timeout).stdout)
        for process in told["cpu"]:
            process["name"] = pids[process["pid"]]
        return told

    def wait_leader(self):
        return wait_for(self.leader, 60, f"{self.name} to have a leader", interval=0.2)

    def kill_leader(self):
        self.processes[self.leader()].kill()


class Assent(System):
    name = "assent"
    port = 5408

    def __init__(self):
        super().__init__()
        self.load = [self.cluster.build.program("assent-bench")]

    def start(self):
        self.cluster.write_conf(nodes=SERVERS)
        self.cluster.start(nodes=SERVERS)
        self.processes = {node: self.cluster[node].daemon for node in SERVERS}

    def restart(self, folder):
        """With the programs of that build folder, the same disks and the same master."""
        build, master = Build(folder), self.leader()
        self.load = [build.program("assent-bench")]
        for process in self.processes.values():
            process.stop()
        for process in self.processes.values():
            process.argv[0] = build.program("assentd")
            process.start()
        self.cluster.wait_master(nodes=SERVERS, deadline=120)  # each reads its ledger first
        wait_for(lambda: self.leader() == master or self.cluster[master].ctl("master", "move", master, timeout=20).rc == 0,
                 120, f"node {master} to be master again")
        self.cluster.wait_same(nodes=SERVERS, deadline=120)

    def leader(self):
        return self.cluster.wait_master(nodes=SERVERS).node

    def pids(self):
        return super().pids() | {self.cluster[node].corosync.pid: "corosync" for node in SERVERS}


class Etcd(System):
    name = "etcd"
    port = 2379
    program = "etcd"
    packages = ("etcd-server",)

    def __init__(self):
        super().__init__()
        self.load = [self.cluster.build.program("peer-load"), "etcd"]

    def start(self):
        urls = {node: f"http://{self.cluster[node].address}" for node in SERVERS}
        cluster = ",".join(f"node{node}={url}:2380" for node, url in urls.items())
        for node, url in urls.items():
            self.run(node, ["etcd", "--name", f"node{node}", "--data-dir", STATE, "--initial-cluster", cluster,
                            "--listen-client-urls", f"{url}:2379", "--advertise-client-urls", f"{url}:2379",
                            "--listen-peer-urls", f"{url}:2380", "--initial-advertise-peer-urls", f"{url}:2380"])
        self.wait_leader()

    def leader(self):
        for node in SERVERS:
            if not self.processes[node].alive:
                continue
            answer = self.ask(node, "POST /v3/maintenance/status HTTP/1.1\r\nHost: etcd\r\nConnection: close\r\n"
                                    "Content-Length: 2\r\n\r\n{}")
            status = json.loads(answer[answer.index("{"):])
            if status.get("leader") == status["header"]["member_id"]:
                return node
        return None


class ZooKeeper(System):
    name = "zookeeper"
    port = 2181
    program = "java"
    packages = ("zookeeper", "default-jre-headless")

    def __init__(self):
        super().__init__()
        self.load = [self.cluster.build.program("peer-load"), "zookeeper"]

    def start(self):
        servers = "".join(f"server.{node}={self.cluster[node].address}:2888:3888\n" for node in SERVERS)
        for node in SERVERS:
            folder = os.path.join(self.cluster[node].folder, "lib/peer")
            os.makedirs(folder)
            with open(os.path.join(folder, "myid"), "w") as file:
                file.write(str(node))
            with open(os.path.join(folder, "zoo.cfg"), "w") as file:
                file.write(f"tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={STATE}\nclientPort=2181\n"
                           f"4lw.commands.whitelist=srvr\nadmin.enableServer=false\nmaxClientCnxns=0\n{servers}")
            self.run(node, ["java", "-Xmx1000m", "-cp", "/usr/share/java/zookeeper.jar",
                            "org.apache.zookeeper.server.quorum.QuorumPeerMain", f"{STATE}/zoo.cfg"])
        self.wait_leader()
        self.measure("get", "-d", 15, "-n", 64)  # until its compiler has seen it all
        self.measure("put", "-d", 15, "-n", 64)

    def leader(self):
        return next((node for node in SERVERS if self.processes[node].alive and "Mode: leader" in self.ask(node, "srvr")), None)


class Floor(System):
    """What a write costs at least: the shortest program that brings it to a majority of the disks."""

    name = "floor"
    options = ()
    port = 7100
    skips = ("half of the peak, open loop", "lone read", "lone read through a follower", "reads, 64 outstanding",
             "reads through a follower", "store of 2 million keys, reads", "store of 2 million keys, half writes", "failover")

    def __init__(self):
        super().__init__()
        self.load = [self.cluster.build.program("peer-load"), "floor"]

    def start(self):
        for node in reversed(SERVERS):
            followers = [self.address(other) for other in SERVERS[1:]] if node == 1 else []
            self.run(node, [self.cluster.build.program("peer-load"), "serve-floor", *self.options, self.address(node),
                            f"{STATE}/data", *followers])

    def leader(self):
        return 1


class StoringFloor(Floor):
    """The same, and each host puts it into RocksDB: what is to be read later has to go somewhere."""

    name = "storing-floor"
    options = ("--store",)


class Redis(System):
    name = "redis"
    skips = ("failover",)
    port = 6379
    program = "redis-server"
    packages = ("redis-server",)

    def __init__(self):
        super().__init__()
        self.load = [self.cluster.build.program("peer-load"), "redis"]

    def start(self):
        for node in SERVERS:
            argv = ["redis-server", "--port", "6379", "--bind", self.cluster[node].address, "--protected-mode", "no", "--dir", STATE,
                    "--appendonly", "yes", "--appendfsync", "always", "--save", ""]
            self.run(node, argv + (["--replicaof", self.cluster[1].address, "6379"] if node != 1 else []))
        wait_for(lambda: self.ask(1, "INFO replication\r\n").count("state=online") == 2, 60, "two replicas", interval=0.2)

    def leader(self):
        return 1

    def measure(self, *arguments, **more):
        """WAIT blocks its connection: as many connections as requests are outstanding."""
        words = [str(argument) for argument in arguments]
        number = words[words.index("-n") + 1] if "-n" in words else "64"
        return super().measure(*words, "-c", min(int(number), 1000), **more)


SYSTEMS = {system.name: system for system in (Assent, Etcd, ZooKeeper, Redis, Floor, StoringFloor)}
