"""Tests the programs in examples/ and the Python binding on real clusters.
test_examples_killed.py tests the same programs under SIGKILL.
"""

import asyncio
import concurrent.futures
import contextlib
import json
import os
import re

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.corosync_conf import SMALL_LEDGER
from assentcluster.process import Process

JOB_COUNT = 20


def read_bytes(path: str) -> bytes:
    with open(path, "rb") as store:
        return store.read()


@pytest.mark.time_limit(300)
@pytest.mark.default_timeouts
def test_jobqueue_requeues_jobs_of_failed_workers_and_survives_hangs():
    """A job returns to the queue when its worker is killed or exceeds its time limit. Nothing is
    confirmed while two of three applications hang. A restarted application receives the writes that
    it missed.
    """
    with example.attached_cluster() as cluster, example.jobqueue(cluster) as queue:
        master = cluster.start()
        queue.wait_healthy()

        def wait_listed(text: str) -> None:
            wait_for(lambda: text in queue.client(master, "list").stdout, 30, f"the job {text!r}")

        def start_worker(seconds: int) -> Process:
            argv = [cluster.build.program("jobqueue"), "-s", example.SOCKET, "-g", "kv"]
            log = os.path.join(cluster[2].directory, f"log/worker-{seconds}.log")
            worker = Process(
                "worker", cluster[2].namespaces, [*argv, "work", str(seconds)], log, pipe_stdin=True
            )
            workers.callback(worker.kill)
            worker.start()
            wait_for(lambda: "1 job of 1\n" in worker.log_tail(), 30, "the worker to take a job")
            return worker

        for host in cluster:
            added = queue.client(host, "add", f"job of {host.node}")
            assert (added.returncode, added.stdout) == (0, f"{host.node}\n"), str(added)
        rejected = queue.client(cluster[3], "add", "")
        assert rejected.returncode == 108 and "1 to 255 bytes" in rejected.stderr, str(rejected)

        with contextlib.ExitStack() as workers:
            killed = start_worker(3600)
            wait_listed("1 taken")
            killed.kill()
            wait_listed("1 waiting")
            slow = start_worker(1)
            wait_listed("1 waiting")
            successful = start_worker(600)
            for worker, exit_code in ((slow, 108), (successful, 0)):
                worker.send_line("done")
                assert worker.wait_exit(30) == exit_code, worker.log_tail()

        hung = [host.node for host in cluster.others(master.node)]
        for node in hung:
            queue.by_node[node].pause()
        pending = queue.client(master, "add", "in hand")
        assert pending.returncode in (106, 112), str(pending)
        queue.restart(hung[0])
        wait_listed("3 waiting")
        queue.by_node[hung[1]].resume()
        expected = "2 waiting job of 2\n3 waiting job of 3\n"
        if pending.returncode == 112:
            wait_listed("in hand")
            expected += "4 waiting in hand\n"
        assert queue.client(master, "list").stdout == expected


def test_jobqueue_workers_wait_for_jobs():
    with example.attached_cluster() as cluster, example.jobqueue(cluster) as queue:
        master = cluster.start()
        queue.wait_healthy()

        def count_calls(host) -> int:
            methods = host.status()["application"].get("methods", [])
            return sum(method["calls"] for method in methods if method["name"] == "has_waiting_job")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            hosts = cluster.others(master.node)
            workers = [pool.submit(queue.client, host, "work", "600", timeout=60) for host in hosts]
            wait_for(lambda: all(map(count_calls, hosts)), 30, "both workers to wait")
            assert queue.client(master, "add", "late").returncode == 0
            # The first worker exits without finishing the job, which then goes to the other.
            assert [worker.result().stdout for worker in workers] == ["1 late\n"] * 2


