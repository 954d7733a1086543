"""Runs assent-etcd on a test cluster.

The module also has a client for etcd's JSON API, and runs Debian's etcd as a reference.
"""

import base64
import http.client
import json
import os
import signal
import socket
from contextlib import ExitStack, closing, contextmanager

from .arbiters import Arbiters
from .cluster import Cluster
from .process import Process
from .wait import wait_for

CONFIG = "/etc/corosync/assent-etcd.conf"
# The group is named kv because Host.ctl() uses that group by default.
GROUP = "\nkv {\napplication: attached\ndigest_every: 50\nwrite: key:*\n}\n"
EVERYTHING = {"key": "AA==", "range_end": "AA=="}
LONG_TIMEOUT = "timeout_ms: 20000\n"


def format_config(directory, lines):
    """Returns the text of a file for `assent-etcd --config` that serves the group kv."""
    return f"assent-etcd {{\ngroup: kv\ndirectory: {directory}\n{lines}\n}}\n"


def text(value):
    return base64.b64encode(value.encode() if isinstance(value, str) else value).decode()


class Refused(ValueError):
    def __init__(self, status, reply):
        super().__init__(f"{status} {reply}")
        self.code, self.message = reply["code"], reply.get("message", "")


class Client:
    """An etcd client that connects from a host. Its sockets are owned by the Unix user `uid`."""

    def __init__(self, host, port=2379, address="127.0.0.1", uid=0, token=None, tls=None):
        self.host, self.endpoint, self.uid, self.token, self.tls = (
            host,
            (address, port),
            uid,
            token,
            tls,
        )
        self._http = None

    def connect(self):
        connection = self.host.namespaces.socket(
            socket.AF_INET6 if ":" in self.endpoint[0] else socket.AF_INET
        )
        os.fchown(connection.fileno(), self.uid, -1)
        connection.settimeout(30)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.connect(self.endpoint)
        return (
            self.tls.wrap_socket(connection, server_hostname=self.endpoint[0])
            if self.tls
            else connection
        )

    def _post(self, connection, path, body):
        if not connection:
            connection = http.client.HTTPConnection(*self.endpoint)
            connection.sock, connection.auto_open = self.connect(), False
        connection.request(
            "POST",
            path if path.startswith("/") else "/v3/" + path,
            body if isinstance(body, str) else json.dumps(body),
            {"Authorization": self.token} if self.token else {},
        )
        return connection, connection.getresponse()

    def request(self, path, body):
        """Sends a request and returns (HTTP status, parsed response).

        Raises OSError if the connection fails. The next call then reconnects.
        """
        connection, self._http = self._http, None
        try:
            connection, response = self._post(connection, path, body)
            reply = json.loads(response.read())
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error
        self._http = None if response.will_close else connection
        return response.status, reply

    def call(self, path, **body):
        status, reply = self.request(path, body)
        if status != 200:
            raise Refused(status, reply)
        return reply

    def put(self, key, value="", **options):
        """Stores a key and returns the revision of the write."""
        return int(
            self.call("kv/put", key=text(key), value=text(value), **options)["header"]["revision"]
        )

    def get(self, key):
        entries = self.call("kv/range", key=text(key)).get("kvs")
        return base64.b64decode(entries[0].get("value", "")).decode() if entries else None

    def hold(self, key, ttl_s):
        """Stores `key` under a new lease and returns the lease ID."""
        lease = self.call("lease/grant", TTL=ttl_s)["ID"]
        self.put(key, "held", lease=lease)
        return lease

    def renew(self, lease):
        """Renews a lease and returns whether it still exists."""
        return "TTL" in self.call("lease/keepalive", ID=lease)["result"]

    def watch(self, **request):
        """Yields the results of a watch until the server ends it."""
        try:
            connection, response = self._post(None, "watch", {"create_request": request})
            with closing(connection), response:
                if response.status != 200:
                    raise Refused(response.status, json.loads(response.read()))
                assert (
                    connection.sock
                ), "the connection has no socket, which Patroni needs to cancel a watch"
                for line in response:
                    if "error" in (message := json.loads(line)):
                        raise ValueError(f"the watch has failed: {message}")
                    yield message["result"]
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error

    def get_page(self, path):
        """Sends a GET request and returns (HTTP status, body)."""
        with closing(http.client.HTTPConnection(*self.endpoint)) as connection:
            connection.sock = self.connect()
            try:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
            except http.client.HTTPException as error:
                raise OSError(repr(error)) from error

    def log_in(self, name, password):
        """Authenticates, and sends the token with all later requests."""
        self.token = None
        self.token = self.call("auth/authenticate", name=name, password=password)["token"]
        return self

    def add_user(self, name, password, prefix=None, permission="READWRITE"):
        """Adds a user with a role of the same name, which covers all keys with `prefix`."""
        self.call("auth/user/add", name=name, password=password)
        self.call("auth/role/add", name=name)
        self.call("auth/user/grant", user=name, role=name)
        if prefix is not None:
            end = prefix[:-1] + chr(ord(prefix[-1]) + 1) if prefix else "\0"
            keys = {"key": text(prefix or "\0"), "range_end": text(end)}
            self.call("auth/role/grant", name=name, perm={"permType": permission, **keys})

    def enable_auth(self):
        """Enables authentication, and logs in as root with the password "root"."""
        self.add_user("root", "root")
        self.call("auth/enable")
        return self.log_in("root", "root")

    def wait_ready(self):
        """Waits until the node answers linearizable reads. This needs no credentials."""
        wait_for(
            lambda: self.get_page("/health?exclude=NOSPACE")[0] == 200,
            60,
            f"a response from {self.endpoint} of host {self.host.node}",
            interval=0.05,
        )
        return self


