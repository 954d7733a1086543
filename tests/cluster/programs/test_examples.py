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
from assentcluster.process import Process

LINE_COUNT = 20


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


# ---- port-from-cpg: one scenario for both the libcpg program and the libassent program


class Members:
    """Controls the libcpg or libassent program on every host through its standard input."""

    def __init__(self, programs: example.Example) -> None:
        self.programs = programs

    def send(self, node: int, name: str) -> list[str]:
        lines = [f"{name} {number}" for number in range(LINE_COUNT)]
        for line in lines:
            self.programs.by_node[node].send_line(line)
        return lines

    def count_added(self, node: int) -> int:
        """Returns how many lines the program on `node` has reported as added."""
        with open(self.programs.by_node[node].log, encoding="utf-8", errors="replace") as log:
            return sum(line.startswith("added") for line in log)

    def stored(self, node: int) -> list[str]:
        """Returns the lines in the node's store, without the prefix that the libassent program
        adds.
        """
        with open(self.programs.store[node], encoding="utf-8") as store:
            lines = [line.rstrip("\n") for line in store if line.endswith("\n")]
        return [" ".join(line.split()[-2:]) for line in lines if not line.startswith("cluster")]

    def wait_stored(self, lines: list[str], *nodes: int) -> None:
        for node in nodes:
            wait_for(
                lambda node=node: set(lines) <= set(self.stored(node)),
                60,
                f"node {node} to have {lines[0]} …",
            )

    def missing_lines(self, node: int, lines: list[str]) -> list[str]:
        return [line for line in lines if line not in self.stored(node)]


def run_scenario(members: Members, wait_rejoined) -> tuple[list[str], list[str]]:
    """Sends lines from node 1 while node 3's program hangs, and again while node 2's is down.
    Node 3's program is killed before it resumes. Returns the lines of the two phases. Node 1 has
    reported all of them as added.
    """
    programs = members.programs
    before = members.send(1, "before")
    members.wait_stored(before, 1, 2, 3)
    programs.by_node[3].pause()
    while_hung = members.send(1, "hung")
    members.wait_stored(while_hung, 1, 2)
    programs.restart(3)
    wait_rejoined(3)
    programs.by_node[2].kill()
    while_dead = members.send(1, "dead")
    members.wait_stored(while_dead, 1, *([3] if members.missing_lines(3, while_hung) else []))
    programs.by_node[2].start()
    wait_rejoined(2)
    members.wait_stored(members.send(1, "last"), 1, 2, 3)
    wait_for(
        lambda: members.count_added(1) == 4 * LINE_COUNT,
        30,
        "the sender to report all of its lines as added",
    )
    return while_hung, while_dead


@pytest.mark.time_limit(300)
def test_libcpg_program_loses_lines():
    """With libcpg, a program that is killed permanently misses the lines that were sent while it
    hung or was down, although the sender reports them as added. This also happens when two of three
    programs hang.
    """
    with Cluster() as cluster:
        cluster.start_corosync()
        with example.before(cluster) as programs:
            members = Members(programs)

            def wait_rejoined(node: int) -> None:
                wait_for(
                    lambda: "3 members\n" in programs.by_node[node].log_tail(1),
                    30,
                    f"node {node} to see 3 members",
                )

            for node in cluster.hosts:
                wait_for(
                    lambda node=node: any(
                        "members" in line for line in programs.by_node[node].log_tail(2)
                    ),
                    30,
                    f"node {node} to have joined",
                )
            wait_for(
                lambda: any(line == "3 members\n" for line in programs.by_node[1].log_tail()),
                30,
                "3 members",
            )
            while_hung, while_dead = run_scenario(members, wait_rejoined)
            assert (
                members.missing_lines(3, while_hung) == while_hung
            ), "the killed program received the lines that were pending"
            assert members.missing_lines(2, while_dead) == while_dead
            for node in (2, 3):
                programs.by_node[node].pause()
            while_alone = members.send(1, "alone")
            wait_for(
                lambda: members.count_added(1) == 5 * LINE_COUNT,
                30,
                "the sender to report the lines as added",
            )
            for node in (1, 2, 3):
                programs.restart(node)
            for node in (1, 2, 3):
                # A program that has not rejoined would also miss the next lines.
                wait_rejoined(node)
            members.wait_stored(members.send(2, "at-the-end"), 1, 2, 3)
            assert [members.missing_lines(node, while_alone) for node in (1, 2, 3)] == [
                [],
                while_alone,
                while_alone,
            ]
            print(
                f"# libcpg: of 100 lines that were reported as added, node 3 lacks "
                f"{len(members.missing_lines(3, while_hung + while_dead + while_alone))}, "
                "node 2 "
                f"{len(members.missing_lines(2, while_hung + while_dead + while_alone))}"
            )


