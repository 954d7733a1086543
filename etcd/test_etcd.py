#!/usr/bin/python3
"""The parts of assent-etcd that need no cluster. Run by `make check`."""

import asyncio
import json
import os
import re
import socket
import ssl
import sys
import tempfile
import time
import unittest
from contextlib import closing
from unittest import mock

HERE = os.path.dirname(os.path.realpath(__file__))
sys.path[:0] = [HERE, f"{HERE}/../bindings/python", f"{HERE}/../tests/cluster"]
sys.dont_write_bytecode = True

from assent import Cannot, Cluster, Entry  # noqa: E402 (the path comes first)
from assent_etcd import calls, config, disk, fencing, leases, messages, rights, server, store  # noqa: E402
from assent_etcd.messages import Refused  # noqa: E402
from assent_etcd.replica import Replica, encoded, only_reads  # noqa: E402
from assent_etcd.store import Caller, Changes, Store  # noqa: E402
from assentcluster.etcd_calls import comparable  # noqa: E402


class Case(unittest.TestCase):
    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.store, self.index = Store(Changes()), 0

    def do(self, call, caller=Caller(), **request):
        self.index += 1
        return self.store.run(call, request, caller, self.index)

    def refused(self, code, call, **request):
        before = self.store.digest(), self.store.whole()
        with self.assertRaises(Refused) as caught:
            self.do(call, **request)
        self.assertEqual((caught.exception.code, self.store.digest(), self.store.whole()), (code, *before))


class TestReplica(Case):
    def setUp(self):
        super().setUp()
        self.replica = Replica(config.Config(store=f"{self.folder}/store"))
        self.addCleanup(self.replica._db.close)

    def ask(self, path, body):
        call = calls.PATHS[path.split("/", 2)[2]]
        request = messages.parsed(messages.SCHEMAS[call], messages.loaded((body if isinstance(body, str) else json.dumps(body)).encode()))
        messages.validate(call, request)
        data = encoded(call, request, Caller())
        self.index += 1
        result = json.loads(self.replica.query(data) if only_reads(call, request) else self.replica.confirm(Entry(self.index, 1, data)))
        if "code" in result:
            raise Refused(result["code"], result["text"])
        result["answer"]["header"].update(cluster_id="1", member_id="1", raft_term="1")
        return {"result": result["answer"]} if call == "keepalive" else result["answer"]

    def test_recorded_answers_of_etcd(self):
        """tests/cluster/test_etcd.py writes the file."""
        with open(f"{HERE}/answers-of-etcd-3.4.jsonl", encoding="ascii") as file:
            recorded = list(map(json.loads, file))
        self.assertGreater(len(recorded), 300)
        for number, (path, body, *wanted) in enumerate(recorded, 1):
            try:
                got = comparable(200, self.ask(path, body))
            except Refused as why:
                got = comparable(messages.HTTP_STATUS[why.code], {"error": why.text, "message": why.text, "code": why.code})
            self.assertEqual(got, wanted, f"line {number}: {path} {body}")

    def test_no_write_ends_it(self):
        deep = {}
        for _ in range(40):
            deep = {"success": [{"request_txn": deep}]}
        for data in (b"", b"\xff", b"[" * 2000, b'["put",{},"",0,0]', b'["grant",{"ID":1},"",-1,0]', b'["grant",{"ID":1},"\\ud800",0,0]',
                     b'["txn",{"success":[{}]},"",0,0]', b'["range",{"key":"YQ==","sort_target":9},"",0,0]',
                     json.dumps(["txn", deep, "", 0, 0]).encode()):
            self.assertRaises(Cannot, self.replica.prepare, Entry(1, 1, data))
            self.assertEqual(json.loads(self.replica.confirm(Entry(1, 1, data)))["code"], messages.INVALID)

    def test_a_query_cannot_write(self):
        for call, request in (("put", {"key": b"a"}), ("grant", {"ID": 1}), ("txn", {"success": [{"request_put": {"key": b"a"}}]})):
            self.assertIn("code", json.loads(self.replica.query(encoded(call, request, Caller()))))
        self.assertEqual(self.replica.store.whole(), Changes())

    def test_a_new_master_leaves_each_lease_half_of_its_time(self):
        for lease in (1, 2):
            self.ask("/v3/lease/grant", {"ID": lease, "TTL": 10000})
        self.replica.deadlines[1] -= 20000
        self.replica.deadlines[2] -= 2000
        self.replica.role(True, 2)
        left = [int(self.ask("/v3/lease/timetolive", {"ID": lease})["TTL"]) for lease in (1, 2)]
        self.assertEqual([round(seconds, -3) for seconds in left], [5000, 8000])


