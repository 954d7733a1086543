"""Kills the applications, daemons and hosts of each program in examples/ while clients write
through every node.
No confirmed write may be lost, no cancelled write may be applied, no write may be applied twice,
and the replicas must be equal. A killed host loses the data that its daemon and its application had
not synced.
ASSENT_EXAMPLES_SECONDS (default 10) sets the duration of the faults for each program.
ASSENT_EXAMPLES_SEED (default 1) selects the faults.
"""

import itertools
import json
import os
import pathlib
import random
import sqlite3
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.clients import Clients, Tally
from assentcluster.shim import Shim

pytestmark = pytest.mark.default_timeouts

SECONDS = int(os.environ.get("ASSENT_EXAMPLES_SECONDS", "10"))
SEED = int(os.environ.get("ASSENT_EXAMPLES_SEED", "1"))
TIME_LIMIT_S = SECONDS + 400
# Seconds to wait until writes are confirmed again. A host restarts in about ten seconds, but takes
# several times as long on a busy machine.
RECOVERY_DEADLINE_S = 90


def install_shims(program: example.Example) -> dict[int, list[Shim]]:
    """Returns the disk shims of each node's daemon and application, and restarts the applications
    so that they use them.
    """
    found = {
        host.node: [
            Shim(host),
            Shim(host, program.by_node[host.node], program.store[host.node], "-application"),
        ]
        for host in program.cluster
    }
    for node in found:
        program.restart(node)
    return found


def kill(program: example.Example, kind: str, nodes: list[int]) -> None:
    """Kills the application, the daemon or all processes ("host") on `nodes`.
    All signals are sent before the first wait, so that the processes die at the same time.
    """
    victims = []
    for node in nodes:
        host = program.cluster[node]
        victims += {
            "application": [program.by_node[node]],
            "daemon": [host.daemon],
            "host": [host.corosync, host.daemon, program.by_node[node]],
        }[kind]
    for victim in victims:
        if victim.alive:
            victim.signal(9)
    for victim in victims:
        victim.wait_exit(30)


def start(program: example.Example, kind: str, nodes: list[int]) -> None:
    for node in nodes:
        host = program.cluster[node]
        if kind == "host":
            host.corosync.start()
        if kind != "application":
            host.daemon.start()
        if kind != "daemon":
            program.by_node[node].start()


def inject_faults(
    program: example.Example,
    clients: "Clients | Callers",
    shims: dict[int, list[Shim]],
    rng: random.Random,
) -> Counter:
    """Kills random processes for SECONDS. Returns the number of kills of each kind, and the number
    of unsynced writes that were discarded.
    """
    kills: Counter = Counter()
    pending_kinds: list[str] = []
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        pending_kinds = pending_kinds or rng.sample(["application", "daemon", "host"], 3)
        kind = pending_kinds.pop()
        nodes = rng.sample(list(program.by_node), rng.choices([1, 2, 3], [6, 2, 1])[0])
        kill(program, kind, nodes)
        kills[kind] += len(nodes)
        if kind == "host":
            kills["unsynced write"] += sum(
                shim.roll_back(rng) for node in nodes for shim in shims[node]
            )
            for node in nodes:
                program.cluster[node].erase_watermarks()
        # This sleep is the downtime of the killed processes.
        time.sleep(rng.choice([0, 0, 0.5, 2]))
        start(program, kind, nodes)
        # With 0, the next fault occurs while these processes are still starting.
        writes_to_await = rng.choice([0, 0, 1, 20])
        if writes_to_await:
            clients.wait_confirmed(writes_to_await, RECOVERY_DEADLINE_S)
    clients.wait_confirmed(1, RECOVERY_DEADLINE_S)
    return kills


