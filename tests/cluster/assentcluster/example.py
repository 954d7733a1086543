"""Runs the programs in examples/ as attached applications, and loads the Python binding."""

import importlib
import os
import sys

from .build import TOP
from .cluster import Cluster
from .process import Process
from .wait import wait_for

SOCKET = "/run/assent/assentd.sock"
BINDING = os.path.join(TOP, "bindings/python")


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
    return serving(cluster, "sqlite")


def after(cluster):
    program = cluster.build.program("after")
    return Example(
        cluster, "after", lambda store: [program, "-s", SOCKET, "-g", "kv", store], pipe_stdin=True
    )


def before(cluster):
    program = cluster.build.program("before")
    return Example(cluster, "before", lambda store: [program, store], pipe_stdin=True)


def switched(cluster):
    """Returns before.c on libassent-cpg. The cluster needs the group "counters"."""
    program = cluster.build.program("switched")
    env = {"ASSENT_CPG_REDELIVERY": "list"}
    return Example(cluster, "switched", lambda store: [program, store], env, pipe_stdin=True)


def counter(cluster):
    argv = ["/usr/bin/python3", "-B", os.path.join(BINDING, "counter.py")]
    return Example(
        cluster,
        "counter",
        lambda store: argv + [store, SOCKET, "kv"],
        env={"ASSENT_LIBRARY": library(cluster.build)},
    )
