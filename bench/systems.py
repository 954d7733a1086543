"""Starts assent and the systems that it is compared with, on three servers and a client host."""

import json
import os
import re
import shutil
import signal
import subprocess
import time

from assentcluster import Build, Cluster, TimedOut, wait_for
from assentcluster.process import Process
from assentcluster.tapswitch import TapSwitch

SERVERS = (1, 2, 3)
CLIENT = 4
STATE = "/var/lib/peer"
# Where Host.write_secret() puts files, as seen from inside a host.
SECRETS = "/etc/corosync"

# A cluster is idle if all its servers together use less than this fraction of one core.
IDLE_CPU_FRACTION = 0.1
IDLE_SAMPLE_S = 0.2
# The time limit for writing the default 100,000 keys.
WARM_UP_TIMEOUT_S = 300


def command_output(*argv):
    return subprocess.run(argv, capture_output=True, text=True, timeout=30, check=True).stdout


def parse_version(text):
    return re.search(r"\d+\.\d+\.\d+", text).group()


def cpu_seconds(pid):
    """Returns the CPU time of a process and its running children, or 0 if it has exited."""
    try:
        with open(f"/proc/{pid}/task/{pid}/children") as file:
            children = sum(cpu_seconds(int(child)) for child in file.read().split())
    except OSError:
        children = 0
    try:
        # This is the clock that clock_getcpuclockid(3) returns. /proc only counts in 10 ms ticks.
        return children + time.clock_gettime(~pid << 3 | 2)
    except OSError:
        return 0


# The loads that need followers which forward writes to the leader.
FOLLOWER_WRITE_LOADS = (
    "through a follower, lone write",
    "through a follower, 256 writes outstanding",
)