def run_with_kills(
    cluster: Cluster, program: example.Example, make, read, prepare=None
) -> tuple[Tally, object]:
    """Starts the cluster, injects faults under load and waits for recovery.
    Returns the outcomes of the writes and the common content of the stores.
    """
    assent = example.python_binding(cluster.build)
    shims = install_shims(program)
    cluster.start()
    program.wait_healthy()
    if prepare:
        prepare()
    with Clients(cluster, assent, make, SEED) as clients:
        clients.wait_confirmed(1, RECOVERY_DEADLINE_S)
        kills = inject_faults(program, clients, shims, random.Random(SEED))
        tally = clients.stop()
    content = program.check_same_stores(read, RECOVERY_DEADLINE_S)
    print(
        f"# seed {SEED}, {SECONDS} s: {len(tally.confirmed)} confirmed, {len(tally.cancelled)} "
        "cancelled, "
        f"{len(tally.not_done)} not done, {len(tally.unknown)} unknown ({tally.resolved_count} "
        "more resolved later); killed: "
        + ", ".join(f"{count} {kind}s" for kind, count in sorted(kills.items()))
    )
    return tally, content


def check_texts(tally: Tally, present: list[str]) -> None:
    """Checks that the stores contain each confirmed write once, and no write that failed.
    All writes must have distinct data. `present` lists the data that is in the stores.
    """
    occurrences = Counter(present)
    duplicates = [text for text, number in occurrences.items() if number > 1]
    assert not duplicates, f"writes applied twice: {duplicates}"
    lost = [write for write in tally.confirmed if write.data.decode() not in occurrences]
    assert not lost, f"confirmed writes are missing: {lost}"
    resurrected = [
        write for write in tally.cancelled + tally.not_done if write.data.decode() in occurrences
    ]
    assert not resurrected, f"cancelled or refused writes were applied: {resurrected}"
    known = {write.data.decode() for write in tally.confirmed + tally.unknown}
    assert (
        set(occurrences) <= known
    ), f"the stores contain unknown writes: {set(occurrences) - known}"


def check_results(tally: Tally, expected: dict[int, bytes]) -> None:
    """Checks that each client received the result in `expected`, which maps indexes to results.
    Replies that are not ok are skipped, because their result was lost in a crash of the
    application.
    """
    mismatches = [
        (write, expected[write.reply.index])
        for write in tally.confirmed
        if write.reply.ok and write.reply.data != expected[write.reply.index]
    ]
    assert not mismatches, f"(write, expected result) mismatches: {mismatches[:5]}"


# ---- State machines


class Callers:
    """Calls the commands that `make_call` returns through every node, and records the outcomes."""

    def __init__(self, cluster: Cluster, make_call) -> None:
        self.machine = example.python_binding(cluster.build, "assent.machine")
        self.clients = [
            self.machine.Client(object, "kv", address=host.unix_socket, timeout=4)
            for host in cluster
        ]
        self.make_call = make_call
        self.stopping = threading.Event()
        # (call, result) for each successful call, and the calls that may have taken effect.
        self.succeeded: list[tuple[tuple, Any]] = []
        self.uncertain: list[tuple] = []

    def call_until_stopped(self, client) -> None:
        machine = self.machine
        # The pause limits the size of the state.
        while not self.stopping.wait(0.03):
            call = self.make_call()
            try:
                self.succeeded.append((call, client.call(*call)))
            except (machine.OutcomeUnknown, machine.NoResult):
                self.uncertain.append(call)
            except (machine.Refused, machine.NotDone):
                pass

    def wait_confirmed(self, count: int, deadline: float) -> None:
        wanted = len(self.succeeded) + count
        wait_for(lambda: len(self.succeeded) >= wanted, deadline, f"{count} more commands")

    def run_with_kills(self, program: example.Example) -> Any:
        """Injects faults under load, and returns the result of "list" that all replicas have."""
        shims = install_shims(program)
        program.cluster.start()
        program.wait_healthy()
        with ThreadPoolExecutor(9) as threads:
            try:
                runs = [threads.submit(self.call_until_stopped, c) for c in 3 * self.clients]
                self.wait_confirmed(1, RECOVERY_DEADLINE_S)
                kills = inject_faults(program, self, shims, random.Random(SEED))
            finally:
                self.stopping.set()
        for run in runs:
            run.result()
        program.wait_healthy(deadline=RECOVERY_DEADLINE_S)
        program.cluster.wait_converged(deadline=RECOVERY_DEADLINE_S)
        first, *others = (client.call_local("list") for client in self.clients)
        for client in self.clients:
            client.close()
        assert all(other == first for other in others), f"{first} differs from {others}"[:4000]
        print(f"# {len(self.succeeded)} succeeded, {len(self.uncertain)} uncertain; {dict(kills)}")
        return first