@pytest.mark.time_limit(300)
def test_accounts_never_overdraw_and_only_master_sends_payouts():
    """Concurrent withdrawals stop at zero. The master's task sends the payouts, ends at SIGTERM,
    and continues on the next master with a higher fencing number.
    """
    with example.attached_cluster() as cluster, example.accounts(cluster) as accounts:
        cluster.start()
        accounts.wait_healthy()
        master = cluster.wait_master()

        def read_payouts(node: int) -> dict[int, int]:
            """Returns the fencing number of each payout that `node` has sent."""
            log = "".join(accounts.by_node[node].log_tail(1000))
            found = re.findall(r"payout (\d+): .* \(fencing number (\d+)\)", log)
            return {int(number): int(fencing) for number, fencing in found}

        assert accounts.client(cluster[1], "deposit", "ann", "200").stdout == "200\n"
        assert accounts.client(cluster[2], "deposit", "ann", "-1").returncode == 108
        drained = accounts.client(cluster[3], "drain", "ann", "300")
        assert drained.stdout == "200\n", str(drained)
        assert accounts.client(cluster[1], "withdraw", "ann", "1").returncode == 108
        wait_for(lambda: len(read_payouts(master.node)) == 200, 30, "200 payouts")
        others = cluster.others(master.node)
        assert not any(read_payouts(host.node) for host in others)

        assert accounts.by_node[master.node].stop() == 0
        master.daemon.stop()
        successor = cluster.wait_master([host.node for host in others])
        assert accounts.client(successor, "deposit", "bob", "5").returncode == 0
        assert accounts.client(successor, "withdraw", "bob", "2").stdout == "3\n"
        wait_for(lambda: 201 in read_payouts(successor.node), 30, "the next payout")
        assert read_payouts(successor.node)[201] > read_payouts(master.node)[200]


@pytest.mark.time_limit(300)
def test_sqlite_replicates_rows_and_cancels_constraint_violations():
    """Rows are inserted through every node. All applications reject a write that violates a
    constraint, and the databases stay equal.
    """
    with example.attached_cluster() as cluster, example.sqlite(cluster) as sqlite:
        cluster.start()
        sqlite.wait_healthy()
        created = sqlite.client(
            cluster[1], "write", "CREATE TABLE t(k TEXT PRIMARY KEY, v INTEGER CHECK(v < 100))"
        )
        assert created.returncode == 0, str(created)
        for host in cluster:
            result = sqlite.client(
                host, "write", f"INSERT INTO t VALUES('{host.node}', {host.node})"
            )
            assert result.returncode == 0, str(result)
        for invalid in (
            "INSERT INTO t VALUES('1', 7)",
            "INSERT INTO t VALUES('x', 100)",
            "no SQL at all",
        ):
            refused = sqlite.client(cluster[2], "write", invalid)
            assert refused.returncode == 109, str(refused)
        assert sqlite.client(cluster[3], "write", "UPDATE t SET v = v + 10").returncode == 0
        rows = {
            host.node: sqlite.client(host, "read", "SELECT k, v FROM t ORDER BY k").stdout
            for host in cluster
        }
        assert set(rows.values()) == {"1|11\n2|12\n3|13\n"}, str(rows)


# ---- notes


def submit(notes: example.Example, node: int, *lines: str) -> list[str]:
    """Passes the lines to the program on `node`, and returns the replies in their order of
    arrival.
    """
    process = notes.by_node[node]
    start = len(process.log_tail(0))
    for line in lines:
        process.send_line(line)
    wait_for(lambda: len(process.log_tail(0)) >= start + len(lines), 60, "the replies")
    return [line.strip() for line in process.log_tail(0)[start:]]


