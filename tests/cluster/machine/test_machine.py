"""Tests the state machine runtime on real nodes, with the application in machine.cc.

Each test runs several checks on one cluster, because starting a cluster takes longer than a check.
"""

import asyncio
import contextlib
import importlib
import os
import shutil
import time

import pytest

from assentcluster import Cluster, example, jobs, wait_for
from assentcluster.process import Process
from assentcluster.shim import Shim

pytestmark = pytest.mark.default_timeouts

GROUP = "kv"
ATTACHED = "groups: kv\nkv {\napplication: attached\ndigest_every: 8\n}\n"
REMOTE = "client_port: 5408\ninitial_keys: /etc/corosync/clients.keys\nkv.write: key:web"
SMALL_LEDGER = """\
max_write_bytes: 65536
ledger_segment_bytes: 1048576
ledger_retain_bytes: 1048576"""
# This is the timeout of the replicas in machine.cc and of joined clients. It must be well above
# the time that assentd needs to detect a hung application.
MEMBER_TIMEOUT_S = 2.5
DEADLINE_S = 30


class Service:
    """A cluster with a replica on each node, and a client for each node in this process."""

    def __init__(self, cluster, replicas, stack):
        self.cluster, self.replicas, self.stack = cluster, replicas.by_node, stack
        self.directories = replicas.store
        example.python_binding(cluster.build)
        self.api = importlib.import_module("assent.machine")
        self.clients = {host.node: self.open_client(host) for host in cluster}

    def open_client(self, host, group=GROUP, timeout=DEADLINE_S, **options):
        client = self.api.Client(
            object, group, address=host.unix_socket, timeout=timeout, **options
        )
        return self.stack.enter_context(client)

    def call(self, host, method, *arguments):
        return self.clients[host.node].call(method, *arguments)

    def call_batch(self, host, calls):
        """Starts all calls at once. Returns their results or exceptions."""

        async def run():
            address = host.unix_socket
            with self.api.AsyncClient(object, GROUP, address=address, timeout=DEADLINE_S) as client:
                started = [client.call(*call) for call in calls]
                return await asyncio.gather(*started, return_exceptions=True)

        return asyncio.run(run())

    def start_program(self, host, name, *arguments):
        process = Process(
            f"{name} of node {host.node}",
            host.namespaces,
            [host.build.program("assent-test-machine"), *arguments],
            os.path.join(host.directory, f"log/{name}.log"),
            pipe_stdin=True,
        )
        self.stack.callback(process.kill)
        process.start()
        return process

    def start_member(self, host, name):
        """Returns a joined client's process, and the client's description in the journal."""
        process = self.start_program(host, name, "member", GROUP, str(int(MEMBER_TIMEOUT_S * 1000)))
        client_id = wait_output(process, "joined ")[0].split()[1]
        return process, f"client {client_id} node {host.node}"

    def restart(self, host, version=None):
        replica = self.replicas[host.node]
        replica.kill()
        replica.argv[-1] = version or replica.argv[-1]
        replica.start()
        return replica

    def wait_line(self, host, line):
        wait_for(lambda: line in self.call(host, "lines"), DEADLINE_S, f"the line '{line}'")

    def read_equal(self, query="lines"):
        """Returns the result of a query after all replicas have come to return the same one."""

        def read_all():
            self.cluster.wait_converged()
            first, *others = (client.call_local(query) for client in self.clients.values())
            return all(other == first for other in others) and [first]

        return wait_for(read_all, DEADLINE_S, f"all replicas to have equal {query}")[0]

    def wait_settled(self):
        """Waits until all replicas are members and the master's task runs. Returns the master."""

        def find_settled_master():
            master = self.cluster.wait_master(deadline=DEADLINE_S)
            members = self.call(master, "members")
            nodes = sorted(member["node"] for member in members if member["is_replica"])
            number = self.get_fencing_number(master)
            has_task = number and f"task {number}" in self.call(master, "lines")
            return nodes == sorted(self.replicas) and has_task and master

        return wait_for(find_settled_master, DEADLINE_S, "all replicas and the master's task")

    def get_fencing_number(self, host):
        """Returns the number of the host's running task, or None."""
        # Each start of the process adds a line that begins with dashes.
        last = find_output(self.replicas[host.node], "task ", "---- ")[-1]
        return int(last.split()[2]) if last.startswith("task started") else None


