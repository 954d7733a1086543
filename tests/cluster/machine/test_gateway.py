"""Tests assent-gateway with curl, Chromium, and clients generated from its OpenAPI document."""

import hashlib
import json
import os
import pathlib
import secrets
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from assentcluster import Build, example, wait_for
from assentcluster.browser import Browser
from assentcluster.build import PROGRAMS
from assentcluster.installation import NOBODY
from assentcluster.tenants import DEADLINE_S, Tenants, start_tenants

KEYS = {name: secrets.token_hex(16) for name in ("alice", "bob")}
URL = "http://127.0.0.1:5411/v1/kv/"
ORDER = {
    "id": "12345678-1234-5678-1234-567812345678",
    "created": "2027-01-15T08:00:00.000001Z",
    "price": "9.90",
    "address": "192.0.2.1",
    "phase": 1,
    "source": {"Disk": {"gib": 3}},
    "disks": {"7": {"gib": 20}},
    "key": {"bytes_b64": "AP8="},
}
VALUES = {
    "order": ORDER,
    "nothing": None,
    "flag": True,
    "integers": [0, 2**53 - 1, str(2**53 + 1), str(2**64 - 1), str(-(2**63))],
    "floats": [0.1, 1e300, "NaN", "-Infinity"],
    "texts": ["", "null", None, "7", "é\n\U0001f600"],
    "pair": ["a", 3],
    "tags": ["a", "b"],
    "steps": {"fetch": "", "build": "", "test": "", "deploy": ""},
    "grid": [[[2, 1], "red"], [[1, 2], "blue"]],
    "by_colour": {"red": 3, "blue": 0},
    "schedule": {"2027-01-01T00:00:00Z": "PT60S", "1969-12-31T23:59:59.5Z": "-PT0.25S"},
    "choices": [{"Disk": {"gib": 1}}, {"int": str(2**60)}, {"duration": "PT1S"}],
    "shift": {"day": "2027-01-31", "part": "late night"},
    "labels": [{}, {"zone": "a", "rack": 2}],
}
BEARER = f"Bearer alice:{KEYS['alice']}"