class System:
    """A cluster of one system. Use it in a `with` block, or call start() and close()."""

    name = port = None
    # The client's command line up to the operation.
    load = None
    # {Debian package: a program or file that it installs}
    packages = {}
    # The loads that this system does not support.
    skips = ()
    supports_tls = False
    # Descriptions for settings().
    write_guarantee = "a majority has synced it"
    read_guarantee = "linearizable"
    tuning = ""
    # The one-way delay between two hosts, and the fraction of packets that is lost.
    delay_ms = 0
    loss = 0
    # The class of the switch if neither is set. None selects a bridge in the kernel.
    make_switch = None
    # The default time limit for one run of the client.
    timeout_s = 300
    # The highest write rate that was measured on this cluster.
    peak = 0
    # assent's replication mode. None selects $ASSENT_REPLICATION or the default.
    replication = None
    # Further lines for assent's configuration.
    assent_conf = ""

    def __init__(self, tls=False):
        self.tls = tls and self.supports_tls
        security = (
            f"initial_keys: {SECRETS}/client.key" if self.tls else "client_tls: off\ntls: off"
        )
        self.cluster = Cluster(
            size=4,
            assent=f"client_port: 5408\nadmins: key:*\n{security}\n{self.assent_conf}",
            replication=self.replication,
            make_switch=self.switch if self.delay_ms or self.loss else self.make_switch,
        )
        self.processes = {}

    @classmethod
    def missing_packages(cls):
        return [
            package
            for package, path in cls.packages.items()
            if not (shutil.which(path) or os.path.isabs(path) and os.path.exists(path))
        ]

    def version(self):
        return "n/a"

    def settings(self):
        """Returns the version and the settings that affect the results, as {column: text}."""
        return {
            "version": self.version(),
            "TLS": "clients and peers" if self.tls else "none",
            "write is confirmed when": self.write_guarantee,
            "reads": self.read_guarantee,
            "other settings": self.tuning,
        }

    def install_client_key(self, content):
        """Writes the key file that measure() passes to the client, on every host."""
        for host in self.cluster:
            host.write_secret("client.key", content)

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

    def __exit__(self, *exception):
        self._kill_servers()
        return self.cluster.__exit__(*exception)

    def close(self, log_directory=None):
        """Destroys the cluster. Copies the server logs to `log_directory` first, if it is given."""
        try:
            self._kill_servers()
            for node in SERVERS if log_directory else ():
                shutil.copytree(
                    os.path.join(self.cluster[node].directory, "log"),
                    os.path.join(log_directory, f"node{node}"),
                )
        finally:
            self.cluster.close()

    def _servers(self):
        """Returns (node, process) for every server that this class has started."""
        return list(self.processes.items())

    def _kill_servers(self):
        for node, process in self._servers():
            if process.alive:
                # Kill the process group because redis forks to write its files.
                os.killpg(process.pid, signal.SIGKILL)
            process.kill()
            wait_for(
                lambda node=node, group=process.pid: not any(
                    os.getpgid(pid) == group for pid in self.cluster[node].namespaces.processes()
                ),
                10,
                f"{process.name} to exit",
            )

    def apply(self, function, *arguments):
        """Returns function(self, *arguments). A BaselineSystem makes this call in its worker."""
        return function(self, *arguments)

    def warm_up(self):
        """Writes every key once, so that reads find a value and writes replace one."""
        self.measure(
            "get", "-n", 1000, "-w", 0, "-d", 0.5 + self.delay_ms / 100, timeout=WARM_UP_TIMEOUT_S
        )

    def check_alive(self):
        """Raises RuntimeError if a server has exited."""
        for _, process in self._servers():
            if not process.alive:
                raise RuntimeError(
                    f"{process.name} exited with status {process.exit_code}: "
                    + "".join(process.log_tail(1))
                )

    def wait_until_idle(self, timeout_s):
        """Waits for background work such as compaction, snapshots and garbage collection.

        Then flushes the file system, so that no writeback is left either. Raises TimedOut.
        """

        def is_idle():
            pids = self.pids()
            before = sum(map(cpu_seconds, pids))
            time.sleep(IDLE_SAMPLE_S)
            return 0 <= sum(map(cpu_seconds, pids)) - before < IDLE_CPU_FRACTION * IDLE_SAMPLE_S

        try:
            wait_for(is_idle, timeout_s, "idle servers", interval=0)
        except TimedOut:
            raise TimedOut(f"the servers were still busy {timeout_s} s after the load") from None
        subprocess.run(
            ["sync", "--file-system", self.cluster.directory], timeout=timeout_s, check=True
        )

    def run(self, node, argv, env=None):
        host = self.cluster[node]
        os.makedirs(host.namespaces.path(STATE), exist_ok=True)
        self.processes[node] = Process(
            f"{self.name} of node {node}",
            host.namespaces,
            argv,
            os.path.join(host.directory, f"log/{self.name}.log"),
            env,
        )
        self.processes[node].start()

    def query(self, node, request, port=None):
        """Sends a request to a server from its own host. Returns whatever response arrives."""
        host, response = self.cluster[node], b""
        with host.namespaces.socket() as connection:
            connection.settimeout(1)
            try:
                connection.connect((host.address, port or self.port))
                connection.sendall(request.encode())
                while data := connection.recv(65536):
                    response += data
            except OSError:
                pass  # The server is down, or it keeps the connection open after responding.
        return response.decode(errors="replace")

    def address(self, node):
        return f"{self.cluster[node].address}:{self.port}"

    def pids(self):
        """Returns {pid: program name} for every running server process."""
        return {process.pid: self.name for process in self.processes.values() if process.alive}

    def measure(self, *arguments, to=None, cpu=True, timeout=None, load=None):
        """Runs the client once and returns its report.

        `to` lists the nodes to connect to and defaults to the leader. If `cpu` is set, the report
        includes the CPU time of the servers, which must then keep running until the end.
        """
        argv = [*(load or self.load), *(str(argument) for argument in arguments), "-o", "json"]
        if self.tls:
            argv += ["--key-file", f"{SECRETS}/client.key"]
        for node in to or [self.wait_leader()]:
            argv += ["-s", self.address(node)]
        pids = self.pids() if cpu else {}
        for pid in pids:
            argv += ["--pid", str(pid)]
        result = self.cluster[CLIENT].run(*argv, timeout=timeout or self.timeout_s, check=False)
        if result.returncode != 0:
            reason = result.stderr.strip() or "no request succeeded"
            if result.stdout.startswith("{"):
                reason += ": " + (json.loads(result.stdout)["first_error"] or "no response")
            raise RuntimeError(f"the client exited with status {result.returncode}: {reason}")
        report = json.loads(result.stdout)
        for process in report["cpu"]:
            process["name"] = pids[process["pid"]]
        return report

    def wait_leader(self):
        return wait_for(self.leader, 60, f"{self.name} to have a leader", interval=0.2)

    def wait_started(self):
        """Waits for the first leader, but fails at once if a server exits."""

        def has_leader():
            self.check_alive()
            return self.leader()

        wait_for(has_leader, 60, f"{self.name} to elect a leader", interval=0.2)

    def kill_leader(self):
        self.processes[self.wait_leader()].kill()