@contextlib.contextmanager
def start_service(settings="", prepare=lambda cluster: None):
    """Yields a Service. The replica of node 1 runs in the application's own event loop."""
    with Cluster(assent=ATTACHED + settings) as cluster, contextlib.ExitStack() as stack:
        prepare(cluster)
        program = cluster.build.program("assent-test-machine")
        replicas = example.Example(
            cluster, "machine", lambda store: [program, "serve", GROUP, store, "1"], pipe_stdin=True
        )
        replicas.by_node[1].argv[1] = "poll"
        stack.enter_context(replicas)
        cluster.start()
        service = Service(cluster, replicas, stack)
        service.wait_settled()
        yield service


def find_output(process, *prefixes):
    return [line.strip() for line in process.log_tail(0) if line.startswith(prefixes)]


def wait_output(process, prefix, count=1):
    """Waits until `count` lines of the process's output start with `prefix`, and returns them."""
    wait_for(
        lambda: len(find_output(process, prefix)) >= count,
        DEADLINE_S,
        f"{process.name} to print '{prefix}'",
    )
    return find_output(process, prefix)


def count_logged(process, text):
    return sum(text in line for line in process.log_tail(0))


def check_stops(process, exit_code, *texts):
    """Checks that the process exits with this code, and with an error that contains `texts`."""
    assert process.wait_exit(DEADLINE_S) == exit_code, process.log_tail(5)
    error = find_output(process, "error: ")[-1]
    assert all(text in error for text in texts), error


def hold_for(seconds, condition):
    """Checks that `condition()` remains true for this long."""
    end = time.monotonic() + seconds
    wait_for(lambda: not condition() or time.monotonic() > end, DEADLINE_S, "the end", 0.1)
    assert condition()


# ---- Calls, events and timers


@pytest.mark.ci
def test_calls_events_and_timers():
    def install_keys(cluster):
        for host in cluster:
            host.write_secret("clients.keys", b"web:" + b"11" * 32 + b"\n")

    with start_service(REMOTE, install_keys) as service:
        check_context(service)
        check_rejection_in_batch(service)
        check_bad_input(service)
        check_large_results(service)
        check_mistyped_group(service)
        check_other_kinds_of_clients(service)
        check_watch_in_cpp(service)
        check_client_events(service)
        check_idle_group_does_not_write(service)
        followers = service.cluster.others(service.wait_settled().node)
        check_members_survive_outage(service, [host.daemon for host in followers])
        assert all(count_logged(replica, " start: ") == 1 for replica in service.replicas.values())


def test_cpp_watches_are_shared_and_report_contact():
    with start_service() as service:
        host = service.cluster.others(service.wait_settled().node)[0]
        for client in [service.open_client(host) for _ in range(10)]:
            client.wait_until(bool, DEADLINE_S, "members")
            assert client.wait_until(bool, DEADLINE_S, "sender") == client.id

        def count_calls(name):
            return sum(
                m["calls"] for m in host.status()["application"]["methods"] if m["name"] == name
            )

        wait_for(lambda: count_calls("sender") == 10, DEADLINE_S, "the replica's counters")
        assert count_calls("members") < 5

        watcher = service.start_program(host, "watcher", "watch", GROUP, "never")
        wait_output(watcher, "watched ")
        host.daemon.kill()
        wait_output(watcher, "contact lost")
        host.daemon.start()
        wait_output(watcher, "contact regained")


def check_watch_in_cpp(service):
    host = service.cluster.others(service.wait_settled().node)[0]
    watcher = service.start_program(host, "watcher", "watch", GROUP, "second")
    wait_output(watcher, "watched ")
    for line in ("first", "second"):
        service.call(host, "append", line)
        wait_output(watcher, f"watched {line}")
    assert watcher.wait_exit(DEADLINE_S) == 0 and find_output(watcher, "repeated seen")
    assert service.read_equal().count("seen") == 1