class Gateway:
    """A gateway for the group kv, which has the keys in KEYS."""

    def __init__(self, tenants, node, *options, groups=("kv",), user=()):
        self.tenants, self.host = tenants, tenants.cluster[node]
        for name, secret in KEYS.items():
            self.host.write_secret("new.key", f"{name}:{secret}\n".encode())
            tenants.run_ctl(
                node,
                "key",
                "add",
                name,
                "--allow-gateway",
                "--secret-file",
                "/etc/corosync/new.key",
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
        assert gateway.post("add", {"name": "a", "step": 2}) == (200, 2)
        assert gateway.request("get?name=a") == (200, 2)
        assert gateway.post("add", {"name": 5})[1]["cause"] == "bad_request"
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


@pytest.mark.parametrize("user", [(), NOBODY], ids=["root", "nobody"])
def test_node_with_outdated_permissions_accepts_no_key(user):
    with start_tenants() as tenants:
        tenants.cluster[1].change_settings("kv.write=nobody")
        gateway = Gateway(tenants, 3, user=user)

        def wait_code(name, code):
            wait_for(
                lambda: gateway.request("total", user=name)[0] == code,
                DEADLINE_S,
                f"the status code {code} for {name}",
                interval=0.2,
            )

        with gateway.host.block_settings():
            wait_code("bob", 200)
            watch = gateway.watch("bob", "get?name=w", user="bob")
            wait_event(watch, "data: 0\n\n")
            tenants.run_ctl(1, "key", "revoke", "bob", "--yes", code=113)
            wait_code("bob", 503)
            tenants.open_client(1).call("add", "w")
            assert watch.wait_exit(2 * DEADLINE_S) == 0
            assert "data: 1\n" not in watch.log_tail(0)
        wait_code("alice", 200)
        assert gateway.request("total", user="bob")[0] == 401


@pytest.mark.ci
def test_calls_errors_watches_and_credentials():
    with start_tenants() as tenants:
        gateway = Gateway(tenants, tenants.find_follower().node, "--timeout", "3")
        assert gateway.post("add", {"name": "a b"}) == (200, 1)
        assert gateway.post("add", {"name": "a b", "step": 2}) == (200, 3)
        assert gateway.request("get?name=a%20b") == (200, 3)
        assert gateway.request("pad?size=2") == (200, "3 "), "an earlier parameter has its default"
        assert gateway.post("echo", {"order": ORDER}) == (200, ORDER)
        assert gateway.request("identify", "-X", "POST", user="bob") == (200, "user:root:bob")

        key = ("-H", "Idempotency-Key: one")
        assert [gateway.post("add", {"name": "k"}, *key) for _ in range(2)] == [(200, 1)] * 2
        expect_error(
            gateway.post("add", {"name": "k"}, *key, user="bob"), 422, "invalid", "principal"
        )
        assert gateway.post("add", {"name": "k", "step": 2}, *key, user="bob") == (200, 3)
        expect_error(
            gateway.post("add", {"name": "other"}, *key), 422, "invalid", "has already run"
        )

        expect_error(gateway.request("total", user=None), 401, "not_done")
        wrong = ("--oauth2-bearer", f"alice:{KEYS['bob']}")
        expect_error(gateway.request("total", *wrong, user=None), 401, "not_done")
        expect_error(gateway.request("absent"), 404, "invalid", "available: add")
        expect_error(gateway.request("../other/total"), 404, "invalid", "/v1/kv/")
        expect_error(gateway.request("add?name=a"), 405, "invalid", "needs POST")
        expect_error(gateway.request("add", "-d", "{"), 400, "invalid", "parse error")
        expect_error(gateway.post("add", {"name": 5}), 400, "invalid", "expected str")
        expect_error(gateway.post("echo", {"order": ORDER | {"phase": 99}}), 400, "invalid", "99")
        expect_error(gateway.post("fail", {}), 500, "failed")
        replies = [gateway.post("create", {"vm": {"name": "vm"}}) for _ in range(5)]
        expect_error(replies[4], 409, "refused")
        assert replies[4][1]["error_name"] == "QuotaExceeded"
        large = os.path.join(gateway.host.directory, "large")
        with open(large, "w") as file:
            file.write(" " * 1_000_001)
        for options in ((), ("-H", "Transfer-Encoding: chunked")):
            expect_error(gateway.request("add", "-d", "@" + large, *options), 413, "invalid")
        # Many clients read the response only after they have sent the whole body.
        size = 12_000_000
        for key, status in ((KEYS["alice"], 413), (KEYS["bob"], 401)):
            head = f"POST /v1/kv/add HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer alice:{key}\r\n"
            connection = gateway.connect(f"{head}Content-Length: {size}\r\n\r\n{' ' * size}")
            assert connection.recv(12) == b"HTTP/1.1 %d" % status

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
            gateway.post("add", {"name": "w"})
        expect_error(
            gateway.request("get?name=1&x=2", "-H", "Accept: text/event-stream"), 400, "invalid"
        )

        tenants.run_ctl(gateway.host.node, "key", "revoke", "bob", "--yes")
        wait_for(
            lambda: gateway.request("total", user="bob")[0] == 401, DEADLINE_S, "the revocation"
        )
        gateway.post("add", {"name": "w"})
        assert watches[1].wait_exit(DEADLINE_S) == 0
        wait_event(watches[1], "the key has been revoked")

        gateway.host.daemon.kill()
        expect_error(gateway.request("total"), 503, "not_done")
        gateway.host.daemon.start()
        tenants.open_client(tenants.cluster.wait_master(deadline=DEADLINE_S).node).call("add", "w")
        wait_event(watches[0], "data: 22\n\n")
        assert gateway.process.stop() == 0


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
        # The other clients behind the same proxy must not lock out the last one.
        *neighbors, silent = [gateway.connect() for _ in range(600)]
        local = ("--cacert", certificate, "--connect-to", "::127.0.0.1:")
        url = f"https://{host.address}:5411/v1/kv/"
        assert gateway.post("total", {}, *local, url=url) == (200, 0)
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
        assert gateway.post("add", {"name": "a"}, "--cacert", certificate, url=url) == (200, 1)
        wait_event(watch, "data: 1\n")
        wait_event(watch, ": keepalive\n")


@pytest.mark.quick
@pytest.mark.unprivileged
def test_insecure_settings_are_refused():
    argv = [Build().program("assent-gateway"), "-s", "/absent", "--listen", "0.0.0.0", "pool"]
    result = subprocess.run(argv, capture_output=True, text=True, timeout=DEADLINE_S)
    assert result.returncode == 78 and "without TLS" in result.stderr, result


@pytest.mark.ci
def test_values_refusals_and_descriptions_arrive_unchanged():
    with start_tenants(size=1, release="Mirror") as tenants:
        gateway = Gateway(tenants, 1)
        assert repr(gateway.post("reflect", {"values": VALUES})) == repr((200, VALUES))
        show = "show?start=2027-01-01T01:00:00%2B01:00&id=1&every="
        assert gateway.request(show + "PT1M") == (200, "2027-01-01 00:00:00+00:00 0:01:00 1 ")
        expect_error(gateway.request(show + "60"), 400, "invalid", "PT60S")
        assert gateway.request("page?limit=null") == (200, "('all', None)")
        expect_error(gateway.request("page?owner=null"), 400, "invalid", "POST")
        expect_error(gateway.request("find?name=a"), 404, "refused")
        expect_error(gateway.post("add/watch", {"name": "a"}), 404, "invalid", "not a query")

        document = gateway.request("openapi.json")[1]
        paths, schemas = document["paths"], document["components"]["schemas"]
        assert document["info"]["description"] == "Returns what it receives."
        assert paths["/v1/kv/reflect"]["post"]["description"].endswith(
            ".\n\nThe state does not change."
        )
        assert list(paths["/v1/kv/page"]) == list(paths["/v1/kv/page/watch"]) == ["post"]
        assert "404" in paths["/v1/kv/find"]["get"]["responses"]
        assert schemas["NoSuchCountRefusal"]["description"].startswith("Nothing was added")
        assert "description" in schemas["Values"] and "description" not in schemas["Order"]
        assert set(schemas["Order"]["required"]) - set(schemas["OrderInput"]["required"]) == {"key"}
        assert "description" in schemas["Labels"] and "required" not in schemas["Labels"]

        # A watch learns the type of a field that an upgrade adds.
        watch = gateway.watch("watch", "find/watch?name=a")
        wait_event(watch, '{"event":"failure","data":{"status":"refused"')
        tenants.deploy(1, "Mirror2")
        tenants.run_ctl(1, "machine", "upgrade")
        gateway.post("add", {"name": "a"})
        wait_event(watch, '{"event":"result","data":{"gib":1,"age":"PT60S"}}')


@pytest.mark.ci
def test_cpp_service_has_descriptions_and_status_codes():
    with example.attached_cluster(size=1) as cluster, example.accounts(
        cluster
    ) as accounts, ExitStack() as stack:
        cluster.start()
        accounts.wait_healthy()
        gateway = Gateway(Tenants(cluster, accounts, stack), 1)
        expect_error(gateway.post("withdraw", {"name": "ann", "amount": 1}), 402, "refused")
        document = gateway.request("openapi.json")[1]
        deposit = document["paths"]["/v1/kv/deposit"]["post"]
        assert document["info"]["description"] == "Accounts that cannot be overdrawn."
        assert deposit["description"] == "Returns the new balance."
        assert deposit["responses"].keys() == {"200", "402", "422", "default"}


def test_wait_ends_with_a_result_a_timeout_or_its_connection():
    with start_tenants(size=1) as tenants:
        gateway = Gateway(tenants, 1)
        request = f"GET /v1/kv/total/wait HTTP/1.1\r\nHost: x\r\nAuthorization: {BEARER}\r\n\r\n"
        waiting, closed = gateway.connect(request), gateway.connect(request)
        code, error = gateway.request("get/wait?name=a", "-H", "Assent-Timeout: 1")
        assert (code, error["cause"]) == (503, "timed_out")
        for connection in (waiting, closed):
            connection.settimeout(DEADLINE_S)
        closed.shutdown(socket.SHUT_WR)
        assert closed.recv(100) == b""
        gateway.post("add", {"name": "a", "step": 2})
        with waiting.makefile("rb") as lines:
            assert b" 200 " in lines.readline() and b"2\n" in lines
        assert gateway.post("get/wait", {"name": "a"}) == (200, 2)
        for timeout in ("0", "3601", "1s", "9" * 30):
            assert gateway.request("total/wait", "-H", f"Assent-Timeout: {timeout}")[0] == 400
        expect_error(gateway.request("get/wait"), 400, "invalid")
        expect_error(gateway.request("add/wait"), 404, "invalid", "not a query")
        paths = gateway.request("openapi.json")[1]["paths"]
        assert paths["/v1/kv/get/wait"]["get"]["operationId"] == "wait_get"


def test_closed_watches_release_their_connections_and_reads():
    with start_tenants(size=1) as tenants:
        gateway = Gateway(tenants, 1)
        # The gateway admits 4000 reads of watches at a time.
        request = f"GET /v1/kv/total/watch HTTP/1.1\r\nHost: x\r\nAuthorization: {BEARER}\r\n\r\n"
        for _ in range(45):
            streams = {each: each.makefile("rb") for each in map(gateway.connect, [request] * 100)}
            for connection, lines in streams.items():
                connection.settimeout(DEADLINE_S)
                assert b" 200 " in lines.readline()
                assert b'data: {"event":"result","data":0}\n' in lines
                connection.shutdown(socket.SHUT_WR)
            for connection, lines in streams.items():
                with connection, lines:
                    assert b": keepalive\n" not in lines


@pytest.mark.ci
@pytest.mark.default_timeouts
def test_watches_and_health_report_a_node_that_is_cut_off():
    with start_tenants() as tenants:
        cluster, node = tenants.cluster, tenants.find_follower().node
        gateway = Gateway(tenants, node)

        def check_health(path, *options):
            return gateway.request(path, *options, user=None, url="http://127.0.0.1:5411")

        assert check_health("/health") == check_health("/health/kv") == (200, {"healthy": True})
        assert check_health("/health/other")[0] == 404
        assert check_health("/health", "-d", "body")[0] == 400
        changed, same = gateway.watch("changed", "total"), gateway.watch("same", "get/watch?name=b")
        argv = (cluster.build.program("assentctl"), "call", "kv", "total", "--watch", "--limit=2")
        text = tenants.start_process(node, "text", *argv)
        lines = tenants.start_process(node, "lines", *argv, "-o", "json")
        for process, first in (
            (changed, "data: 0"),
            (same, ":0}"),
            (text, "\n0\n"),
            (lines, '"result":0'),
        ):
            wait_event(process, first)

        cluster.switch.cut(node)
        wait_event(changed, 'event: contact_lost\ndata: {"status":"not_done"')
        wait_event(same, '"contact_lost"')
        wait_event(text, "lost contact")
        wait_event(lines, '"contact_lost":true')
        assert check_health("/health") == (503, {"healthy": False})
        tenants.open_client(cluster.others(node)[0].node).call("add", "a")

        cluster.switch.heal()
        wait_event(changed, "event: contact_regained\n")
        wait_event(changed, "data: 1\n")
        wait_event(text, "regained contact with the group\n1\n")
        wait_event(lines, '"contact_regained":true')

        def list_events():
            return [
                json.loads(line[5:])["event"]
                for line in same.log_tail(0)
                if line.startswith("data:")
            ]

        expected = ["result", "contact_lost", "contact_regained", "result"]
        wait_for(lambda: list_events() == expected, DEADLINE_S, "the unchanged result")
        wait_for(lambda: check_health("/health")[0] == 200, DEADLINE_S, "a healthy gateway")


PAGE_SCRIPT = """
(async (url, Authorization) => {
    const watch = await fetch(url + "total/watch", { headers: { Authorization } });
    const headers = { Authorization, "Content-Type": "application/json", "Idempotency-Key": "a" };
    const call = await fetch(url + "add",
                             { method: "POST", headers, body: '{"name":"a","step":5}' });
    let events = "";
    for await (const text of watch.body.pipeThrough(new TextDecoderStream()))
        if ((events += text).includes('"data":5')) break;
    return [await call.json(), call.headers.has("Assent-Index"), (await fetch(url)).status];
})("%s", "%s").catch((error) => error.name).then((outcome) => (window.outcome = outcome));
"""


@pytest.mark.heavy
def test_browser_calls_and_watches_only_from_a_configured_origin():
    with start_tenants(size=1) as tenants, Browser(tenants.cluster[1]) as browser:
        gateway = Gateway(tenants, 1)
        site = os.path.join(gateway.host.directory, "site")
        os.mkdir(site)
        argv = ("/usr/bin/python3", "-um", "http.server", "-b", "127.0.0.1", "-d", site, "8000")
        wait_event(tenants.start_process(1, "site", *argv), "Serving")

        def run_page(origin):
            browser.open(origin + "/")
            browser.evaluate(PAGE_SCRIPT % (URL, BEARER))
            return wait_for(lambda: browser.evaluate("window.outcome"), DEADLINE_S, "the script")

        origin = "http://127.0.0.1:8000"
        assert run_page(origin) == "TypeError"
        gateway.host.change_settings(f"assent-gateway.cors_origins=https://example.org,{origin}")
        preflight = gateway.make_curl("add", "-iXOPTIONS", "-H", f"Origin: {origin}", user=None)
        wait_for(lambda: " 204 " in gateway.host.run(*preflight).stdout, DEADLINE_S, "the setting")
        assert run_page(origin) == [5, True, 401]
        assert run_page("http://localhost:8000") == "TypeError"


@pytest.mark.manual
@pytest.mark.time_limit(900)
def test_every_type_passes_through_two_generated_clients():
    """Needs npm and access to its registry. openapi-ts 0.99 does not work with TypeScript 7."""
    if not shutil.which("npm"):
        pytest.skip("the test requires npm")
    with start_tenants(size=1, release="Mirror") as tenants:
        gateway = Gateway(tenants, 1)
        directory = os.path.join(gateway.host.directory, "client")
        os.mkdir(directory)
        with open(os.path.join(PROGRAMS, "generated_clients.ts")) as file:
            program = file.read().replace("$VALUES", json.dumps(VALUES)).replace("$BEARER", BEARER)
        for name, text in {
            "package.json": "{}",
            "openapi.json": json.dumps(gateway.request("openapi.json")[1]),
            "main.ts": program,
        }.items():
            with open(os.path.join(directory, name), "w") as file:
                file.write(text)
        for command in (
            "npm install --ignore-scripts swagger-typescript-api@13.15 @hey-api/openapi-ts@0.99 "
            "typescript@6.0",
            "npx swagger-typescript-api generate --path openapi.json --enum-style union",
            "npx openapi-ts --input ./openapi.json --output hey",
            "npx tsc --strict --skipLibCheck --target es2022 --module commonjs main.ts",
        ):
            subprocess.run(command.split(), cwd=directory, check=True, timeout=300)
        output = gateway.host.run("node", os.path.join(directory, "main.js")).stdout
        swagger, hey, events = map(json.loads, output.splitlines())
        shown = f"2027-01-01 00:00:00+00:00 0:01:00 {2**53 + 1} a+b &c"
        pages = ["(None, None)", "('null', 2)"]
        assert repr(swagger) == repr(hey) == repr([VALUES, shown, *pages, 404, "NoSuchCount"])
        assert events == ["NoSuchCount", 5]


def test_command_waits_for_the_end_of_a_switch():
    with start_tenants(size=1) as tenants, ThreadPoolExecutor() as pool:
        gateway = Gateway(tenants, 1)
        markers = [pathlib.Path(tenants.replicas.store[1], f"wait-{count}") for count in (0, 1)]
        for marker in markers:
            marker.touch()
        tenants.deploy(1, "Migrating")
        pool.submit(tenants.run_ctl, 1, "machine", "upgrade")
        tenants.wait_logged(1, "rehearsing")
        assert gateway.post("add", {"name": "wait"}) == (200, 1)
        markers[0].unlink()
        tenants.wait_logged(1, "pausing the commands")
        paused = pool.submit(gateway.post, "add", {"name": "paused"})
        wait_for(lambda: "paused" in tenants.run_ctl(1, "machine", "log").out, 30, "the command")
        markers[1].unlink()
        assert paused.result() == (200, 1)


def test_json_body_has_one_interpretation():
    with start_tenants(size=1, release="Sizes") as tenants:
        gateway = Gateway(tenants, 1)
        for body in ({}, {"lables": "a"}):
            expect_error(gateway.post("select", body), 400, "invalid", "parameter")
            tenants.run_ctl(1, "call", "kv", "select", json.dumps(body), code=65)
        for value in (2**60, {"b": [1.0, None, {}, [], "7"], "a": {"bytes_b64": "AA=="}}):
            assert repr(gateway.post("select", {"labels": None, "extra": value})) == repr(
                (200, value)
            )
        assert "Any JSON value" in str(gateway.request("openapi.json")[1]["paths"]["/v1/kv/select"])


def test_calls_keep_their_meaning_across_a_switch():
    with start_tenants(release="Sizes") as tenants:
        gateway, key = Gateway(tenants, 1), ("-H", "Idempotency-Key: one")
        client = tenants.open_client(2)
        old, new = tenants.classes.Sizes, tenants.classes.Sizes2
        assert gateway.post("resize", {"cpus": 1, "gib": 16}, *key) == (200, "1 16")
        watch = gateway.watch("watch", "quote?gib=16")
        wait_event(watch, '"16"')
        for node in tenants.cluster.hosts:
            tenants.deploy(node, "Sizes2")
        assert gateway.post("resize", {"gib": 2}) == (200, "1 2")
        tenants.run_ctl(1, "machine", "upgrade", "--force=old-clients")
        assert gateway.post("resize", {"gpus": 3}) == (200, "1 3 1")
        wait_event(watch, '"0 16"')
        for node in tenants.cluster.hosts:
            tenants.deploy(node, "Sizes2Alone")
        for method in (old.resize, new.resize, "resize"):
            assert client.call(method, cpus=2, gib=16) == "2 0 16"
        for body in ({"cpus": 1, "gib": 16}, {"gib": 16}):
            assert gateway.post("resize", body, *key) == (200, "1 16")
        expect_error(gateway.post("resize", [1, 16]), 400, "invalid", "takes an object")
        tenants.run_ctl(3, "call", "kv", "resize", "[1, 16]", code=65)