class TestStore(Case):
    def test_a_late_expiry_does_not_end_a_renewed_lease(self):
        self.do("grant", ID=1)
        self.do("keepalive", ID=1)
        self.refused(messages.PRECONDITION, "expire", ID=1, renewed=1)
        self.do("expire", ID=1, renewed=2)
        self.do("grant", ID=1)
        self.refused(messages.PRECONDITION, "expire", ID=1, renewed=2)

    def test_a_lease_renewed_by_another_belongs_to_no_host_for_good(self):
        holder = Caller("", 1, 100)
        for lease, (other, node) in enumerate(((holder, 1), (Caller("", 2, 100), 0), (Caller("", 1, 101), 0), (Caller(), 0)), 1):
            self.do("grant", holder, ID=lease)
            self.do("keepalive", other, ID=lease)
            self.do("keepalive", holder, ID=lease)
            self.assertEqual(self.store.leases[lease].node, node)

    def test_what_is_too_large_changes_nothing(self):
        self.do("grant", ID=1)
        for key in range(27):
            self.do("put", key=bytes([key + 1]), value=bytes(600_000), lease=1)
        self.refused(messages.EXHAUSTED, "put", key=b"more", value=bytes(600_000))
        self.refused(messages.EXHAUSTED, "deleterange", key=b"\0", range_end=b"\0", prev_kv=True)
        self.do("put", key=b"\1", value=bytes(800_000))
        self.refused(messages.EXHAUSTED, "range", key=b"\1")  # too long only in base64
        self.do("revoke", ID=1)
        self.do("put", key=b"more", value=bytes(600_000))

    def test_the_work_of_one_request_is_bounded(self):
        self.do("grant", ID=1)
        for number in range(store.MAX_CHANGES):
            self.do("put", key=b"%d" % number, lease=1)
        self.refused(messages.EXHAUSTED, "put", key=b"more", lease=1)
        self.do("put", key=b"0", lease=1)
        self.do("put", key=b"more")
        self.refused(messages.EXHAUSTED, "deleterange", key=b"\0", range_end=b"\0")
        self.do("revoke", ID=1)
        self.assertRaises(Refused, messages.parsed, messages.WATCH, {"create_request": {"filters": [1] * 129}})

    def test_disk_and_snapshot_have_the_state_and_a_bounded_history(self):
        position = disk.Position(7, Cluster(1 << 63, 5))
        self.do("grant", Caller("web", 2, 100), ID=-4)
        with closing(disk.open_store(f"{self.folder}/store")) as db:
            for number in range(60):
                self.do("put", key=b"k%d" % (number % 7), value=bytes(200_000), lease=-4 * (number % 2))
                self.do("deleterange", key=b"k%d" % (number % 5))
                if number % 10 == 9:
                    disk.write(db, self.store.take_unsaved(), position)
        self.assertLess(sum(kv.cost_bytes for kv in self.store.history), store.HISTORY_BYTES)
        self.assertEqual([kv.mod_revision for kv in self.store.history], list(range(self.store.oldest, self.store.revision + 1)))
        with closing(disk.open_store(f"{self.folder}/store")) as db, tempfile.TemporaryFile() as snapshot:
            disk.save_snapshot(snapshot.fileno(), self.store.whole(), position)
            snapshot.seek(0)
            for found in (disk.read(db), disk.read_snapshot(snapshot.fileno(), 1 << 26)):
                self.assertEqual(found, (self.store.whole(), position))
                self.assertEqual(Store(found[0]).digest(), self.store.digest())