def check_context(service):
    began_us = time.time() * 1e6
    stamps = []
    for host in service.cluster:
        stamp = service.call(host, "stamp")
        assert (stamp["sender"], stamp["node"]) == (service.clients[host.node].id, host.node)
        stamps += [stamp, *service.call_batch(host, [("stamp",)] * 3)]
    times = [began_us, *(stamp["time_us"] for stamp in stamps), time.time() * 1e6]
    assert times == sorted(times)
    assert len({stamp["seed"] for stamp in stamps}) == len(stamps)
    assert service.read_equal("stamps") == stamps


def check_rejection_in_batch(service):
    api = service.api
    for host in service.cluster:
        lines = ["one", "two", "forbidden", "three", 4, "five"]
        results = service.call_batch(host, [("append", line) for line in lines])
        assert isinstance(results[4], api.Invalid), results
        assert isinstance(results[2], api.Refused) and "is forbidden" in str(results[2]), results
        start = results[0]
        assert [results[i] for i in (1, 3, 5)] == [start + 1, start + 2, start + 3]
        assert service.call(host, "lines")[start:] == ["one", "two", "three", "five"]


def check_bad_input(service):
    api, host = service.api, service.cluster[2]
    before = service.call(host, "lines")
    for error, text, call in (
        (api.Invalid, "no method 'apend'", ("apend", "x")),
        (api.Invalid, "no method 'fire'", ("fire", "x")),
        (api.Invalid, "takes 1 argument", ("append",)),
        (api.Invalid, "argument 2 of schedule", ("schedule", "x", -1)),
        (api.Invalid, "argument 1 of repeat", ("repeat", 1, 1)),
        (api.NoResult, "1000000", ("repeat", "x", 2_000_000)),
        (api.NoResult, "1000000", ("produce", "x", 2_000_000)),
        (api.Failed, "the planned failure", ("fail",)),
    ):
        with pytest.raises(error, match=text):
            service.call(host, *call)
    raw_write = host.ctl("write", input="not a call")
    assert raw_write.rc == 109 and "assentctl call" in raw_write.out, str(raw_write)
    assert service.read_equal() == before + ["produce x", "before the exception"]


def check_large_results(service):
    """The results of one batch need several replies."""
    letters, size = "abcdefgh", 600_000
    for method in ("produce", "repeat"):
        follower = service.cluster.others(service.cluster.wait_master().node)[0]
        results = service.call_batch(follower, [(method, letter, size) for letter in letters])
        assert results == [letter * size for letter in letters], [str(r)[:200] for r in results]
    assert service.read_equal()[-len(letters) :] == [f"produce {letter}" for letter in letters]


def test_cpp_client_waits_for_the_selected_replica():
    with start_service() as service:
        master = service.cluster.wait_master()
        running, absent = (host.node for host in service.cluster.others(master.node))
        service.replicas[absent].kill()
        served = service.start_program(master, "served", "acked", GROUP, str(running), "30000")
        assert served.wait_exit(DEADLINE_S) == 0, served.log_tail()
        late = service.start_program(master, "late", "acked", GROUP, str(absent), "3000")
        check_stops(late, 113, f"node{absent}")


def check_mistyped_group(service):
    host = service.cluster[1]
    directory = os.path.join(host.directory, "mistyped")
    replica = service.start_program(host, "mistyped", "serve", "vk", directory, "1")
    check_stops(replica, 1, "'vk'", "available: kv")
    # A client that retried until this timeout would exceed the test's time limit.
    with pytest.raises(service.api.NotDone, match="'vk'.*available: kv"):
        service.open_client(host, "vk", timeout=3600).call("append", "x")


def check_other_kinds_of_clients(service):
    cluster = service.cluster
    remote = service.start_program(
        cluster[3], "remote", "remote", GROUP, f"{cluster[2].address}:5408"
    )
    assert wait_output(remote, "stamped ") == ["stamped on node 2"]

    service.replicas[1].send_line("from the author's loop")
    wait_output(service.replicas[1], "appended from the author's loop")

    threads = service.start_program(cluster[2], "threads", "threads", GROUP, "6", "15")
    assert threads.wait_exit(DEADLINE_S) == 0, threads.log_tail()
    lines = service.read_equal()
    for thread in range(6):
        own = [line for line in lines if line.startswith(f"{thread} ")]
        assert own == [f"{thread} {number}" for number in range(15)]


