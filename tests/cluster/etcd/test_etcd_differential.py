"""Sends the same requests to Debian's etcd and to assent-etcd, and compares the responses."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from assentcluster import wait_for
from assentcluster.etcd import Client, Pair, real_etcd, text
from assentcluster.etcd_calls import Calls, comparable, watched
from assentcluster.etcd_grpc import GrpcClient


class HistoryCalls(Calls):
    """Random calls that also read and compact history."""

    def recent_revision(self):
        return max(1, self.first_revision + self.randrange(-3, 10))

    def old_range(self):
        return {**self.range(), "revision": self.recent_revision()}

    def call(self):
        choice = self.random()
        if choice < 0.15:
            return "/v3/kv/range", self.old_range()
        if choice < 0.19:
            # These transactions do not write, because etcd's members disagree about those that do.
            nested = {"request_txn": {"success": [{"request_range": self.old_range()}]}}
            return "/v3/kv/txn", {"success": [{"request_range": self.old_range()}, nested]}
        if choice < 0.23:
            return "/v3/kv/compaction", {"revision": self.recent_revision(), "physical": True}
        return super().call()

    def watch(self, first_revision, last_revision):
        return {
            **super().watch(first_revision, last_revision),
            "prev_kv": self.random() < 0.5,
            "fragment": self.random() < 0.3,
        }


def catch_up(client):
    """Returns `client` once its node has applied all earlier writes."""
    client.call("kv/range", key="AA==")
    return client


def check_random_calls(etcd, ours, seeds):
    revision, compacted = int(etcd.call("kv/range", key="AA==")["header"]["revision"]), 0
    for seed in seeds:
        calls, first = HistoryCalls(seed), revision
        for path, body in calls.calls(30, first):
            if isinstance(body, str) and isinstance(etcd, GrpcClient):
                continue
            expected = comparable(*etcd.request(path, body))
            client = calls.choice(ours)
            # Serializable reads may be stale.
            if "serializable" in body:
                catch_up(client)
            actual = comparable(*client.request(path, body))
            assert (
                actual == expected
            ), f"seed {seed}: {path} {json.dumps(body)}\netcd: {expected}\nassent: {actual}"
            if path.endswith("compaction") and expected[0] == 200:
                compacted = body["revision"]
        revision = int(expected[1]["header"]["revision"])
        request = calls.watch(first, revision)
        # etcd omits the deletions at the compacted revision.
        request["start_revision"] += request["start_revision"] == compacted
        expected, actual = (
            watched(client, request, revision) for client in (etcd, catch_up(calls.choice(ours)))
        )
        assert (
            actual == expected
        ), f"seed {seed}: watch {request}\netcd: {expected}\nassent: {actual}"


def record_locks_and_elections(client, rival):
    """Returns the responses of a scenario in which `rival` waits for `client`."""
    responses = []

    def call(path, **body):
        responses.append([path, *comparable(*client.request(path, body))])
        return responses[-1][2]

    def hand_over(path, release, **body):
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(rival.request, path, {"name": name, "lease": 22, **body})
            wait_for(lambda: client.get("name/16") is not None, 20, "the rival to join the queue")
            assert not waiting.done(), waiting.result()
            release()
            responses.append([path, *comparable(*waiting.result())])
        return responses[-1][2]

    name = text("name")
    for lease in (21, 22):
        call("lease/grant", ID=lease, TTL=600)
    call("lock/lock", name=name, lease=23)
    key = call("lock/lock", name=name, lease=21)["key"]
    key = hand_over("lock/lock", lambda: call("lock/unlock", key=key))["key"]
    call("lock/unlock", key=key)

    call("election/leader", name=name)
    first = call("election/campaign", name=name, lease=21, value=text("one"))["leader"]
    call("election/proclaim", leader=first, value=text("two"))
    call("election/leader", name=name)
    second = hand_over("election/campaign", lambda: call("lease/revoke", ID=21), value=text("3"))
    # etcd reports the revision at which a candidate joined, and assent-etcd that at which it won.
    del second["header"]["revision"]
    call("election/proclaim", leader=first, value=text("late"))
    call("election/proclaim", value=text("anonymous"))
    call("election/leader", name=name)
    call("election/resign", leader=second["leader"])
    call("election/leader", name=name)
    call("lease/revoke", ID=22)
    return responses


def record_auth(client, make_client):
    """Returns the responses of a scenario that uses every call of the Auth API in etcd 3.4."""
    responses = []

    def call(caller, path, **body):
        status, reply = comparable(*caller.request(path, body))
        # etcd's gateway does not know the code of some errors of this API.
        outcome = {**reply, "header": "*", "token": "*"} if status == 200 else reply.get("message")
        responses.append([path, body, outcome])

    def keys(first, end=""):
        return {"key": text(first), "range_end": text(end)}

    call(client, "auth/authenticate", name="root", password="root")
    call(client, "auth/enable")
    for name in ("root", "ann", "ann", ""):
        call(client, "auth/user/add", name=name, password="secret")
        call(client, "auth/role/add", name=name)
    call(client, "auth/user/add", name="bob", options={"no_password": True})
    call(client, "auth/enable")
    for user, role in (
        ("root", "root"),
        ("ann", "ann"),
        ("ann", "ann"),
        ("ann", "x"),
        ("x", "ann"),
    ):
        call(client, "auth/user/grant", user=user, role=role)
    for name, permission in (
        ("ann", {"permType": "READ", **keys("m", "p")}),
        ("ann", {"permType": "READ", **keys("a", "m")}),
        ("ann", {"permType": "READWRITE", **keys("a", "m")}),
        ("ann", {"permType": "WRITE", **keys("w")}),
        ("x", keys("a")),
    ):
        call(client, "auth/role/grant", name=name, perm=permission)
    call(client, "auth/enable")
    call(client, "kv/put", key=text("a"))
    call(client, "auth/authenticate", name="ann", password="wrong")
    root, ann = (make_client().log_in(name, "secret") for name in ("root", "ann"))
    call(root, "lease/grant", ID=31, TTL=600)
    for key in ("a", "n"):
        call(root, "kv/put", key=text(key), lease=31)
    for caller in (ann, root):
        for path in ("auth/user/list", "auth/role/list"):
            call(caller, path)
        for name in ("ann", "bob", "x"):
            call(caller, "auth/user/get", name=name)
            call(caller, "auth/role/get", role=name)
        for selection in (keys("b", "p"), keys("b", "q"), keys("b", "\0"), keys("w"), keys("o")):
            call(caller, "kv/range", **selection, limit=1, keys_only=True)
            call(caller, "kv/put", key=selection["key"], prev_kv=True)
            call(caller, "kv/txn", failure=[{"request_delete_range": selection}])
        call(caller, "kv/put", key=text("c"), lease=31)
        call(caller, "lease/revoke", ID=31)
    call(ann, "auth/user/delete", name="bob")
    call(root, "auth/user/delete", name="root")
    call(root, "auth/user/revoke", name="root", role="root")
    call(root, "auth/role/delete", role="root")
    for _ in range(2):
        call(root, "auth/role/revoke", role="ann", **keys("m", "p"))
        call(root, "auth/user/revoke", name="ann", role="ann")
        call(root, "auth/user/delete", name="bob")
    call(root, "auth/user/changepw", name="ann", password="other")
    call(ann, "kv/range", key=text("a"))
    call(client, "auth/authenticate", name="ann", password="secret")
    call(client, "auth/authenticate", name="ann", password="other")
    call(root, "auth/disable")
    for name in ("root", "ann"):
        call(client, "auth/role/delete", role=name)
        call(client, "auth/user/delete", name=name)
    return responses


def record_fragments(client):
    """Returns the events of a revision that is too large for one watch response."""
    keys = {"key": text("large/"), "range_end": text("large0")}
    for number in range(4):
        client.put(f"large/{number}", "x" * 700_000)
    revision = client.call("kv/deleterange", **keys)["header"]["revision"]
    with closing(
        client.watch(**keys, start_revision=revision, prev_kv=True, fragment=True)
    ) as watch:
        assert next(watch)["created"]
        responses = [next(watch)]
        while responses[-1].get("fragment"):
            responses.append(next(watch))
    assert len(responses) > 1, "the response was not fragmented"
    return [event for response in responses for event in response["events"]]


@pytest.mark.time_limit(400)
@pytest.mark.ci
def test_both_transports_match_real_etcd():
    """ASSENT_ETCD_SEEDS is the number of random sequences for each transport. It also determines
    their seeds, so every run with the same number sends the same requests.
    """
    count = int(os.environ.get("ASSENT_ETCD_SEEDS", 50))
    with Pair(lambda host: "timeout_ms: 20000\n") as pair:
        host = pair.cluster[1]
        with real_etcd(host) as reference:
            port = reference.endpoint[1]
            for number, transport in enumerate((Client, GrpcClient), 1):
                etcd, ours = transport(host, port), [transport(each) for each in pair.cluster]
                check_random_calls(etcd, ours, range(number * count, (number + 1) * count))
                for expected, actual in zip(
                    record_locks_and_elections(etcd, transport(host, port)),
                    record_locks_and_elections(*ours),
                ):
                    assert actual == expected, f"\netcd: {expected}\nassent: {actual}"
                for expected, actual in zip(
                    record_auth(etcd, lambda: transport(host, port)),
                    record_auth(ours[0], lambda: transport(pair.cluster[2])),
                ):
                    assert actual == expected, f"\netcd: {expected}\nassent: {actual}"
                assert record_fragments(ours[1]) == record_fragments(etcd), "the fragments differ"
