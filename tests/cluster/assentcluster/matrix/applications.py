"""The adapters that present each application to the test matrix as a map from keys to values."""

import base64
import itertools
import json
import os
from abc import ABC, abstractmethod

from .. import etcd, example
from ..etcd_grpc import etcdctl
from ..process import Process
from ..wait import wait_for
from .disks import APPLICATION_DISK, LEDGER_DISK

REQUEST_TIMEOUT_S = 10


class RequestFailed(OSError):
    """A request was refused or was not answered. A write may still take effect."""


class Application(ABC):
    """An application of the group kv.

    Each request goes through `host`, and raises OSError if it fails. Any thread may send requests.
    """

    # The directory of the application's files on each host.
    directory = f"{APPLICATION_DISK}/data"
    # The part of that directory that contains the data.
    store_subdirectory = ""
    # False if the application runs inside assentd.
    is_attached = True
    # The settings of the group.
    settings = "application: attached\ndigest_every: 16\n"
    # False if a restore cannot undo what the application has done with a write.
    has_store = True
    # The operations that do not apply.
    excluded_operations = frozenset()
    # False if the application has neither leases nor timers. Otherwise it has two more methods.
    # hold(host, key, value, ttl_s) stores a key that expires, and returns a lease for
    # renew(host, lease). A renewal may use the disk reserve.
    has_leases = True
    # True if a restore must assume that a client relies on any lease as a lock.
    counts_all_leases_as_locks = False
    # True if damage to the largest file is found only after the start. The process then exits once.
    verifies_in_background = False

    def __init__(self, build):
        """Raises FileNotFoundError if the application has not been built."""
        self.build = build
        self.timeout_s = REQUEST_TIMEOUT_S

    @abstractmethod
    def create_process(self, host):
        """Returns the Process that keeps the replica of `host`, without starting it."""

    @abstractmethod
    def put(self, host, key, value):
        """Stores a key with an ordinary write."""

    @abstractmethod
    def delete(self, host, key):
        """Deletes a key with a write that may use the disk reserve."""

    @abstractmethod
    def read(self, host, level):
        """Returns all keys and values. `level` is "linearizable" or "local"."""

    @abstractmethod
    def take_fencing_number(self, host):
        """Returns a new fencing number. The master has changed since the previous call."""

    def wait_ready(self, host):
        """Waits until the application accepts connections, if it has a listener of its own."""

    def describe_replica(self, host):
        """Returns everything that must be equal on all replicas."""
        return self.read(host, "local")

    def _run_ctl(self, host, *arguments, **options):
        result = host.ctl(*arguments, timeout=self.timeout_s, limit=60, **options)
        if result.rc != 0:
            raise RequestFailed(str(result))
        return result


def make_process(host, argv, env=None):
    log = f"{host.directory}/log/application.log"
    return Process(f"the application of node {host.node}", host.namespaces, argv, log, env)


class Kv(Application):
    directory = f"{LEDGER_DISK}/kv/kv"
    is_attached = False
    settings = ""
    counts_all_leases_as_locks = True

    def create_process(self, host):
        return host.daemon

    def put(self, host, key, value):
        self._run_ctl(host, "put", key, "-", input=value)

    def delete(self, host, key):
        self._run_ctl(host, "del", key)

    def read(self, host, level):
        entries = self._run_ctl(host, "scan", "--level", level).json["entries"]
        return {entry["key"]: entry["value"] for entry in entries}

    def take_fencing_number(self, host):
        command = ("lock", "fence", "printenv", "ASSENT_FENCING_NUMBER")
        return int(self._run_ctl(host, *command, as_json=False).out)

    def hold(self, host, key, value, ttl_s):
        lease = self._run_ctl(host, "lease", "grant", "--ttl", ttl_s, as_json=False).out.strip()
        self._run_ctl(host, "put", "--lease", lease, key, value)
        return lease

    def renew(self, host, lease):
        self._run_ctl(host, "lease", "renew", lease)