class Assent(System):
    name = "assent"
    group = "kv"
    port = 5408
    packages = {"corosync": "corosync"}
    supports_tls = True
    tuning = "built-in kv store; corosync at normal priority"

    def __init__(self, tls=False):
        super().__init__(tls)
        self.load = [self.cluster.build.program("assent-bench")]

    def version(self):
        """Returns the version. Of a development build's suffix, only the commit is kept."""
        version = command_output(self.cluster.build.program("assentd"), "--version").split()[1]
        return re.sub(r"~.*\.", "~", version)

    def start(self):
        if self.tls:
            self.install_client_key(f"bench:{os.urandom(32).hex()}\n".encode())
        self.cluster.write_conf(nodes=SERVERS)
        self.cluster.start(nodes=SERVERS)
        self.processes = {node: self.cluster[node].daemon for node in SERVERS}

    def restart(self, directory):
        """Restarts the daemons from another build directory, with the same data and master."""
        build, master = Build(directory), self.leader()
        self.load = [build.program("assent-bench")]
        for process in self.processes.values():
            process.stop()
        for process in self.processes.values():
            process.argv[0] = build.program("assentd")
            process.start()
        # The deadline is long because each daemon reads its ledger first.
        self.cluster.wait_master(nodes=SERVERS, deadline=120)
        wait_for(
            lambda: self.leader() == master
            or self.cluster[master].ctl("master", "move", master, timeout=20).rc == 0,
            120,
            f"node {master} to be master again",
        )
        self.cluster.wait_converged(nodes=SERVERS, deadline=120)

    def leader(self):
        return self.cluster.wait_master(nodes=SERVERS).node

    def pids(self):
        return super().pids() | {self.cluster[node].corosync.pid: "corosync" for node in SERVERS}

    def measure(self, *arguments, **options):
        """Adds the number of this run's proposals by path, so that a fallback is visible."""

        def count_proposals():
            results = [self.cluster[node].ctl("status", group=self.group) for node in SERVERS]
            statuses = [result.json for result in results if result.rc == 0]
            return {status["node"]: status["replication"]["proposals"] for status in statuses}

        before = count_proposals()
        report = super().measure(*arguments, **options)
        after = count_proposals()
        report["proposals"] = {
            path: sum(
                after[node][path] - before[node][path] for node in before.keys() & after.keys()
            )
            for path in ("cpg", "tcp")
        }
        return report


class AssentCpg(Assent):
    name = "assent-cpg"
    replication = "cpg"
    tuning = f"replication: cpg; {Assent.tuning}"


