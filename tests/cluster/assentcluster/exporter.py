"""Runs assent-exporter, and sends requests to it."""

import http.client
import os
import re

from .process import Process
from .wait import wait_for

PORT = 5410


def connect(host, port=PORT, address="127.0.0.1"):
    sock = host.namespaces.socket()
    sock.settimeout(5)
    sock.connect((address, port))
    return sock


def fetch(host, path, port=PORT, method="GET"):
    """Sends an HTTP request to the host's loopback address, and returns (status, body)."""
    connection = http.client.HTTPConnection("localhost")
    with connect(host, port) as connection.sock:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def metrics(host):
    """Returns the exporter's samples as a dict from 'name{labels}' to value, without `cluster`."""
    lines = [
        re.sub(r'{cluster="[^"]*"}|(?<={)cluster="[^"]*",', "", line).rsplit(" ", 1)
        for line in fetch(host, "/metrics")[1].splitlines()
        if not line.startswith("#")
    ]
    return {name: float(value) for name, value in lines}


class Exporter(Process):
    """Runs assent-exporter on a host. Nest its `with` in that of the cluster.
    `before` is a command prefix, such as setpriv with its options.
    """

    def __init__(self, host, before=(), options=()):
        super().__init__(
            f"assent-exporter of node {host.node}",
            host.namespaces,
            [*before, host.build.program("assent-exporter"), *options],
            os.path.join(host.directory, "log/exporter.log"),
        )
        self.host = host

    def __enter__(self):
        self.start()
        wait_for(lambda: metrics(self.host), 10, f"{self.name} to respond")
        return self

    def __exit__(self, failed, *_):
        code = self.stop()
        assert failed or code == 0, f"{self.name}: exit {code}: {''.join(self.log_tail())}"
