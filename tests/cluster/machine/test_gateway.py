"""Tests assent-gateway with curl, and with a client that is generated from its OpenAPI document."""

import hashlib
import json
import os
import shutil
import socket
import subprocess

import pytest

from assentcluster import Build, wait_for
from assentcluster.installation import NOBODY
from assentcluster.tenants import DEADLINE_S, start_tenants

KEYS = {"alice": "a1" * 16, "bob": "b2" * 16}
URL = "http://127.0.0.1:5411/v1/kv/"
ORDER = {
    "id": "12345678-1234-5678-1234-567812345678",
    "created": 1_800_000_000_000_000,
    "price": "9.90",
    "address": "192.0.2.1",
    "phase": 1,
    "source": {"Disk": {"gib": 3}},
    "disks": {"7": {"gib": 20}},
    "key": {"bytes_b64": "AP8="},
}


class Gateway:
    """A gateway for the group kv, which has the keys in KEYS."""

    def __init__(self, tenants, node, *options, groups=("kv",), user=()):
        self.tenants, self.host = tenants, tenants.cluster[node]
        for name, secret in KEYS.items():
            self.host.write_secret("new.key", f"{name}:{secret}\n".encode())
            tenants.run_ctl(
                node, "key", "add", name, "--gateway", "--from", "/etc/corosync/new.key"
            )
        program = self.host.build.program("assent-gateway")
        self.process = tenants.start_process(node, "gateway", *user, program, *options, *groups)
        wait_for(lambda: "listening" in "".join(self.process.log_tail()), DEADLINE_S, "the gateway")

    @staticmethod
    def make_curl(path, *options, user="alice", url=URL):
        credentials = ["--oauth2-bearer", f"{user}:{KEYS[user]}"] if user else []
        return ["curl", "-sS", "--noproxy", "*", *credentials, *options, url + path]

    def request(self, path, *options, **keywords):
        """Returns the status code and the decoded body."""
        argv = self.make_curl(path, "-w", "%{http_code}", *options, **keywords)
        output = self.host.run(*argv, timeout=DEADLINE_S).stdout
        return int(output[-3:]), json.loads(output[:-3])

    def post(self, path, arguments, *options, **keywords):
        return self.request(path, "-d", json.dumps(arguments), *options, **keywords)

    def watch(self, name, path, **keywords):
        argv = self.make_curl(path, "-N", "-H", "Accept: text/event-stream", **keywords)
        return self.tenants.start_process(self.host.node, name, *argv)

    def connect(self, text=""):
        connection = self.tenants.stack.enter_context(self.host.namespaces.socket())
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.connect(("127.0.0.1", 5411))
        connection.sendall(text.encode())
        return connection


def wait_event(process, text):
    wait_for(lambda: text in "".join(process.log_tail(0)), DEADLINE_S, f"the event {text!r}")


def expect_error(reply, code, status, text=""):
    assert (reply[0], reply[1]["status"]) == (code, status) and text in reply[1]["message"], reply


@pytest.mark.quick
def test_command_and_query_work_over_http():
    with start_tenants(size=1) as tenants:
        gateway = Gateway(tenants, 1)
        assert gateway.post("add", ["a", 2]) == (200, 2)
        assert gateway.request("get?name=a") == (200, 2)
        assert gateway.post("add", ["a", 0])[1]["cause"] == "write_rejected"
        assert gateway.request("total", user=None)[1]["cause"] == "key_not_accepted"