class AssentMachine(Assent):
    """The in-memory map of machine_load.cc, which uses the state machine API."""

    name = "assent-machine"
    group = "map"
    assent_conf = "groups: kv map\nmap {\napplication: attached\n}"
    skips = ("failover",)
    write_guarantee = "a majority has synced it and its applications have applied it"
    tuning = "in-memory map on the state machine API; corosync at normal priority"
    # The option of the replicas, or 0 for its default.
    checkpoint_bytes = 0
    # Further environment variables for the daemons and the replicas.
    environment = None

    def __init__(self, tls=False):
        super().__init__(tls)
        self.load = [self.cluster.build.program("machine-load"), "load", "-g", self.group]
        self.replicas = {}

    def start(self):
        for node in SERVERS:
            self.cluster[node].daemon.env = self.environment
        super().start()
        self.start_replicas()
        self.wait_started()

    def start_replicas(self):
        argv = [self.load[0], "serve", self.group, STATE, str(self.checkpoint_bytes)]
        for node in SERVERS:
            host = self.cluster[node]
            log = os.path.join(host.directory, "log/replica.log")
            self.replicas[node] = Process(
                f"replica of node {node}", host.namespaces, argv, log, self.environment, True
            )
            self.replicas[node].start()

    def _servers(self):
        return [*self.replicas.items(), *super()._servers()]

    def leader(self):
        """Returns the master of the map's group once every replica is healthy."""

        def find_master():
            statuses = [self.cluster[node].ctl("status", group=self.group).json for node in SERVERS]
            masters = {status["master"] for status in statuses}
            is_ready = all(
                status["can_write"] and status["application"]["state"] == "healthy"
                for status in statuses
            )
            return masters.pop() if is_ready and len(masters) == 1 else self.check_alive()

        return wait_for(find_master, 60, f"group {self.group} to have a master", interval=0.1)

    def pids(self):
        return super().pids() | {replica.pid: "replica" for replica in self.replicas.values()}


class Etcd(System):
    name = "etcd"
    port = 2379
    metrics_port = 2381
    packages = {"openssl": "openssl"}
    supports_tls = True

    def __init__(self, tls=False, command=("etcd",)):
        super().__init__(tls)
        self.command = list(command)
        self.load = [self.cluster.build.program("peer-load"), "etcd"]

    def version(self):
        return parse_version(command_output(*self.command, "--version"))

    def _make_certificate(self):
        """Returns a private key and a self-signed certificate for all hosts, in PEM format."""
        names = ",".join(f"IP:{host.address}" for host in self.cluster)
        return command_output(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-keyout",
            "-",
            "-subj",
            "/CN=bench",
            "-days",
            "2",
            "-addext",
            f"subjectAltName={names}",
        ).encode()

    def start(self):
        # The large values would exceed the default quota in a long run, and logging a warning for
        # each slow request would cost etcd CPU time.
        common = [
            "--quota-backend-bytes",
            str(8 << 30),
            "--logger",
            "zap",
            "--log-level",
            "error",
            "--enable-grpc-gateway=false",
            "--data-dir",
            STATE,
        ]
        self.tuning = "8 GiB quota; no compaction; log level error"
        # If gRPC shares a TLS port with HTTP, etcd serves it through a slower code path. etcd
        # recommends separate ports for production, but older versions lack the option.
        usage = subprocess.run(
            [*self.command, "--help"], capture_output=True, text=True, timeout=30, check=False
        )
        if "--listen-client-http-urls" in usage.stdout + usage.stderr:
            common += ["--listen-client-http-urls", "http://127.0.0.1:2378"]
            self.tuning += "; dedicated gRPC port"
        if self.tls:
            pem = self._make_certificate()
            self.install_client_key(pem)
            for host in self.cluster:
                host.write_secret("etcd.crt", pem[pem.index(b"-----BEGIN CERTIFICATE") :])
            for prefix in ("--", "--peer-"):
                common += [
                    f"{prefix}client-cert-auth",
                    f"{prefix}key-file={SECRETS}/client.key",
                    f"{prefix}cert-file={SECRETS}/etcd.crt",
                    f"{prefix}trusted-ca-file={SECRETS}/etcd.crt",
                ]
        scheme = "https" if self.tls else "http"
        urls = {node: f"{scheme}://{self.cluster[node].address}" for node in SERVERS}
        members = ",".join(f"node{node}={url}:2380" for node, url in urls.items())
        for node, url in urls.items():
            self.run(
                node,
                [
                    *self.command,
                    *common,
                    "--name",
                    f"node{node}",
                    "--initial-cluster",
                    members,
                    "--listen-client-urls",
                    f"{url}:2379",
                    "--advertise-client-urls",
                    f"{url}:2379",
                    "--listen-peer-urls",
                    f"{url}:2380",
                    "--initial-advertise-peer-urls",
                    f"{url}:2380",
                    "--listen-metrics-urls",
                    f"http://{self.cluster[node].address}:{self.metrics_port}",
                ],
            )
        self.wait_started()

    def leader(self):
        for node in SERVERS:
            metrics = self.query(node, "GET /metrics HTTP/1.0\r\n\r\n", self.metrics_port)
            if "\netcd_server_is_leader 1\n" in metrics:
                return node
        return None


