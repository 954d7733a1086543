"""Runs a Kubernetes control plane on the two hosts of an assent-etcd pair.

There is no kubelet, so Pods are created and scheduled, but never started.
"""

import http.client
import itertools
import json
import os
import resource
import shutil
import ssl
import subprocess
import sys
import threading
import time
from collections import Counter

from .build import CACHE
from .etcd import Client
from .process import Process
from .wait import wait_for

KUBERNETES_VERSION = "1.34"
STORE_PORT = 2378
API_PORT = 6443
ETCD_CLIENT_NAME = "kube-apiserver-etcd-client"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
NODE_NAME = "worker"
WRITE_INTERVAL_S = 0.03


def find_programs():
    """Returns the directory of Kubernetes' programs, and installs them if necessary."""
    if directory := os.environ.get("KUBERNETES_BIN"):
        return os.path.realpath(directory)
    prefix = f"{CACHE}/kubernetes-{KUBERNETES_VERSION}"
    if not os.path.exists(f"{prefix}/bin/kubeadm"):
        if not shutil.which("micromamba"):
            sys.exit("cannot download Kubernetes: install micromamba, or set KUBERNETES_BIN")
        subprocess.run(
            ["micromamba", "create", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge"]
            + [f"kubernetes-{part}={KUBERNETES_VERSION}" for part in ("server", "node", "client")],
            check=True,
        )
    return f"{prefix}/bin"


class Certificates:
    """A certificate authority and the certificates that it has issued, stored in `directory`."""

    def __init__(self, directory):
        self.directory = directory
        self._issue("ca", "/CN=test authority")
        for name, subject, extensions in (
            (
                "server",
                "/CN=server",
                ["extendedKeyUsage=serverAuth", "subjectAltName=IP:127.0.0.1"],
            ),
            ("etcd-client", f"/CN={ETCD_CLIENT_NAME}", ["extendedKeyUsage=clientAuth"]),
            ("admin", "/O=system:masters/CN=admin", ["extendedKeyUsage=clientAuth"]),
        ):
            options = ["-CA", self.certificate("ca"), "-CAkey", self.key("ca")]
            for extension in ["basicConstraints=critical,CA:FALSE", *extensions]:
                options += ["-addext", extension]
            self._issue(name, subject, *options)

    def certificate(self, name):
        return f"{self.directory}/{name}.crt"

    def key(self, name):
        return f"{self.directory}/{name}.key"

    def _issue(self, name, subject, *options):
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", subject]
            + ["-addext", "keyUsage=digitalSignature" + (",keyCertSign" if name == "ca" else "")]
            + ["-keyout", self.key(name), "-out", self.certificate(name), *options],
            capture_output=True,
            check=True,
        )

    def make_context(self, name):
        """Returns a TLS client context that presents the certificate `name`."""
        context = ssl.create_default_context(cafile=self.certificate("ca"))
        context.load_cert_chain(self.certificate(name), self.key(name))
        return context

    def make_store_config(self, _host):
        """Returns the settings of assent-etcd that admit the API server."""
        return (
            f"tls_listen: 127.0.0.1:{STORE_PORT}\n"
            f"tls_certificate: {self.certificate('server')}\n"
            f"tls_key: {self.key('server')}\n"
            f"tls_client_ca: {self.certificate('ca')}\n"
            f"tls_client_names: {ETCD_CLIENT_NAME}\n"
        )


class ApiError(OSError):
    """A request failed or the API server refused it."""


class ApiClient:
    """A client of one host's API server. Use each instance in only one thread."""

    def __init__(self, host, context):
        self._connector = Client(host, API_PORT, tls=context)
        self._http = None

    def request(self, method, path, body=None):
        """Returns the response, parsed if it is JSON. Raises ApiError and never retries."""
        connection, self._http = self._http, None
        try:
            if not connection:
                connection = http.client.HTTPConnection("127.0.0.1", API_PORT)
                connection.sock, connection.auto_open = self._connector.connect(), False
            connection.request(
                method, path, body and json.dumps(body), {"Content-Type": "application/json"}
            )
            response = connection.getresponse()
            content = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise ApiError(repr(error)) from error
        self._http = None if response.will_close else connection
        reply = json.loads(content) if content.startswith("{") else content
        if response.status >= 300:
            message = reply["message"] if isinstance(reply, dict) else reply
            lines = [line for line in message.splitlines() if not line.startswith("[+]")]
            raise ApiError(f"HTTP {response.status}: {' '.join(lines)[:200]}")
        return reply

    def create_config_map(self, name, size=1000):
        """Creates a ConfigMap with `size` bytes of data and returns its resource version."""
        body = {"metadata": {"name": name}, "data": {"value": "x" * size}}
        return int(self.request("POST", CONFIG_MAPS, body)["metadata"]["resourceVersion"])

    def list_config_maps(self):
        """Returns a dictionary that maps the name of each ConfigMap to its resource version."""
        return {
            item["metadata"]["name"]: int(item["metadata"]["resourceVersion"])
            for item in self.request("GET", CONFIG_MAPS)["items"]
        }