class Machine(Application):
    def __init__(self, build):
        super().__init__(build)
        self._api = example.python_binding(build, "assent.machine")

    def create_process(self, host):
        program = os.path.join(os.path.dirname(__file__), "machine.py")
        argv = ["/usr/bin/python3", program, self.directory]
        return make_process(host, argv, self.build.python_environment())

    def _call(self, host, *arguments, level="linearizable"):
        options = {"address": host.unix_socket, "timeout": self.timeout_s}
        try:
            with self._api.Client(object, "kv", **options) as client:
                return (client.call if level == "linearizable" else client.call_local)(*arguments)
        except self._api.CallError as error:
            raise RequestFailed(f"{arguments[0]} on node {host.node}: {error!r}") from None

    def put(self, host, key, value):
        self._call(host, "put", key, value)

    def delete(self, host, key):
        self._call(host, "delete", key)

    def read(self, host, level):
        return self._call(host, "read", level=level)

    def take_fencing_number(self, host):
        return wait_for(lambda: self._call(host, "get_fencing_number"), 30, "the master task")

    def hold(self, host, key, value, ttl_s):
        self._call(host, "hold", key, value, ttl_s)
        return key, ttl_s

    def renew(self, host, lease):
        self._call(host, "renew", *lease)


class Etcd(Application):
    verifies_in_background = True
    counts_all_leases_as_locks = True

    def __init__(self, build):
        super().__init__(build)
        self._program = build.program("assent-etcd")

    def create_process(self, host):
        path = "/run/assent-etcd.conf"
        with open(host.namespaces.path(path), "w", encoding="ascii") as file:
            os.fchmod(file.fileno(), 0o600)
            file.write(
                etcd.format_config(self.directory, f"timeout_ms: {REQUEST_TIMEOUT_S * 1000}")
            )
        return make_process(host, [self._program, "-c", path])

    def _call(self, host, path, **request):
        try:
            return etcd.Client(host).call(path, **request)
        except etcd.Refused as error:
            raise RequestFailed(f"{path} on node {host.node}: {error}") from None

    def put(self, host, key, value, **options):
        return self._call(host, "kv/put", key=etcd.text(key), value=etcd.text(value), **options)

    def delete(self, host, key):
        self._call(host, "kv/deleterange", key=etcd.text(key))

    def read(self, host, level):
        if level == "local":
            reply = self._read_serializable(host)
        else:
            reply = self._call(host, "kv/range", **etcd.EVERYTHING)
        return {
            base64.b64decode(entry["key"]).decode(): base64.b64decode(entry["value"]).decode()
            for entry in reply.get("kvs", [])
        }

    # This uses gRPC, because assent-etcd makes every read over JSON linearizable.
    def _read_serializable(self, host):
        options = ("--consistency=s", "--write-out=json", f"--command-timeout={self.timeout_s}s")
        result = etcdctl(host, "get", "", "--prefix", *options, check=False)
        if result.returncode != 0:
            raise RequestFailed(result.stderr)
        return json.loads(result.stdout)

    def wait_ready(self, host):
        etcd.Client(host).wait_ready()

    def describe_replica(self, host):
        reply = self._call(host, "maintenance/hashkv")
        return reply["hash"], reply["header"]["revision"]

    def take_fencing_number(self, host):
        revision = int(self.put(host, "fence", "taken")["header"]["revision"])
        self.delete(host, "fence")
        return revision

    def hold(self, host, key, value, ttl_s):
        lease = self._call(host, "lease/grant", TTL=ttl_s)["ID"]
        self.put(host, key, value, lease=lease)
        return lease

    def renew(self, host, lease):
        assert "TTL" in self._call(host, "lease/keepalive", ID=lease)["result"], "the lease expired"