def check_client_events(service):
    cluster = service.cluster
    start = len(service.read_equal())
    closing, closing_name = service.start_member(cluster[1], "closing")
    killed, killed_name = service.start_member(cluster[2], "killed")
    paused, paused_name = service.start_member(cluster[3], "paused")
    closing.send_line("last words")
    closing.send_line("close")
    assert closing.wait_exit(DEADLINE_S) == 0
    # A client that closes has left by the time that it exits.
    assert service.call(cluster[2], "lines")[start:] == [
        *(f"joined {name}" for name in (closing_name, killed_name, paused_name)),
        "last words",
        f"left {closing_name}",
    ]
    killed.kill()
    paused.pause()
    for name in (killed_name, paused_name):
        service.wait_line(cluster[1], f"left {name}")
    paused.resume()
    for line in ("too late", "join", "welcome back"):
        paused.send_line(line)
    wait_output(paused, "appended welcome back")
    assert find_output(paused, "fenced ") == ["fenced too late"]
    assert service.read_equal()[start + 7 :] == [f"joined {paused_name}", "welcome back"]


def check_idle_group_does_not_write(service):
    """The group has a joined client, and a timer that is not due."""
    master = service.wait_settled()
    assert len(service.call(master, "members")) == len(service.cluster) + 1
    service.call(master, "schedule", "distant", 3_600_000)
    service.call(master, "schedule", "near", 3_600_000)
    service.call(master, "schedule", "near", 100)
    before = master.indexes()["last"]
    service.wait_line(master, "timer near")
    # Besides the timer, two hashes of the last results may be written, also before the timer.
    hold_for(1.5 * MEMBER_TIMEOUT_S, lambda: master.indexes()["last"] <= before + 3)
    assert [line for line in service.read_equal() if line.startswith("timer")] == ["timer near"]


def check_members_survive_outage(service, processes):
    """Pauses `processes` for longer than the timeout of any member."""
    master = service.wait_settled()
    member, _ = service.start_member(master, "member")
    start = len(service.read_equal())
    # The member resumes last, so that the master cannot find one of its keepalives waiting.
    for process in (member, *processes):
        process.pause()
    hold_for(MEMBER_TIMEOUT_S, lambda: member.alive)
    for process in processes:
        process.resume()
    service.call(master, "ignore", "")
    # The master searches for silent members every 250 ms.
    hold_for(0.3, lambda: not find_departures(service.call(master, "lines")[start:]))
    member.resume()
    member.send_line("still a member")
    wait_output(member, "appended still a member")
    assert not find_departures(service.read_equal()[start:])


def find_departures(lines):
    return [line for line in lines if line.startswith("left")]


def test_restore_ends_memberships_and_waits_for_a_majority():
    with start_service() as service:
        host, others = service.cluster[1], service.cluster.others(1)
        _, member = service.start_member(host, "member")
        backup = host.back_up()
        host.restore(backup)
        service.wait_line(host, f"left {member}")

        old_id = host.status()["cluster_id"]
        for other in others:
            service.replicas[other.node].kill()
        command = jobs.start_restore(host, backup, ["--force=unknown-leases,unsaved-data"])

        def is_loaded():
            status = host.status()
            return status["cluster_id"] != old_id and status["can_read"] and not status["restoring"]

        wait_for(is_loaded, DEADLINE_S, "the load")
        refused = host.ctl("call", GROUP, "ignore", '[""]', timeout=2)
        assert refused.rc != 0 and "needs 2 voters" in refused.err, str(refused)
        for other in others:
            service.replicas[other.node].start()
        assert command.wait_exit(60) == 0
        service.call(host, "ignore", "")


# ---- Failovers