@pytest.mark.time_limit(TIME_LIMIT_S)
def test_jobqueue_survives_kills():
    """Adds jobs, of which every tenth has no text and must be rejected."""
    with example.attached_cluster() as cluster, example.jobqueue(cluster) as queue:
        numbers = itertools.count(1)
        callers = Callers(cluster, lambda: ("add", f"w{n}" if (n := next(numbers)) % 10 else ""))
        jobs = callers.run_with_kills(queue)
        texts = [job["text"] for job in jobs.values()]
        assert len(set(texts)) == len(texts) and "" not in texts, texts
        for (_, text), number in callers.succeeded:
            assert jobs[number]["text"] == text
        possible = [call for call, _ in callers.succeeded] + callers.uncertain
        assert set(texts) <= {text for _, text in possible}


@pytest.mark.time_limit(TIME_LIMIT_S)
@pytest.mark.ci
def test_accounts_survive_kills():
    """Makes deposits and withdrawals of 1 on accounts with low balances."""
    with example.attached_cluster() as cluster, example.accounts(cluster) as accounts:
        rng = random.Random(SEED)
        callers = Callers(
            cluster, lambda: (rng.choice(["deposit", "withdraw"]), f"a{rng.randrange(20)}", 1)
        )
        balances = Counter(callers.run_with_kills(accounts))
        assert all(balance >= 0 for _, balance in callers.succeeded)
        certain = Counter(call[:2] for call, _ in callers.succeeded)
        uncertain = Counter(call[:2] for call in callers.uncertain)
        for name in {name for _, name in certain} | set(balances):
            surplus = balances[name] - certain["deposit", name] + certain["withdraw", name]
            assert -uncertain["withdraw", name] <= surplus <= uncertain["deposit", name], name
        assert any(method == "withdraw" for method, _ in certain), "no withdrawal succeeded"


# ---- sqlite


class Rows:
    """Generates SQL writes, of which about a third violate a constraint.
    A seat may already be taken. A negative seat always fails, either alone or as the second of two
    statements.
    """

    def __init__(self) -> None:
        self.rng = random.Random(SEED)
        self.number = 0

    def make(self) -> bytes:
        self.number += 1
        return (
            self.rng.choices(
                [
                    "INSERT INTO seats VALUES('{0}', {1})",
                    "INSERT INTO seats VALUES('{0}', -1)",
                    "INSERT INTO log VALUES('{0}'); INSERT INTO seats " "VALUES('{0}', -2)",
                    "INSERT INTO log VALUES('{0}'); UPDATE total SET n = n + 1",
                ],
                [5, 1, 1, 3],
            )[0]
            .format(f"w{self.number}", self.rng.randint(0, self.number))
            .encode()
        )

    @staticmethod
    def read(path: str) -> list[str]:
        """Returns the content of the database as SQL statements."""
        database = sqlite3.connect(f"file:{path}?mode=ro", uri=True)
        try:
            return list(database.iterdump())
        finally:
            database.close()


TABLES = (
    "CREATE TABLE seats(name TEXT PRIMARY KEY, seat INTEGER UNIQUE CHECK(seat >= 0));"
    "CREATE TABLE log(name TEXT PRIMARY KEY); CREATE TABLE total(n INTEGER); INSERT "
    "INTO total VALUES(0)"
)


def name_of(sql: str) -> str:
    return sql.split("'")[1]