class ZooKeeper(System):
    name = "zookeeper"
    port = 2181
    jar = "/usr/share/java/zookeeper.jar"
    packages = {"zookeeper": jar, "default-jre-headless": "java"}
    read_guarantee = "sync, then get"
    # ZooKeeper keeps all keys on the heap, and the store loads write 2 million keys.
    max_heap_gib = 3
    tuning = f"{max_heap_gib} GiB maximum heap; JVM warmed up"

    def __init__(self, tls=False):
        super().__init__(tls)
        self.load = [self.cluster.build.program("peer-load"), "zookeeper"]

    def version(self):
        return parse_version(self.query(self.wait_leader(), "srvr"))

    def start(self):
        servers = "".join(
            f"server.{node}={self.cluster[node].address}:2888:3888\n" for node in SERVERS
        )
        for node in SERVERS:
            directory = self.cluster[node].namespaces.path(STATE)
            os.makedirs(directory)
            with open(os.path.join(directory, "myid"), "w") as file:
                file.write(str(node))
            with open(os.path.join(directory, "zoo.cfg"), "w") as file:
                file.write(
                    f"tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={STATE}\nclientPort=2181\n"
                    "4lw.commands.whitelist=srvr\nadmin.enableServer=false\nmaxClientCnxns=0\n"
                    f"{servers}"
                )
            self.run(
                node,
                [
                    "java",
                    f"-Xmx{self.max_heap_gib}g",
                    "-cp",
                    self.jar,
                    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
                    f"{STATE}/zoo.cfg",
                ],
            )
        self.wait_started()
        # Give the JIT compiler time to optimize the read and write paths.
        self.measure("mix", "-d", 20, "-n", 256, timeout=WARM_UP_TIMEOUT_S)

    def leader(self):
        return next(
            (
                node
                for node in SERVERS
                if self.processes[node].alive and "Mode: leader" in self.query(node, "srvr")
            ),
            None,
        )


class Floor(System):
    """A lower bound for the cost of a write: a minimal program that syncs it on a majority."""

    name = "floor"
    options = ()
    port = 7100
    skips = (
        *FOLLOWER_WRITE_LOADS,
        "half of the peak, open loop",
        "lone read",
        "lone read through a follower",
        "reads, 64 outstanding",
        "reads through a follower",
        "store of 2 million keys, reads",
        "store of 2 million keys, half writes",
        "failover",
    )
    read_guarantee = "not supported"

    def __init__(self, tls=False):
        super().__init__(tls)
        self.load = [self.cluster.build.program("peer-load"), "floor"]

    def start(self):
        for node in reversed(SERVERS):
            followers = [self.address(other) for other in SERVERS[1:]] if node == 1 else []
            self.run(
                node,
                [
                    self.cluster.build.program("peer-load"),
                    "serve-floor",
                    *self.options,
                    self.address(node),
                    f"{STATE}/data",
                    *followers,
                ],
            )

    def leader(self):
        return 1