@pytest.mark.ci
@pytest.mark.time_limit(300)
def test_notes_survive_restart_kill_and_loss_of_store():
    with example.attached_cluster(SMALL_LEDGER) as cluster, example.notes(cluster) as notes:
        master = cluster.start()
        notes.wait_healthy()
        assert submit(notes, master.node, "color=blue", "col=umn") == ["ok: stored"] * 2
        index = master.indexes()["applied"]
        for node in cluster.hosts:
            assert submit(notes, node, "color") == ["ok: color=blue"]
            assert submit(notes, node, "colo", "") == ["ok:"] * 2
        for invalid in ("long=" + "x" * 59, "x=" + "x" * 5000):
            assert submit(notes, 1, invalid)[0].startswith("cancelled:")
        for invalid in ("", "no separator", "a\0=b"):
            assert master.ctl("write", input=invalid).rc == 109

        # A store with data can attach only if it has saved the cluster ID.
        for process in notes.by_node.values():
            process.stop()
        for process in notes.by_node.values():
            process.start()
        notes.wait_healthy()
        master = cluster.wait_master()
        lost, other = (host.node for host in cluster.others(master.node))

        notes.by_node[lost].pause()
        assert submit(notes, other, "color=red") == ["ok: stored"]
        for node in (master.node, other):
            assert example.read_notes(notes.store[node]) == ["color=red", "col=umn"]
        notes.restart(lost)
        assert notes.check_same_stores(example.read_notes) == ["color=red", "col=umn"]

        replies = submit(notes, other, *(f"{number}=x" for number in range(255)))
        assert sorted(replies) == ["ok: full"] + ["ok: stored"] * 254
        assert submit(notes, other, "color=" + "x" * 57) == ["ok: stored"]
        expected = notes.check_same_stores(example.read_notes)

        def has_compacted() -> bool:
            assert master.ctl("write", input="x" * 400_000).rc == 109
            return all(host.indexes()["first"] > index for host in cluster)

        wait_for(has_compacted, 60, "the ledgers to discard the first notes")
        notes.by_node[lost].kill()
        os.truncate(notes.store[lost], 100)
        notes.by_node[lost].start()
        assert notes.by_node[lost].wait_exit(30) == 1
        os.unlink(notes.store[lost])
        notes.by_node[lost].start()
        wait_for(
            lambda: os.path.exists(notes.store[lost])
            and example.read_notes(notes.store[lost]) == expected,
            60,
            "the snapshot",
        )
        # The next start needs the cluster ID and the index that came with the snapshot.
        notes.restart(lost)
        written = master.ctl("write", "--acks", "all", input="col=or", timeout=30)
        assert written.rc == 0, str(written)
        assert notes.check_same_stores(example.read_notes) == [expected[0], "col=or", *expected[2:]]


@pytest.mark.time_limit(300)
@pytest.mark.default_timeouts
def test_notes_are_not_confirmed_while_two_applications_hang():
    with example.attached_cluster() as cluster, example.notes(cluster) as notes:
        cluster.start()
        notes.wait_healthy()
        for node in (2, 3):
            notes.by_node[node].pause()
        assert submit(notes, 1, "alone=1")[0].startswith(("unknown:", "not done:"))
        assert not example.read_notes(notes.store[1])
        for node in cluster.hosts:
            notes.restart(node)
        notes.wait_healthy()
        wait_for(lambda: submit(notes, 2, "last=2") == ["ok: stored"], 60, "writes to resume")
        assert notes.check_same_stores(example.read_notes) in (["last=2"], ["alone=1", "last=2"])


# ---- jobbus: one scenario for both libcpg and libassent-cpg