@pytest.mark.ci
def test_ordinary_user_follows_the_settings_and_the_keys():
    with start_tenants(size=1) as tenants:
        tenants.cluster[1].change_settings("assent-gateway.groups=kv", "kv.write=nobody")
        gateway = Gateway(tenants, 1, groups=(), user=NOBODY)

        def run_key_command(*arguments):
            return tenants.run_ctl(1, "key", *arguments, "--yes", as_json=False).out.strip()

        def identify(key):
            return gateway.request("identify", "-X", "POST", "--oauth2-bearer", key, user=None)

        def wait_code(key, code):
            wait_for(lambda: identify(key)[0] == code, DEADLINE_S, f"the status code {code}", 0.1)

        old_key, alice = f"alice:{KEYS['alice']}", (200, "user:nobody:alice")
        assert identify(old_key) == alice
        other_key = run_key_command("add", "carol", "--write", "kv")
        new_key = run_key_command("rotate", "alice")
        wait_code(new_key, 200)
        assert identify(old_key) == identify(new_key) == alice
        assert identify(other_key)[0] == 401, "a key works without --gateway"
        digest = hashlib.sha256(bytes.fromhex(KEYS["bob"])).hexdigest()
        assert identify(f"bob:{digest}")[0] == 401

        run_key_command("revoke", "alice", "--previous")
        wait_code(old_key, 401)
        assert identify(new_key) == alice
        run_key_command("revoke", "alice")
        wait_code(new_key, 401)
        assert gateway.request("total", user="bob")[0] == 200


@pytest.mark.ci
@pytest.mark.time_limit(180)
def test_calls_errors_watches_and_credentials():
    with start_tenants() as tenants:
        gateway = Gateway(tenants, tenants.find_follower().node, "--timeout", "3")
        assert gateway.post("add", {"name": "a b"}) == (200, 1)
        assert gateway.post("add", ["a b", 2]) == (200, 3)
        assert gateway.request("get?name=a%20b") == (200, 3)
        assert gateway.request("pad?size=2") == (200, "3 "), "an earlier parameter has its default"
        assert gateway.post("echo", {"order": ORDER}) == (200, ORDER)
        assert gateway.request("identify", "-X", "POST", user="bob") == (200, "user:root:bob")

        key = ("-H", "Idempotency-Key: one")
        assert [gateway.post("add", ["k"], *key) for _ in range(2)] == [(200, 1)] * 2
        assert gateway.post("add", ["k"], *key, user="bob") == (200, 2)
        expect_error(gateway.post("add", ["other"], *key), 422, "invalid", "has already run")

        expect_error(gateway.request("total", user=None), 401, "not_done")
        wrong = ("--oauth2-bearer", f"alice:{KEYS['bob']}")
        expect_error(gateway.request("total", *wrong, user=None), 401, "not_done")
        expect_error(gateway.request("absent"), 404, "invalid", "available: add")
        expect_error(gateway.request("../other/total"), 404, "invalid", "/v1/kv/")
        expect_error(gateway.request("add?name=a"), 405, "invalid", "needs POST")
        expect_error(gateway.request("add", "-d", "{"), 400, "invalid", "parse error")
        expect_error(gateway.post("add", [5]), 400, "invalid", "expected str")
        expect_error(gateway.post("echo", ORDER | {"phase": 99}), 400, "invalid", "99")
        expect_error(gateway.post("add", ["a", 0]), 422, "rejected")
        expect_error(gateway.post("fail", []), 500, "failed")
        replies = [gateway.post("create", {"name": "vm"}) for _ in range(5)]
        expect_error(replies[4], 409, "refused")
        assert replies[4][1]["error_name"] == "QuotaExceeded"
        large = os.path.join(gateway.host.directory, "large")
        with open(large, "w") as file:
            file.write(" " * 1_000_001)
        for options in ((), ("-H", "Transfer-Encoding: chunked")):
            expect_error(gateway.request("add", "-d", "@" + large, *options), 413, "invalid")

        document = gateway.request("openapi.json")[1]
        assert document["paths"]["/v1/kv/get"]["get"]["parameters"][0]["name"] == "name"
        assert document["components"]["schemas"]["Order"]["properties"].keys() == ORDER.keys()

        # This client never reads its results, and must delay nobody.
        gateway.connect(
            "GET /v1/kv/pad?size=900000 HTTP/1.1\r\nHost: x\r\nAccept: text/event-stream\r\n"
            f"Authorization: Bearer alice:{KEYS['alice']}\r\n\r\n"
        )
        watches = [gateway.watch(user, "get?name=w", user=user) for user in KEYS]
        for count in range(20):
            wait_event(watches[0], f"data: {count}\n\n")
            gateway.post("add", ["w"])
        expect_error(
            gateway.request("get?name=1&x=2", "-H", "Accept: text/event-stream"), 400, "invalid"
        )

        tenants.run_ctl(gateway.host.node, "key", "revoke", "bob", "--yes")
        wait_for(
            lambda: gateway.request("total", user="bob")[0] == 401, DEADLINE_S, "the revocation"
        )
        gateway.post("add", ["w"])
        assert watches[1].wait_exit(DEADLINE_S) == 0
        wait_event(watches[1], "the key has been revoked")

        gateway.host.daemon.kill()
        expect_error(gateway.request("total"), 503, "not_done")
        gateway.host.daemon.start()
        tenants.open_client(tenants.cluster.wait_master(deadline=DEADLINE_S).node).call("add", "w")
        wait_event(watches[0], "data: 22\n\n")
        assert gateway.process.stop() == 0