class StoringFloor(Floor):
    """Like Floor, but each host also stores the value in RocksDB, as a readable store would."""

    name = "storing-floor"
    options = ("--store",)


class Libraft(System):
    """The in-memory map of libraft.cc, which the client of the floor reaches over TCP."""

    name = "libraft"
    port = 7100
    peer_port = 7101
    skips = tuple(load for load in Floor.skips if load != "half of the peak, open loop")
    read_guarantee = "not supported"
    # The number of 256-byte writes after which assent's replicas write a checkpoint by default.
    snapshot_threshold = 240_000
    tuning = f"in-memory map; one entry per write; a snapshot every {snapshot_threshold:,} entries"

    def __init__(self, tls=False):
        super().__init__(tls)
        self.load = [self.cluster.build.program("peer-load"), "floor"]

    def version(self):
        return parse_version(command_output("pkg-config", "--modversion", "raft"))

    def start(self):
        members = [f"{self.cluster[node].address}:{self.peer_port}" for node in SERVERS]
        for node in SERVERS:
            arguments = [str(node), STATE, str(self.snapshot_threshold), self.address(node)]
            self.run(node, [self.load[0], "serve-libraft", *arguments, *members])
        self.wait_started()

    def warm_up(self):
        """Writes every key once. The client has no reads, so a `mix` of only writes follows."""
        self.measure("mix", "--ratio", 1, "-n", 1000, "-w", 0, "-d", 1, timeout=WARM_UP_TIMEOUT_S)

    def leader(self):
        for node, process in self.processes.items():
            if process.alive and "role: leader" in "".join(process.log_tail(1)):
                return node
        return None


class LibraftDefaults(Libraft):
    """Like Libraft, but with the library's default of a snapshot every 1,024 entries."""

    name = "libraft-defaults"
    snapshot_threshold = 0
    tuning = "in-memory map; one entry per write"


class Redis(System):
    name = "redis"
    skips = ("failover", *FOLLOWER_WRITE_LOADS)
    port = 6379
    packages = {"redis-server": "redis-server"}
    write_guarantee = "the master has synced it and one replica has received it"
    read_guarantee = "may be stale"
    tuning = "appendfsync always; SET, then WAIT 1"

    def __init__(self, tls=False):
        super().__init__(tls)
        self.load = [self.cluster.build.program("peer-load"), "redis"]

    def version(self):
        return parse_version(command_output("redis-server", "--version"))

    def start(self):
        for node in SERVERS:
            argv = [
                "redis-server",
                "--port",
                "6379",
                "--bind",
                self.cluster[node].address,
                "--protected-mode",
                "no",
                "--dir",
                STATE,
                "--appendonly",
                "yes",
                "--appendfsync",
                "always",
                "--save",
                "",
            ]
            self.run(
                node, argv + (["--replicaof", self.cluster[1].address, "6379"] if node != 1 else [])
            )
        wait_for(
            lambda: self.query(1, "INFO replication\r\n").count("state=online") == 2,
            60,
            "two replicas",
            interval=0.2,
        )

    def leader(self):
        return 1

    def measure(self, *arguments, **options):
        """Opens one connection per outstanding write, because WAIT blocks its connection."""
        words = [str(argument) for argument in arguments]
        if "-c" in words or (words[0] == "get" and "--no-preload" in words):
            return super().measure(*words, **options)
        number = words[words.index("-n") + 1] if "-n" in words else "64"
        return super().measure(*words, "-c", min(int(number), 1000), **options)


SYSTEMS = {
    system.name: system
    for system in (
        Assent,
        AssentCpg,
        AssentMachine,
        Libraft,
        LibraftDefaults,
        Etcd,
        ZooKeeper,
        Redis,
        Floor,
        StoringFloor,
    )
}