def test_time_tasks_and_members_across_failures():
    shims = {}

    def install_shims(cluster):
        shims.update({host.node: Shim(host) for host in cluster})

    with start_service(prepare=install_shims) as service:
        check_failover_to_slower_clock(service, shims)
        check_task_ends_in_partition(service)
        check_members_survive_outage(service, service.replicas.values())
        check_task_ends_with_stopped_daemon(service)
        lines = service.read_equal()
        numbers = [int(line.split()[1]) for line in lines if line.startswith("task ")]
        assert numbers == sorted(set(numbers)) and len(numbers) >= 4, numbers
        assert [line for line in lines if line.startswith("timer")] == ["timer survivor"]


def wait_new_task(service, old):
    """Waits for a task on another host than `old`. Returns that host."""
    return wait_for(
        lambda: next(filter(service.get_fencing_number, service.cluster.others(old.node)), None),
        DEADLINE_S,
        "a task on a new master",
    )


def check_failover_to_slower_clock(service, shims):
    old = service.wait_settled()
    old_number = service.get_fencing_number(old)
    others = service.cluster.others(old.node)
    for host in others:
        shims[host.node].wall_clock(-55)
    fenced_client = service.open_client(others[0], fencing_number=old_number)
    count = fenced_client.call("append", "with the current number") + 1
    stamp = service.call(old, "stamp")
    service.call(old, "schedule", "survivor", 1000)
    service.replicas[old.node].kill()
    old.daemon.kill()
    # The other replicas have no checkpoint, so the new master must replay the ledger.
    for host in others:
        service.restart(host)

    new = wait_new_task(service, old)
    _, _, number, count_at_start = find_output(service.replicas[new.node], "task started")[
        -1
    ].split()
    assert int(number) > old_number and int(count_at_start) >= count
    with pytest.raises(service.api.Fenced):
        fenced_client.call("append", "with an old number")
    later_us = service.call(new, "stamp")["time_us"]
    assert stamp["time_us"] <= later_us == service.call(new, "stamp")["time_us"]
    service.wait_line(new, f"left node {old.node}")
    service.wait_line(new, "timer survivor")

    for host in others:
        shims[host.node].wall_clock(0)
    old.daemon.start()
    service.restart(old)
    service.wait_settled()
    events = [line for line in service.read_equal() if line.endswith(f" node {old.node}")]
    assert [event.split()[0] for event in events] == ["joined", "left", "joined"]


def check_task_ends_in_partition(service):
    old = service.wait_settled()
    number = service.get_fencing_number(old)
    service.cluster.switch.cut(old.node)
    wait_output(service.replicas[old.node], f"task cancelled {number}")
    assert service.get_fencing_number(wait_new_task(service, old)) > number
    service.cluster.switch.heal()


def check_task_ends_with_stopped_daemon(service):
    """The daemon cannot report the loss of mastership. A member on another node must remain."""
    old = service.wait_settled()
    number = service.get_fencing_number(old)
    member, name = service.start_member(service.cluster.others(old.node)[0], "bystander")
    old.daemon.pause()
    wait_output(service.replicas[old.node], f"task cancelled {number}")
    new = wait_new_task(service, old)
    assert service.get_fencing_number(new) > number
    old.daemon.resume()
    service.wait_settled()
    member.send_line("unaffected")
    wait_output(member, "appended unaffected")
    assert f"left {name}" not in service.read_equal()


# ---- Versions, checkpoints and snapshots


@pytest.mark.ci
def test_upgrade_checkpoints_and_snapshots():
    with start_service(SMALL_LEDGER) as service:
        service.call(service.cluster[1], "schedule", "pending", 3_600_000)
        check_rolling_upgrade(service)
        check_requested_checkpoints(service)
        check_damaged_checkpoint_is_replaced(service)
        check_snapshot_repairs_diverged_replica(service)
        # This check is last, because a daemon waits 20 seconds after a snapshot has failed to load.
        check_old_program_refuses_newer_state(service)