class Bus:
    """Controls the job bus on every host through its standard input."""

    def __init__(self, programs: example.Example) -> None:
        self.programs = programs
        self.wait_joined(*programs.by_node)

    def wait_joined(self, *nodes: int) -> None:
        for node in nodes:
            wait_for(
                lambda node=node: "3 members\n" in self.programs.by_node[node].log_tail(1),
                30,
                f"node {node} to see 3 members",
            )

    def send(self, name: str, *receivers: int) -> list[str]:
        """Sends jobs from node 1, and waits until the receivers have run them."""
        jobs = [f"{name} {number}" for number in range(JOB_COUNT)]
        for job in jobs:
            self.programs.by_node[1].send_line(job)
        for node in receivers:
            wait_for(
                lambda node=node: not self.find_missed(node, jobs), 60, f"node {node} to run {name}"
            )
        return jobs

    def find_missed(self, node: int, jobs: list[str]) -> list[str]:
        log = self.programs.by_node[node].log_tail(0)
        return [job for job in jobs if f"ran {job}\n" not in log]

    def run_scenario(self) -> list[tuple[int, list[str]]]:
        """Sends jobs while programs hang or are down, and restarts those programs. Returns each
        such node with the jobs of its outage.
        """
        outages = []
        processes = self.programs.by_node
        self.send("first", 1, 2, 3)
        for name, nodes in (("hung", [3]), ("dead", [2]), ("alone", [2, 3])):
            for node in nodes:
                if name == "dead":
                    processes[node].kill()
                else:
                    processes[node].pause()
            jobs = self.send(name, *(set(processes) - set(nodes)))
            for node in nodes:
                self.programs.restart(node)
                self.wait_joined(node)
                outages.append((node, jobs))
            self.send(f"after {name}", 1, 2, 3)
        return outages


@pytest.mark.time_limit(300)
def test_jobbus_loses_jobs_on_libcpg():
    with Cluster() as cluster:
        cluster.start_corosync()
        with example.jobbus(cluster) as programs:
            bus = Bus(programs)
            for node, jobs in bus.run_scenario():
                assert bus.find_missed(node, jobs) == jobs


@pytest.mark.time_limit(300)
def test_jobbus_loses_no_jobs_on_libassent_cpg():
    with Cluster(assent="groups: jobs\njobs {\napplication: subscribers\n}") as cluster:
        cluster.start()
        with example.jobbus(cluster, "jobbus-ported") as programs:
            bus = Bus(programs)
            for node, jobs in bus.run_scenario():
                assert not bus.find_missed(node, jobs)


# ---- Python


async def exercise_counter(assent, cluster: Cluster, counters: example.Example) -> None:
    clients = [assent.Client("kv", host.unix_socket, timeout_ms=20_000) for host in cluster]
    async with clients[0], clients[1], clients[2]:
        for node, client in enumerate(clients, 1):
            reply = await client.write(b"+%d" % node)
            assert reply.outcome == assent.Outcome.CONFIRMED and reply.data == b"%d" % sum(
                range(node + 1)
            ), str(reply)
        with pytest.raises(assent.Refused, match="the sum is 6"):
            await clients[1].write(b"-7")
        for invalid in (b"", b"seven", b"+" + 5000 * b"1"):
            with pytest.raises(assent.Refused, match="neither") as refusal:
                await clients[2].write(invalid)
        outcome = await clients[0].outcome(refusal.value.reply.id)
        assert outcome.outcome == assent.Outcome.CANCELLED
        counters.by_node[2].kill()
        reply = await clients[0].write(b"-6")
        assert reply.ok and reply.data == b"0" and (await clients[2].read()).data == b"0", str(
            reply
        )
        counters.by_node[2].start()
        read = await clients[1].read(level=assent.ReadLevel.APPLIED_AFTER, index=reply.index)
        assert read.data == b"0", str(read)
        cluster[1].daemon.kill()
        late = asyncio.ensure_future(clients[0].write(b"+4"))
        assert (await clients[1].write(b"+3")).ok
        cluster[1].daemon.start()
        assert (await late).ok and (await clients[0].outcome((await late).id)).index == (
            await late
        ).index
        assert (await clients[2].read()).data == b"7"


@pytest.mark.ci
@pytest.mark.time_limit(300)
def test_python_binding_survives_application_and_daemon_kills():
    """Uses counter.py as the application and the Python binding as a client of each node.
    Checks results, rejection reasons and outcomes while an application and a daemon are killed.
    """
    with example.attached_cluster() as cluster, example.counter(cluster) as counters:
        assent = example.python_binding(cluster.build)
        cluster.start()
        counters.wait_healthy()
        asyncio.run(exercise_counter(assent, cluster, counters))
        store = json.loads(counters.check_same_stores(read_bytes))
        assert store["sum"] == 7, store