@pytest.mark.time_limit(300)
def test_libcpg_program_loses_no_lines_on_libassent_cpg():
    with Cluster(assent="groups: counters\ncounters {\napplication: subscribers\n}") as cluster:
        cluster.start()
        with example.switched(cluster) as programs:

            def wait_rejoined(node: int) -> None:
                wait_for(
                    lambda: "3 members\n" in programs.by_node[node].log_tail(1),
                    30,
                    f"node {node} to see 3 members",
                )

            for node in cluster.hosts:
                wait_rejoined(node)
            members = Members(programs)
            while_hung, while_dead = run_scenario(members, wait_rejoined)
            for node in (2, 3):
                assert not members.missing_lines(node, while_hung + while_dead)


@pytest.mark.time_limit(300)
@pytest.mark.default_timeouts
def test_libassent_program_loses_no_lines():
    """With libassent, every node stores each line that was reported as added exactly once. No line
    is reported as added while two of three programs hang.
    """
    with example.attached_cluster() as cluster, example.after(cluster) as programs:
        cluster.start()
        programs.wait_healthy()
        members = Members(programs)
        while_hung, while_dead = run_scenario(members, lambda node: programs.wait_healthy([node]))
        programs.check_same_stores(read_bytes)
        assert not members.missing_lines(3, while_hung + while_dead) and not members.missing_lines(
            2, while_hung + while_dead
        )
        for node in (2, 3):
            programs.by_node[node].pause()
        while_alone = members.send(1, "alone")

        def count_unconfirmed() -> int:
            with open(programs.by_node[1].log, encoding="utf-8") as log:
                return sum(line.startswith(("unknown", "refused")) for line in log)

        wait_for(
            lambda: count_unconfirmed() == LINE_COUNT,
            60,
            "the sender to report the lines as refused or unknown",
        )
        assert members.count_added(1) == 4 * LINE_COUNT
        for node in (1, 2, 3):
            programs.restart(node)
        programs.wait_healthy()
        members.wait_stored(members.send(2, "at-the-end"), 1, 2, 3)
        programs.check_same_stores(read_bytes)
        lines = members.stored(1)
        assert len(lines) == len(set(lines)), "a line was stored twice"
        print(
            f"# libassent: all nodes have the 80 added lines; of {len(while_alone)} unconfirmed "
            f"lines, all have the same {LINE_COUNT - len(members.missing_lines(1, while_alone))}"
        )


# ---- Python


async def exercise_counter(assent, cluster: Cluster, counters: example.Example) -> None:
    clients = [assent.Client("kv", host.unix_socket, timeout_ms=20_000) for host in cluster]
    async with clients[0], clients[1], clients[2]:
        for node, client in enumerate(clients, 1):
            reply = await client.write(b"+%d" % node)
            assert reply.outcome == assent.Outcome.CONFIRMED and reply.data == b"%d" % sum(
                range(node + 1)
            ), str(reply)
        refused = await clients[1].write(b"-7")
        assert (
            refused.outcome == assent.Outcome.CANCELLED and "the sum is 6" in refused.reason
        ), str(refused)
        for invalid in (b"", b"seven", b"+" + 5000 * b"1"):
            refused = await clients[2].write(invalid)
            assert refused.outcome == assent.Outcome.CANCELLED and "neither" in refused.reason, str(
                refused
            )
        assert (await clients[0].outcome(refused.id)).outcome == assent.Outcome.CANCELLED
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
    """Uses the counter example as the application and the Python binding as a client of each node.
    Checks results, rejection reasons and outcomes while an application and a daemon are killed.
    """
    with example.attached_cluster() as cluster, example.counter(cluster) as counters:
        assent = example.python_binding(cluster.build)
        cluster.start()
        counters.wait_healthy()
        asyncio.run(exercise_counter(assent, cluster, counters))
        store = json.loads(counters.check_same_stores(read_bytes))
        assert store["sum"] == 7, store