class Writer:
    """Creates ConfigMaps through one API server in a thread. Use it as a context manager."""

    def __init__(self, plane, node):
        self._plane, self._client = plane, plane.connect(node)
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        # The times (time.monotonic) at which writes were acknowledged.
        self._times = []
        self._errors = Counter()

    def __enter__(self):
        self._thread.start()
        self.wait_writes(10)
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._thread.join()

    def _run(self):
        while not self._stopping.wait(WRITE_INTERVAL_S):
            try:
                self._plane.write_object(self._client)
                self._times.append(time.monotonic())
            except ApiError as error:
                self._errors[str(error)] += 1

    def wait_writes(self, count):
        """Waits until `count` more writes have been acknowledged."""
        target = len(self._times) + count
        wait_for(lambda: len(self._times) >= target, 120, f"{count} acknowledged writes", 0.1)

    def describe(self):
        """Returns the longest pause and the errors. Call it after the thread has stopped."""
        pause_s = max(later - earlier for earlier, later in itertools.pairwise(self._times))
        errors = "; ".join(f"{count} times {error}" for error, count in self._errors.items())
        return (
            f"longest pause {pause_s:.2f} s in {len(self._times)} writes, "
            f"errors: {errors or 'none'}"
        )


def measure_resident_mib(process):
    with open(f"/proc/{process.pid}/statm", encoding="ascii") as statm:
        return int(statm.read().split()[1]) * resource.getpagesize() / 2**20