class Sqlite(Application):
    store_subdirectory = "store"
    has_leases = False

    def __init__(self, build):
        super().__init__(build)
        self._program = build.program("sqlite")
        self._client = [build.program("assent-test-sqlite"), "-g", "kv"]

    def create_process(self, host):
        return make_process(host, [self._program, "kv", self.directory])

    def put(self, host, key, value):
        sql = "CREATE TABLE IF NOT EXISTS map (key TEXT PRIMARY KEY, value TEXT);"
        sql += f" REPLACE INTO map VALUES ('{key}', '{value}')"
        self._run_ctl(host, "write", input=sql)

    def delete(self, host, key):
        sql = f"DELETE FROM map WHERE key = '{key}'"
        result = host.run(*self._client, "-r", "write", sql, timeout=60, check=False)
        if result.returncode != 0:
            raise RequestFailed(result.stderr)

    def read(self, host, level):
        try:
            options = {"input": "SELECT * FROM map", "as_json": False}
            rows = self._run_ctl(host, "read", "--level", level, **options).out.split()
            return dict(row.split("|") for row in rows)
        except RequestFailed as error:
            if "no such table" in str(error):
                return {}
            raise

    def take_fencing_number(self, host):
        return int(self._run_ctl(host, "write", input="SELECT 1", as_json=False).out.split()[-1])


class Subscriber(Application):
    """A node has a key if its subscriber has received the message, or a gap in its place.

    The subscribers record their events outside the disks, so no operation can undo a delivery.
    """

    settings = "application: subscribers\n"
    has_leases = False
    has_store = False
    excluded_operations = frozenset(
        {"lose_application_directory", "damage_file", "fill_ledger_disks", "control"}
    )

    def __init__(self, build):
        super().__init__(build)
        self._serial = itertools.count(1)
        self._processes = {}
        # The index of each message that is known to be confirmed, by its serial, verb and key.
        self._indexes = {}

    def create_process(self, host):
        program = os.path.join(os.path.dirname(__file__), "subscriber.py")
        argv = ["/usr/bin/python3", program, f"{host.directory}/log/events"]
        self._processes[host] = make_process(host, argv, self.build.python_environment())
        return self._processes[host]

    @staticmethod
    def _read_events(host):
        with open(f"{host.directory}/log/events", encoding="ascii") as file:
            return [line.split() for line in file if line.endswith("\n")]

    def wait_ready(self, host):
        joined = ["joined", str(self._processes[host].pid)]
        wait_for(lambda: joined in self._read_events(host), 60, "the subscriber to join")

    def _send(self, host, acks, verb, key, value=""):
        message = (str(next(self._serial)), verb, key)
        result = self._run_ctl(host, "send", "--acks", acks, "-", input=" ".join([*message, value]))
        self._record_index(message, result.json["index"])
        return message

    def _send_barrier(self, host):
        """After a restore, the subscriber must first join again."""
        wait_for(
            lambda: any(
                member["node"] == host.node and member["pid"]
                for member in self.describe_replica(host)["members"]
            ),
            60,
            "the subscriber to be a member",
        )
        return self._send(host, "local", "barrier", "-")

    def _record_index(self, message, index):
        assert self._indexes.setdefault(message, index) == index, f"{message} has two positions"

    def put(self, host, key, value):
        self._send(host, "none", "put", key, value)

    def delete(self, host, key):
        self._send(host, "none", "delete", key)

    def read(self, host, level):
        """A subscriber that has acknowledged a new message must have received all earlier ones."""
        if level == "linearizable":
            self._send_barrier(host)
        received, covered, previous_index = set(), set(), 0
        for kind, *words in self._read_events(host):
            if kind == "joined":
                previous_index = 0
            elif kind == "gap":
                first, last = map(int, words)
                covered |= {
                    item for item, at in self._indexes.copy().items() if first <= at <= last
                }
            else:
                index, is_marked, message = int(words[0]), words[2] == "1", tuple(words[3:])
                assert index > previous_index, f"node {host.node} received {message} out of order"
                assert is_marked or message not in received, f"{message} is repeated without a mark"
                self._record_index(message, index)
                received.add(message)
                previous_index = index
        return {key: "" for _, verb, key in received | covered if verb == "put"}

    def describe_replica(self, host):
        """Omits the backlogs' sizes, which include records that only one node's ledger has."""
        table = self._run_ctl(host, "member", "list").json
        for member in table["members"]:
            del member["backlog_bytes"]
        return table

    def take_fencing_number(self, host):
        message = self._send_barrier(host)
        return next(int(line[2]) for line in self._read_events(host) if tuple(line[4:]) == message)


APPLICATIONS = {
    "kv": Kv,
    "machine": Machine,
    "etcd": Etcd,
    "sqlite": Sqlite,
    "subscriber": Subscriber,
}