def logged(process):
    with open(process.log, errors="replace") as log:
        return log.read()


class Server(Process):
    """An assent-etcd process that remembers whether it has crashed."""

    def __init__(self, host, options=("-c", CONFIG)):
        log = f"{host.directory}/log/assent-etcd.log"
        argv = [host.build.program("assent-etcd"), *options]
        super().__init__(f"assent-etcd of node {host.node}", host.namespaces, argv, log)
        self._fatal_signal = None

    def start(self):
        self._record_fatal_signal()
        super().start()

    def _record_fatal_signal(self):
        if (self.exit_code or 0) < 0 and -self.exit_code not in (signal.SIGKILL, signal.SIGTERM):
            self._fatal_signal = signal.Signals(-self.exit_code)

    def assert_no_crash(self):
        self._record_fatal_signal()
        assert not self._fatal_signal, f"{self.name} crashed with {self._fatal_signal.name}"
        for report in ("Traceback", "Sanitizer") if os.path.exists(self.log) else ():
            assert report not in logged(self), f"{self.name} logged a {report} report"


class Pair:
    """Two nodes with assent-etcd and one arbiter. Use it as a context manager.

    `config(host)` returns additional settings for the file that a host passes to --config.
    """

    def __init__(self, config=lambda host: "", assent="", group=GROUP, **options):
        self._config, self._options = config, dict(
            options, assent=Arbiters.conf(1) + group + assent
        )
        self._stack = ExitStack()
        self.servers = {}

    def __enter__(self):
        with ExitStack() as stack:
            self.cluster = stack.enter_context(Cluster(2, **self._options))
            self.arbiters = stack.enter_context(Arbiters(self.cluster, 1))
            stack.push(self._stop_servers)
            for host in self.cluster:
                self.configure(host, self._config(host))
                self.servers[host.node] = Server(host)
                self.servers[host.node].start()
            self.arbiters.start(self.cluster.start())
            self.wait_healthy()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *error):
        return self._stack.__exit__(*error)

    def _stop_servers(self, failed, *_):
        for server in self.servers.values():
            server.kill()
            if failed:
                print(f"==== {server.name}\n" + "".join(server.log_tail(25)))
        for server in self.servers.values():
            server.assert_no_crash()

    @staticmethod
    def configure(host, lines):
        host.write_secret("assent-etcd.conf", format_config("/var/lib/db", lines).encode())

    def run(self, host, *arguments, **options):
        """Runs assent-etcd with the given arguments and returns the completed process."""
        argv = ["env", f"PATH={self.cluster.build.search_path()}", *self.servers[host.node].argv]
        return host.namespaces.run([*argv, *arguments], timeout=90, **options)

    def wait_healthy(self):
        """Waits until both replicas are healthy and answer linearizable reads."""
        self.arbiters.wait_agreed(60)
        for host in self.cluster:
            wait_for(
                lambda host=host: host.status()["application"]["state"] == "healthy",
                60,
                f"assent-etcd of node {host.node}",
            )
        for host in self.cluster:
            wait_for(
                lambda host=host: Client(host).call("kv/range", key=text("ready")),
                60,
                f"a read on node {host.node}",
                0.1,
            )


@contextmanager
def configured_servers(cluster):
    """Yields a Server for each host, without starting it."""
    for host in cluster:
        Pair.configure(host, LONG_TIMEOUT)
    servers = [Server(host) for host in cluster]
    try:
        yield servers
    finally:
        for server in servers:
            server.kill()
            print(f"==== {server.name}\n" + "".join(server.log_tail(25)))


@contextmanager
def real_etcd(host, port=23790, snapshot=None, program="etcd"):
    """Starts Debian's etcd as a single member on `host` and yields a client for it.

    The file `snapshot` is checked and restored first.
    """
    for command in (["status"], ["restore", "--data-dir=/run/etcd"]) if snapshot else ():
        host.namespaces.run(["etcdctl", "snapshot", *command, snapshot], timeout=60)
    url = f"http://127.0.0.1:{port}"
    process = Process(
        "etcd",
        host.namespaces,
        [
            program,
            "--data-dir",
            "/run/etcd",
            "--listen-client-urls",
            url,
            "--advertise-client-urls",
            url,
        ],
        f"{host.directory}/log/etcd.log",
    )
    process.start()
    try:
        yield Client(host, port).wait_ready()
        process.stop()
    finally:
        process.kill()


def assert_compacted(client, revision):
    _, response = client.request("kv/range", {**EVERYTHING, "revision": revision})
    assert "has been compacted" in response.get("message", ""), response