class ControlPlane:
    """The API servers, controller managers and schedulers. Use it as a context manager.

    `programs` is the directory of Kubernetes' programs. Nothing runs until it is started.
    """

    def __init__(self, pair, programs, certificates):
        self.pair, self.cluster = pair, pair.cluster
        # Maps the name of each acknowledged ConfigMap to its resource version.
        self.acknowledged = {}
        self._programs, self._certificates = programs, certificates
        self._context = certificates.make_context("admin")
        self._numbers = itertools.count(1)
        self._powered_off = set()
        kubeconfig = self._write_kubeconfig()
        self.api_servers = {host.node: self._make_api_server(host) for host in self.cluster}
        self._controllers = {
            host.node: [
                self._make_process(host, name, {"kubeconfig": kubeconfig, "secure-port": 0})
                for name in ("kube-controller-manager", "kube-scheduler")
            ]
            for host in self.cluster
        }

    def __enter__(self):
        return self

    def __exit__(self, failed, *_):
        for node, api_server in self.api_servers.items():
            for process in (*self._controllers[node], api_server):
                process.kill()
            if failed:
                print(f"==== {api_server.name}\n" + "".join(api_server.log_tail(5)))

    def _make_process(self, host, program, options):
        return Process(
            f"{program} of node {host.node}",
            host.namespaces,
            [os.path.join(self._programs, program)]
            + [f"--{name}={value}" for name, value in options.items()],
            f"{host.directory}/log/{program}.log",
        )

    def _make_api_server(self, host):
        certificate, key = self._certificates.certificate, self._certificates.key
        options = {
            "etcd-servers": f"https://127.0.0.1:{STORE_PORT}",
            "etcd-cafile": certificate("ca"),
            "etcd-certfile": certificate("etcd-client"),
            "etcd-keyfile": key("etcd-client"),
            # The default of five minutes would leave most events without a compaction.
            "etcd-compaction-interval": "20s",
            "advertise-address": host.address,
            "secure-port": API_PORT,
            "tls-cert-file": certificate("server"),
            "tls-private-key-file": key("server"),
            "client-ca-file": certificate("ca"),
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": key("server"),
            "service-account-signing-key-file": key("server"),
            "service-cluster-ip-range": "10.96.0.0/24",
        }
        return self._make_process(host, "kube-apiserver", options)

    def _write_kubeconfig(self):
        certificate, key = self._certificates.certificate, self._certificates.key
        cluster = {
            "server": f"https://127.0.0.1:{API_PORT}",
            "certificate-authority": certificate("ca"),
        }
        user = {"client-certificate": certificate("admin"), "client-key": key("admin")}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": user}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        path = os.path.join(self.cluster.directory, "kubeconfig")
        with open(path, "w", encoding="ascii") as file:
            json.dump(config, file)
        return path

    def connect(self, node):
        return ApiClient(self.cluster[node], self._context)

    def write_object(self, client, size=1000):
        """Creates a ConfigMap through `client` and records it if it is acknowledged."""
        name = f"object-{next(self._numbers)}"
        self.acknowledged[name] = client.create_config_map(name, size)

    def register_node(self, node):
        """Creates a Node object through the host `node`, so that Pods can be scheduled."""
        body = {"metadata": {"name": NODE_NAME}, "status": {"capacity": {"pods": "10000"}}}
        self.connect(node).request("POST", "/api/v1/nodes", body)

    def _list_store_processes(self, node):
        host = self.cluster[node]
        return [host.corosync, host.daemon, self.pair.servers[node]]

    def power_off(self, *nodes):
        """Silences the hosts, so that no connection is reset, and kills their processes."""
        for node in nodes:
            self.cluster.switch.cut(node)
            self._powered_off.add(node)
        for node in nodes:
            store = reversed(self._list_store_processes(node))
            for process in (*store, self.api_servers[node], *self._controllers[node]):
                process.kill()
            self.cluster[node].erase_watermarks()

    def boot(self, *nodes):
        """Reconnects the hosts, and starts their stores and API servers unless they run."""
        self._powered_off -= set(nodes)
        self.cluster.switch.heal()
        for node in self._powered_off:
            self.cluster.switch.cut(node)
        for node in nodes:
            start_stopped([*self._list_store_processes(node), self.api_servers[node]])

    def wait_ready(self, node):
        """Waits for an API server. Restarts it if it has given up on the store."""

        def is_ready():
            start_stopped([self.api_servers[node]])
            return self.connect(node).request("GET", "/readyz") == "ok"

        wait_for(is_ready, 240, f"the API server of node {node} to be ready", 0.5)

    def check_objects(self, node):
        """Checks that an API server lists all acknowledged objects with their resource versions."""
        listed = wait_for(self.connect(node).list_config_maps, 60, "a list of ConfigMaps", 0.5)
        wrong = [name for name, version in self.acknowledged.items() if listed.get(name) != version]
        assert not wrong, f"node {node} has lost or changed {len(wrong)} objects: {wrong[:5]}"
        return listed

    def check_controllers(self, *nodes):
        """Checks that a new Deployment gets its ReplicaSet and that its Pods are scheduled.

        The controllers on `nodes` are restarted as needed, because they exit when they lose their
        leader election.
        """
        name, replicas = f"deployment-{next(self._numbers)}", 3
        labels = {"app": name}
        pod = {
            "containers": [{"name": "main", "image": "unused"}],
            # The Node is tainted, because it has no kubelet.
            "tolerations": [{"operator": "Exists"}],
        }
        spec = {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        }
        client, apps = self.connect(nodes[0]), "/apis/apps/v1/namespaces/default"
        client.request("POST", f"{apps}/deployments", {"metadata": {"name": name}, "spec": spec})

        def list_items(path):
            return client.request("GET", f"{path}?labelSelector=app%3D{name}")["items"]

        def is_scheduled():
            for node in nodes:
                start_stopped(self._controllers[node])
            pods = list_items("/api/v1/namespaces/default/pods")
            return [pod["spec"].get("nodeName") for pod in pods] == [NODE_NAME] * replicas

        wait_for(is_scheduled, 180, f"the Pods of {name} to be scheduled", 0.5)
        assert len(list_items(f"{apps}/replicasets")) == 1, f"{name} needs exactly one ReplicaSet"


def start_stopped(processes):
    for process in processes:
        if not process.alive:
            process.start()