@pytest.mark.time_limit(TIME_LIMIT_S)
@pytest.mark.ci
def test_sqlite_survives_kills():
    with example.attached_cluster() as cluster, example.sqlite(cluster) as sqlite:

        def prepare() -> None:
            created = sqlite.client(cluster[1], "write", TABLES)
            assert created.returncode == 0, str(created)

        tally, dump = run_with_kills(cluster, sqlite, Rows().make, Rows.read, prepare)
        database = sqlite3.connect(":memory:")
        database.executescript("\n".join(dump))
        seats = dict(database.execute("SELECT name, seat FROM seats"))
        log = [name for name, in database.execute("SELECT name FROM log")]
        for write in tally.confirmed + tally.cancelled + tally.not_done + tally.unknown:
            write.sql, write.data = write.data.decode(), name_of(write.data.decode()).encode()
        check_texts(tally, list(seats) + log)
        assert database.execute("SELECT n FROM total").fetchone() == (len(log),)
        assert not any(
            ", -" in write.sql for write in tally.confirmed
        ), "a write that violates a constraint was confirmed"
        reasons = Counter(
            "UNIQUE"
            if "UNIQUE constraint" in write.reply.reason
            else "CHECK"
            if "CHECK constraint" in write.reply.reason
            else write.reply.reason
            for write in tally.cancelled
        )
        print(f"# cancelled: {dict(reasons)}")
        for write in tally.cancelled:
            if "UNIQUE" in write.reply.reason:
                seat = int(write.sql.split(",")[1].strip(" )"))
                assert seat in seats.values(), f"{write} was cancelled although its seat is free"


# ---- notes


@pytest.mark.time_limit(TIME_LIMIT_S)
def test_notes_survive_kills():
    """Each write has a key of its own, so the store keeps the first 256 and refuses the others."""
    with example.attached_cluster() as cluster, example.notes(cluster) as notes:
        rng, number = random.Random(SEED), itertools.count()

        def make() -> bytes:
            return f"w{next(number)}{rng.choice('==== ')}x".encode()

        tally, stored = run_with_kills(cluster, notes, make, example.read_notes)
        assert not tally.unknown, f"writes with an unknown outcome: {tally.unknown}"
        assert all(b"=" in write.data for write in tally.confirmed)
        assert stored == [write.data.decode() for write in tally.confirmed[:256]]
        check_results(
            tally,
            {
                w.reply.index: b"stored" if n < 256 else b"full"
                for n, w in enumerate(tally.confirmed)
            },
        )


# ---- Python


@pytest.mark.time_limit(TIME_LIMIT_S)
def test_settings_survive_kills():
    with example.attached_cluster() as cluster, example.settings(cluster) as settings:
        number = itertools.count()

        def read_files(store):
            files = pathlib.Path(store, "store/files").iterdir()
            return sorted(f"{file.name}={file.read_text()}" for file in files)

        tally, stored = run_with_kills(
            cluster, settings, lambda: b"w%d=x" % next(number), read_files
        )
        check_texts(tally, stored)
        check_results(tally, {write.reply.index: b"" for write in tally.confirmed})


@pytest.mark.time_limit(TIME_LIMIT_S)
def test_python_counter_survives_kills():
    with example.attached_cluster() as cluster, example.counter(cluster) as counters:
        rng = random.Random(SEED)

        def make() -> bytes:
            return b"%+d" % rng.choice([rng.randint(1, 9), -rng.randint(1, 5), -(10**12)])

        def read(path: str) -> dict:
            with open(path, encoding="ascii") as store:
                return json.load(store)

        tally, store = run_with_kills(cluster, counters, make, read)
        assert not tally.unknown, f"writes with an unknown outcome: {tally.unknown}"
        total, sums = 0, {}
        for write in tally.confirmed:
            total += int(write.data)
            sums[write.reply.index] = b"%d" % total
        check_results(tally, sums)
        assert store["sum"] == total, f"the sum is {store['sum']}, expected {total}"
        assert not any(write.data == b"-%d" % 10**12 for write in tally.confirmed)
