"""Runs the programs in examples/ as attached applications, and loads the Python binding."""

import importlib
import os
import struct
import sys

from .build import TEST_DIRECTORY, TOP
from .cluster import Cluster
from .process import Process
from .wait import wait_for

SOCKET = "/run/assent/assentd.sock"
BINDING = os.path.join(TOP, "bindings/python")
COUNTER = os.path.join(TEST_DIRECTORY, "counter.py")


def attached_cluster(assent="", group_settings="", **options):
    """Returns a cluster whose group kv is served by attached applications."""
    group = f"groups: kv\nkv {{\napplication: attached\n{group_settings}}}"
    return Cluster(assent=assent + group, **options)


def library(build):
    return os.path.join(build.library_directory, "libassent.so")


def python_binding(build, module="assent"):
    """Imports and returns a module of the binding, bound to the library of `build`."""
    os.environ["ASSENT_LIBRARY"] = library(build)
    sys.path.insert(0, BINDING)
    return importlib.import_module(module)


class Example:
    """Runs one program as the application of group kv on every host.

    `serve(store_path)` returns the command line. Use the object as a context manager, nested inside
    that of the cluster.
    """

    def __init__(self, cluster, name, serve, env=None, pipe_stdin=False):
        self.cluster = cluster
        self.name = name
        self.store = {host.node: os.path.join(host.directory, f"{name}.store") for host in cluster}
        self.by_node = {
            host.node: Process(
                f"{name} of node {host.node}",
                host.namespaces,
                serve(self.store[host.node]),
                os.path.join(host.directory, f"log/{name}.log"),
                env=env,
                pipe_stdin=pipe_stdin,
            )
            for host in cluster
        }

    def __enter__(self):
        for process in self.by_node.values():
            process.start()
        return self

    def __exit__(self, kind, value, trace):
        for process in self.by_node.values():
            process.kill()
            if kind:
                sys.stdout.write(
                    f"==== {process.name}, {process.log}\n" + "".join(process.log_tail(10))
                )

    def restart(self, node):
        self.by_node[node].kill()
        self.by_node[node].start()

    def client(self, host, *arguments, timeout=15):
        """Runs the example program as a client on `host` and returns the completed process."""
        program = self.cluster.build.program(self.name)
        return host.namespaces.run(
            [program, "-s", SOCKET, "-g", "kv", *arguments], timeout=timeout, check=False
        )

    def wait_healthy(self, nodes=None, deadline=40):
        for node in nodes or self.by_node:
            wait_for(
                lambda host=self.cluster[node]: (host.status() or {})["application"]["state"]
                == "healthy",
                deadline,
                f"the application of node {node} to be healthy",
            )

    def check_same_stores(self, read, deadline=60):
        """Waits until all nodes have applied all entries, and checks that their stores are equal.

        `read(store_path)` parses a store. Returns the common result.
        """
        self.cluster.wait_converged(deadline=deadline)
        first, *others = self.store.values()
        content = read(first)
        for other in others:
            assert (
                read(other) == content
            ), f"{first} and {other} differ: {content!r}, {read(other)!r}"[:4000]
        return content


def serving(cluster, name):
    """Returns the example `name`, whose command line has the form "serve STORE"."""
    program = cluster.build.program(name)
    return Example(cluster, name, lambda store: [program, "-s", SOCKET, "-g", "kv", "serve", store])


def jobqueue(cluster):
    return serving(cluster, "jobqueue")


def accounts(cluster):
    return serving(cluster, "accounts")


def sqlite(cluster):
    return serving(cluster, "assent-test-sqlite")


def notes(cluster):
    program = cluster.build.program("notes")
    return Example(cluster, "notes", lambda store: [program, store, "kv", SOCKET], pipe_stdin=True)


def read_notes(path):
    """Returns the notes in a store of notes.c, which follow the cluster ID and the index."""
    with open(path, "rb") as store:
        slots = struct.iter_unpack("64s", store.read()[24:])
    return [slot.split(b"\0")[0].decode() for slot, in slots if slot[0]]


def settings(cluster):
    program = os.path.join(TOP, "examples/storage")
    script = "import sys, settings; settings.Settings().run('kv', sys.argv[1])"
    env = cluster.build.python_environment()
    env["PYTHONPATH"] += f":{program}"
    return Example(
        cluster, "settings", lambda store: ["/usr/bin/python3", "-c", script, store], env
    )


def jobbus(cluster, name="jobbus"):
    """The program "jobbus-ported" uses libassent-cpg, and needs the group "jobs"."""
    program = cluster.build.program(name)
    env = {"ASSENT_CPG_REDELIVERY": "worker"}
    return Example(cluster, name, lambda _: [program], env, pipe_stdin=True)


def counter(cluster):
    return Example(
        cluster,
        "counter",
        lambda store: ["/usr/bin/python3", COUNTER, store, SOCKET, "kv"],
        env=cluster.build.python_environment(),
    )