class TestSettings(Case):
    def read(self, text):
        with open(f"{self.folder}/conf", "w", encoding="utf-8") as file:
            file.write(text)
        return config.read_config(file.name)

    def test_the_file_shows_the_defaults(self):
        with open(f"{HERE}/assent-etcd.conf", encoding="utf-8") as file:
            text = re.sub(r"^#(?! \w)", "", file.read(), flags=re.M).replace("/usr/sbin/fence_ipmilan", "true")
        found = self.read(text)
        self.assertEqual(found, config.Config(fences=found.fences))
        self.assertEqual(found.fences[0].parameters["action"], "reboot")

    def test_lists_accept_commas_and_blanks(self):
        for text in ("root,4711,postgres", "root 4711 postgres", "root, 4711,\n  postgres"):
            found = self.read(f"[assent-etcd]\nlocal_users = {text}\nlisten = 127.0.0.1:1,[::1]:2")
            self.assertEqual(found.local_users, ["root", "4711", "postgres"])
            self.assertEqual(found.listen, ["127.0.0.1:1", "[::1]:2"])

    def test_the_manual_has_every_key(self):
        with open(f"{HERE}/../man/assent-etcd.8", encoding="utf-8") as file:
            items = " ".join(line for line in file if line.startswith(".It Cm")).split()
        self.assertEqual({*vars(config.Config()), *vars(config.Fence(1))} - set(items), {"node", "fences"})

    def test_what_is_wrong_is_named(self):
        os.symlink(sys.executable, f"{self.folder}/fence_scsi")
        fence = "[node 1]\naddresses = 192.0.2.1\n"
        for text, words in (("[assent-etcd]\nlisen = x", "no key lisen"), ("[assent-etcd]\nlisten = 0.0.0.0:2379", "loopback"),
                            ("[assent-etcd]\ntls_listen = 0.0.0.0:2379", "tls_certificate"), ("[alpha]", "no section"),
                            (fence, "either agent"), (fence + "agent = /nowhere", "no program"),
                            (fence + "agent = true\nparameters = action=status", "reboot or off"),
                            (fence + "agent = true\nparameters = method=cycle", "before the power is off"),
                            (fence + f"agent = {self.folder}/fence_scsi", "does not switch a host off")):
            self.assertRaisesRegex(config.Unusable, words, self.read, text)

    def test_a_new_password_is_synced_with_its_name(self):
        path, synced = f"{self.folder}/users", []
        with mock.patch("os.fsync", lambda fd: synced.append((os.fstat(fd).st_ino, os.path.exists(path)))):
            rights.add_user(path, "web", "write", "/a/", "secret")
        self.assertEqual(synced, [(os.stat(path).st_ino, False), (os.stat(self.folder).st_ino, True)])

    def test_a_range_stays_inside_the_prefix(self):
        user = rights.User("web", prefix="/a/")
        for key, end in ((b"/a/", b""), (b"/a/", b"/a0"), (b"/a/x", b"/a/y")):
            user.check({"key": key, "range_end": end}, True)
        for key, end in ((b"/a", b""), (b"/a/", b"/a0\0"), (b"/a/", b"\0"), (b"/", b"/a0"), (b"/a0", b"")):
            self.assertRaises(Refused, user.check, {"key": key, "range_end": end}, False)


class TestServer(unittest.IsolatedAsyncioTestCase):
    @staticmethod
    def anonymous_tls(protocol):
        """Returns a context that needs no certificate."""
        context = ssl.SSLContext(protocol)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers("aNULL:@SECLEVEL=0")
        return context

    async def test_tls_connection_closed_by_client_frees_its_slot(self):
        def check_health(address):
            with self.anonymous_tls(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(socket.create_connection(address, 20)) as client:
                client.sendall(b"GET /health HTTP/1.1\r\nHost: test\r\n\r\n")
                response = client.recv(4096)
                client.unwrap()  # sends close_notify, as curl does
                return response

        http = server.Server(mock.Mock(answer=mock.AsyncMock(return_value={})), mock.Mock(is_local_user=lambda _: False), [])
        with socket.create_server(("127.0.0.1", 0)) as listener:
            accepting = asyncio.create_task(http.keep_accepting(listener, self.anonymous_tls(ssl.PROTOCOL_TLS_SERVER)))
            for _ in range(server.MAX_CONNECTIONS // 4 + 10):
                self.assertIn(b"200 OK", await asyncio.to_thread(check_health, listener.getsockname()))
            await asyncio.gather(*http._tasks)
            accepting.cancel()
            await asyncio.wait([accepting])
        self.assertFalse(http._open)


class TestHosts(unittest.TestCase):
    def test_a_busy_loop_makes_no_host_silent(self):
        async def probe(port):
            one, other = socket.socketpair()
            with one, other:
                other.send(b"x")
                asyncio.get_running_loop().add_reader(one, time.sleep, 0.55)
                silent = await fencing.is_silent(["127.0.0.1"], port)
                asyncio.get_running_loop().remove_reader(one)
                return silent

        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.assertFalse(asyncio.run(probe(listener.getsockname()[1])))

    def test_in_a_container_no_user_is_known_to_have_left(self):
        with mock.patch("builtins.open", mock.mock_open(read_data=b"2 (bash) S 1")):
            self.assertIsNone(leases.has_process(4711))

    def test_only_a_success_of_pacemaker_counts(self):
        events = [("reboot", "beta", "success"), ("on", "beta", "success"), ("off", "beta", "failed"), ("off", "alpha", "success")]
        history = "".join(f'<fence_event action="{action}" target="{target}" status="{status}" completed="1970-01-01 01:00:0{n} +01:00"/>'
                          for n, (action, target, status) in enumerate(events, 1))
        self.assertEqual(fencing.fencings(f"<pacemaker-result>{history}</pacemaker-result>".encode(), "beta"), {1})


if __name__ == "__main__":
    unittest.main()