def check_rolling_upgrade(service):
    api, cluster = service.api, service.cluster

    for host in cluster:
        with pytest.raises(api.Invalid, match="machine upgrade"):
            service.call(host, "count")
        service.call(host, "append", f"before the upgrade of node {host.node}")
        if host.node == len(cluster):
            # A voter whose replica is absent might return with the old version.
            service.replicas[host.node].kill()
            wait_new_task(service, host)
            assert cluster[1].ctl("machine", "upgrade").rc == 107
        service.restart(host, "2")
        wait_output(
            service.replicas[host.node], "assent: group kv: attached to assentd with version 2"
        )
        service.wait_settled()

    def has_new_task_run():
        return any(find_output(each, "running version 2") for each in service.replicas.values())

    assert not has_new_task_run()
    for changed in (True, False):
        upgrade = cluster[1].ctl("machine", "upgrade", timeout=DEADLINE_S).json
        assert (upgrade["version"], upgrade["changed"]) == (2, changed)
    wait_for(has_new_task_run, DEADLINE_S, "the task of version 2")
    assert cluster[1].ctl("call", GROUP, "count").json["result"] == 1

    host = cluster.others(service.wait_settled().node)[0]
    check_stops(service.restart(host, "1"), 78, "needs version 2", "this program is version 1")
    assert service.call(host, "count") == 2
    service.restart(host, "2")


def check_requested_checkpoints(service):
    """The replicas would take no checkpoint of their own before 64 MiB."""
    master = service.wait_settled()
    earlier = {
        node: count_logged(r, "starting a checkpoint") for node, r in service.replicas.items()
    }
    results = service.call_batch(master, [("ignore", "x" * 50_000)] * 80)
    assert results == [None] * 80
    for host in service.cluster:
        wait_for(lambda host=host: host.indexes()["first"] > 1, DEADLINE_S, "a compaction")
        assert (
            count_logged(service.replicas[host.node], "starting a checkpoint") > earlier[host.node]
        )


def check_damaged_checkpoint_is_replaced(service):
    host = service.wait_settled()
    replica = service.replicas[host.node]
    snapshots = count_logged(replica, "loading a snapshot")
    replica.kill()
    path = os.path.join(service.directories[host.node], "checkpoint")
    with open(path, "r+b") as file:
        file.seek(file.read().index(b"before the upgrade"))
        file.write(b"B")
    replica.start()
    service.wait_settled()
    assert "before the upgrade of node 1" in service.read_equal()
    assert count_logged(replica, "the checkpoint is damaged") == 1
    assert count_logged(replica, "loading a snapshot") == snapshots + 1
    assert os.path.exists(path + ".damaged")


def check_snapshot_repairs_diverged_replica(service):
    master = service.wait_settled()
    diverging, healthy = service.cluster.others(master.node)
    file = os.path.join(service.cluster.directory, "kv.snapshot")
    saved = healthy.save_snapshot(file)
    assert saved.rc == 0, str(saved)
    service.call(master, "append", "after the snapshot")
    restored = master.ctl("repair", "replica", file, timeout=DEADLINE_S)
    assert restored.rc == 0, str(restored)
    assert "after the snapshot" in service.read_equal()

    # The results of all commands remain equal, so only the digests reveal the difference.
    replica = service.replicas[diverging.node]
    service.call(master, "diverge", f"node{diverging.node}")
    wait_for(
        lambda: service.call(master, "ignore", "") or not replica.alive,
        DEADLINE_S,
        "the diverged replica to be refused",
    )
    check_stops(replica, 1, "a majority reports")
    assert diverging.status()["application"]["state"] == "diverged"
    shutil.rmtree(service.directories[diverging.node])
    replica.start()
    service.wait_settled()
    assert "diverged" not in service.read_equal()
    assert service.call(diverging, "count") == 3


def check_old_program_refuses_newer_state(service):
    host = service.cluster.others(service.wait_settled().node)[0]
    check_stops(service.restart(host, "1"), 78, "needs version 2")
    service.restart(host, "2")
    service.read_equal()
    replica = service.replicas[host.node]
    snapshots = count_logged(replica, "loading a snapshot")
    replica.kill()
    shutil.rmtree(service.directories[host.node])
    check_stops(service.restart(host, "1"), 78, "needs version 2")
    assert count_logged(replica, "loading a snapshot") == snapshots + 1