@pytest.mark.time_limit(180)
def test_tls_and_slow_clients():
    with start_tenants() as tenants:
        host = tenants.cluster[1]
        key, certificate = (os.path.join(host.directory, name) for name in ("key", "certificate"))
        host.run(
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
            *("-nodes", "-subj", "/CN=gateway", "-addext", f"subjectAltName=IP:{host.address}"),
            *("-keyout", key, "-out", certificate),
        )
        tls = ("--certificate", certificate, "--private-key", key)
        gateway = Gateway(tenants, 1, "--listen", "0.0.0.0", *tls)
        silent = gateway.connect()
        url = f"https://{host.address}:5411/v1/kv/"
        watch = tenants.start_process(
            2,
            "watch",
            *gateway.make_curl(
                "total", "-N", "-H", "Accept: text/event-stream", "--cacert", certificate, url=url
            ),
        )
        wait_event(watch, "data: 0\n")
        assert host.run(*gateway.make_curl("total"), check=False).returncode != 0
        silent.settimeout(60)
        while silent.recv(100):
            pass
        assert gateway.post("add", ["a"], "--cacert", certificate, url=url) == (200, 1)
        wait_event(watch, "data: 1\n")
        wait_event(watch, ": unchanged\n")


@pytest.mark.quick
@pytest.mark.unprivileged
def test_insecure_settings_are_refused():
    argv = [Build().program("assent-gateway"), "-s", "/absent", "--listen", "0.0.0.0", "pool"]
    result = subprocess.run(argv, capture_output=True, text=True, timeout=DEADLINE_S)
    assert result.returncode == 78 and "without TLS" in result.stderr, result


GENERATED_CLIENT_USER = """
import { Api, Phase } from "./Api.js";
const api = new Api({
    baseUrl: "http://127.0.0.1:5411",
    baseApiParams: { headers: { Authorization: "Bearer %s" } },
}).v1;
const headers = { "Idempotency-Key": "generated" };
await api.add({ name: "a", step: 5 }, { headers });
await api.add({ name: "a", step: 5 }, { headers });
const count: number = (await api.get({ name: "a" })).data;
const phase: Phase = (await api.echo({ order: %s })).data.phase;
const status = await api.add({ name: "a", step: 0 }).catch((response) => response.error.status);
console.log(count, Phase[phase], status);
"""


@pytest.mark.manual
@pytest.mark.time_limit(400)
def test_generated_client():
    """Needs npm and access to its registry."""
    if not shutil.which("npm"):
        pytest.skip("the test requires npm")
    with start_tenants() as tenants:
        gateway = Gateway(tenants, 1)
        directory = os.path.join(gateway.host.directory, "client")
        os.mkdir(directory)
        for name, text in {
            "package.json": '{"type": "module"}',
            "openapi.json": json.dumps(gateway.request("openapi.json")[1]),
            "main.ts": GENERATED_CLIENT_USER % (f"alice:{KEYS['alice']}", json.dumps(ORDER)),
        }.items():
            with open(os.path.join(directory, name), "w") as file:
                file.write(text)
        for command in (
            "npm install --ignore-scripts swagger-typescript-api@13.0.3 typescript@5.1.6",
            "npx swagger-typescript-api --path openapi.json --output . --name Api.ts",
            "npx tsc --strict --skipLibCheck --target es2022 --module nodenext main.ts",
        ):
            subprocess.run(command.split(), cwd=directory, check=True, timeout=200)
        output = gateway.host.run("node", os.path.join(directory, "main.js")).stdout
        assert output == "5 RUNNING rejected\n"
