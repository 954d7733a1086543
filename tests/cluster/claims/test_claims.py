"""Tests claims, client leases and transactions through assentctl, C++ and Python."""

import base64
import json
import os
import shutil
import signal
import sys

import pytest

from assentcluster import Cluster, small_disk, wait_for
from assentcluster.build import TOP
from assentcluster.claims import list_holders, wait_fencing_number, wait_holders
from assentcluster.process import ProcessGroup, output_lines

NOBODY = ["setpriv", "--clear-groups", "--reuid=nobody", "--regid=nogroup"]
# A ttl that is too long to expire during a test.
LONG_TTL = ("--ttl", "600")


def ctl_output(host, *arguments, **options):
    """Runs assentctl, asserts that it succeeds, and returns its text output."""
    result = host.ctl(*arguments, as_json=False, **options)
    assert result.rc == 0, str(result)
    return result.out


@pytest.mark.quick
def test_claim_passes_to_waiters_in_order():
    """The next waiter acquires the claim with a greater fencing number when the holder releases it
    or is killed, even after all daemons were restarted.
    """
    with Cluster() as cluster, ProcessGroup() as processes:
        master = cluster.start()
        names, waiting = [], []
        for turn in range(4):
            names.append(f"number {turn}")
            waiting.append(
                processes.ctl(
                    cluster[1 + turn % 3], "lock", "job", *LONG_TTL, "--holder", names[-1]
                )
            )
            wait_holders(master, "job", names)
        numbers = [wait_fencing_number(waiting[0])]
        assert "number 3" in ctl_output(master, "lock", "--list") and not output_lines(waiting[1])
        refused = master.ctl("lock", "job", "--no-wait")
        assert refused.rc == 108 and "number 0" in refused.err, str(refused)
        assert master.ctl("lock", "job", timeout=1).rc == 124
        wait_holders(master, "job", names)

        assert waiting[0].stop() == 0
        numbers.append(wait_fencing_number(waiting[1]))
        waiting[1].kill()
        numbers.append(wait_fencing_number(waiting[2]))
        # A daemon restart must neither release a claim nor stop the monitoring of its holder.
        for host in cluster:
            host.daemon.kill()
            host.daemon.start()
            cluster.wait_master()
        wait_holders(master, "job", names[2:])
        waiting[2].kill()
        numbers.append(wait_fencing_number(waiting[3]))
        assert numbers == sorted(set(numbers)), numbers

        assert master.ctl("lock", "--release", "job").rc == 107
        assert master.ctl("lock", "--release", "job", "--force").rc == 0
        assert list_holders(master, "job") == []
        repeated = master.ctl("lock", "--release", "job")
        assert repeated.rc == 0 and repeated.json["changed"] is False, str(repeated)


@pytest.mark.ci
@pytest.mark.default_timeouts
def test_lock_kills_command_before_next_holder_starts():
    """The command ignores SIGTERM and has a child in another session. After every fault, both must
    have exited before the next holder's command starts.
    """
    stubborn = (
        "trap '' TERM; child=$(setsid sleep 600 >/dev/null & echo $!); echo "
        "$ASSENT_FENCING_NUMBER $$ $child $PPID; exec sleep 600"
    )
    with Cluster() as cluster, ProcessGroup() as processes:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        assert (
            master.ctl("lock", "x", "--", "sh", "-c", 'test "$ASSENT_LOCK" = x && exit 7').rc == 7
        )
        assert master.ctl("lock", "x", "--", "/no/such/program").rc == 127
        assert list_holders(master, "x") == []

        def cut_off(first, _):
            cluster.switch.cut(host.node)
            assert first.wait_exit(30) == 109

        for fault in (
            lambda first, _: first.kill(),
            lambda _, guard: os.kill(guard, signal.SIGKILL),
            lambda first, _: first.pause(),
            lambda _, guard: (os.kill(guard, signal.SIGSTOP), host.daemon.pause()),
            cut_off,
        ):
            first = processes.ctl(
                host, "lock", "x", "--ttl", "4", "--holder", "first", "--", "sh", "-c", stubborn
            )
            number = wait_fencing_number(first)
            _, command, child, guard = map(int, output_lines(first)[0].split())
            second = processes.ctl(
                master,
                "lock",
                "x",
                "--holder",
                "second",
                "--",
                "sh",
                "-c",
                f"echo $ASSENT_FENCING_NUMBER; ! test -e /proc/{command} && ! "
                f"test -e /proc/{child}",
            )
            wait_holders(master, "x", ["first", "second"])
            fault(first, guard)
            assert second.wait_exit(40) == 0, "the first command or its child was still running"
            assert wait_fencing_number(second) > number
            first.kill()
            host.daemon.resume()
            # A resumed daemon can cause an election, so any node may be the master now.
            reachable = cluster.others(host.node) if fault is cut_off else cluster
            cluster.wait_master([item.node for item in reachable], deadline=30)

        cooperative = processes.ctl(
            master,
            "lock",
            "x",
            *LONG_TTL,
            "--",
            "sh",
            "-c",
            "trap 'exit 3' TERM; echo 1; sleep 600 & wait",
        )
        wait_fencing_number(cooperative)
        assert cooperative.stop() == 3 and list_holders(master, "x") == []


ON_A_TERMINAL = """
import os, pty, sys
pid, terminal = pty.fork()
if not pid:
    os.execvp(sys.argv[2], sys.argv[2:])
os.read(terminal, 100)
os.close(terminal) if sys.argv[1] == "hangup" else os.write(terminal, b"\\3")
print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""


def test_lock_handles_process_groups_terminals_and_pipes():
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        ctl = host.build.program("assentctl")
        lock = [ctl, "lock", "x", *LONG_TTL, "--"]
        own_group = ["timeout", "600", "sh", "-c", "echo $$; exec sleep 600"]

        job = processes.start(
            host, "setsid", "sh", "-c", 'echo $$; exec "$@"', "-", *lock, *own_group
        )
        group, command = map(
            int,
            wait_for(
                lambda: len(output_lines(job)) == 2 and output_lines(job),
                30,
                "the command to start",
            ),
        )
        os.killpg(group, signal.SIGKILL)
        wait_holders(host, "x", [])
        assert not os.path.exists(f"/proc/{command}")

        for event, code in ("hangup", 129), ("ctrl-c", 130):
            session = processes.python(host, ON_A_TERMINAL, event, *lock, *own_group)
            assert (
                session.wait_exit(30) == 0
                and output_lines(session) == [str(code)]
                and list_holders(host, "x") == []
            ), output_lines(session)

        piped = processes.start(
            host, "bash", "-c", f"({' '.join(lock)} echo hello > >(sort)) | cat"
        )
        assert piped.wait_exit(30) == 0 and output_lines(piped) == [
            "hello"
        ], "lock mishandled the process that reads its output"

        forced = processes.ctl(
            host,
            "lock",
            "x",
            "--",
            "sh",
            "-c",
            "trap 'echo TERM; exit' TERM; echo 1; sleep 600 & wait",
        )
        wait_fencing_number(forced)
        ctl_output(host, "lock", "--release", "x", "--force")
        assert forced.wait_exit(30) == 109 and "TERM" in output_lines(forced), output_lines(forced)

        without_proc = processes.start(
            host,
            "unshare",
            "--mount",
            "sh",
            "-c",
            'mount -t tmpfs none /proc && exec "$@"',
            "-",
            *lock,
            "echo",
            "ran",
        )
        assert without_proc.wait_exit(30) != 0 and "ran" not in output_lines(without_proc)


FORWARDER = """
import select, socket, sys
listener, daemon = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
listener.bind(sys.argv[1])
listener.listen()
print(1, flush=True)
client = listener.accept()[0]
daemon.connect(sys.argv[2])
while True:
    for one in select.select([client, daemon], [], [])[0]:
        (daemon if one is client else client).sendall(one.recv(65536) or sys.exit())
"""


def test_claim_through_forwarder_ends_with_session():
    """The daemon sees only the PID of the socket forwarder, so it cannot tie the claim to the
    holder's process.
    """
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        wait_fencing_number(
            processes.python(host, FORWARDER, "/run/forwarded", "/run/assent/assentd.sock")
        )
        wait_fencing_number(processes.ctl(host, "-s", "/run/forwarded", "lock", "x", *LONG_TTL))
        assert host.ctl("lock", "--list").json["locks"][0]["ends_with"] == "session"
        lease = ctl_output(host, "lease", "grant", "--ends-with", "boot").strip()
        assert [
            (item["lease"] == lease, item["lock"])
            for item in host.ctl("lease", "list").json["leases"]
        ] == [(True, ""), (False, "x")]
        assert (
            processes.start(
                host,
                "env",
                f"ASSENT_LEASE={lease}",
                host.build.program("assentctl"),
                "lease",
                "end",
            ).wait_exit(30)
            == 0
        )
        assert lease not in ctl_output(host, "lease", "list")


def test_claims_end_with_host_or_boot():
    with Cluster() as cluster:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        for ends_with in ("host", "boot"):
            ctl_output(
                host, "lock", ends_with, "--ends-with", ends_with, "--ttl", "1", "--holder", "it"
            )
        assert master.ctl("lock", "--release", "host").rc == 107

        def wait_for_ttl_to_pass():
            ctl_output(
                master, "lock", "session", "--ends-with", "session", "--ttl", "2", timeout=20
            )
            wait_holders(master, "session", [])

        host.daemon.kill()
        wait_for_ttl_to_pass()
        assert list_holders(master, "") == [
            "it",
            "it",
        ], "a claim ended although corosync is still running"
        host.corosync.kill()
        wait_holders(master, "host", [])
        wait_for_ttl_to_pass()
        host.corosync.start()
        host.daemon.start()
        cluster.wait_master()
        wait_for_ttl_to_pass()
        assert list_holders(master, "boot") == [
            "it"
        ], "the claim ended although the host did not reboot"

        ctl_output(host, "lock", "host", "--ends-with", "host", *LONG_TTL)
        ctl_output(host, "lock", "--release", "host")
        ctl_output(host, "lock", "host", "--ends-with", "host", *LONG_TTL)
        host.daemon.kill()
        host.run(
            "sh",
            "-c",
            "cat /proc/sys/kernel/random/uuid >/run/boot_id && mount --bind "
            "/run/boot_id /proc/sys/kernel/random/boot_id",
        )
        host.daemon.start()
        wait_holders(master, "", [])


def test_transactions_and_leased_keys_work_on_follower():
    with Cluster(assent="kv {\nwrite: nobody\n}") as cluster, ProcessGroup() as processes:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        watch = processes.ctl(host, "-o", "json", "watch", "--raw", "--from", "1")

        def txn(*operations):
            return host.ctl("txn", "-", input="\n".join(operations))

        assert txn("if absent a", 'put a "one\\ttwo"', "put b 2").rc == 0
        version = txn("version a").json["found"][0]["version"]
        assert host.put("a", "one\ttwo").rc == 0
        failed = txn(
            'if value a "one\\x09two"', f"if version a {version}", "del b", "get b", "get c"
        )
        assert (failed.rc, failed.json["failed_operation"]) == (108, 2), str(failed)
        assert (
            failed.json["found"] == [{"key": "b", "value": "2"}, {"key": "c", "value": None}]
            and host.get("b") == "2"
        )
        invalid = txn("put a 1", "putt b 2")
        assert invalid.rc == 65 and "line 2" in invalid.err, str(invalid)

        number, lease = ctl_output(host, "lock", "job", "--ends-with", "session", *LONG_TTL).split()
        assert txn(f"if lock job {number}", f"put leased 1 {lease}").rc == 0
        for key, term in (("brief", "1"), ("kept", "1"), ("also", lease)):
            assert host.ctl("put", "--lease", term, key, "v").rc == 0
        assert host.put("kept", "for good").rc == 0
        wait_for(lambda: host.get("brief") is None, 20, "the key to be deleted with its lease")
        assert host.ctl("lease", "renew", lease).json["fencing_number"] == int(number)

        def read_writes():
            lines = (json.loads(line) for line in output_lines(watch) if line.endswith("}"))
            return b"".join(
                line.get("data", "").encode() + base64.b64decode(line.get("data_b64", ""))
                for line in lines
            )

        wait_for(lambda: b"leased" in read_writes(), 20, "the watch to report the leased key")
        assert bytes.fromhex(lease)[::-1] not in read_writes(), "a watcher has seen the secret"
        stolen = host.run(
            *NOBODY,
            host.build.program("assentctl"),
            "lock",
            "--release",
            "job",
            "--force",
            check=False,
        )
        assert stolen.returncode == 77, stolen

        assert host.ctl("lease", "end", lease).rc == 0
        assert (
            host.ctl("lease", "renew", lease).rc == 109
            and host.ctl("put", "--lease", lease, "late", "v").rc == 108
        )
        assert txn(f"if lock job {number}", "put late 1").rc == 108
        cluster.wait_converged()
        assert [entry["key"] for entry in cluster.check_same_contents()] == ["a", "b", "kept"]

        for _ in range(3):
            assert host.ctl("put", "--lease", "600", "worker", "alive").rc == 0
        assert len(host.ctl("lease", "list").json["leases"]) == 1, "a refresh left an empty lease"
        cluster.wait_converged()
        status = host.status()
        assert (status["leases"]["count"], status["leases"]["keys"], status["locks"]["held"]) == (
            1,
            1,
            0,
        ), status


@pytest.mark.ci
def test_fencing_numbers_grow_after_restore():
    """All nodes are restored from backups, one from before the first claim and one from after."""
    with Cluster() as cluster:
        master = cluster.start()

        def acquire_fencing_number():
            return int(
                ctl_output(
                    cluster[1],
                    "lock",
                    "db",
                    "--",
                    "sh",
                    "-c",
                    "echo $ASSENT_FENCING_NUMBER",
                    timeout=20,
                )
            )

        def restart_all(while_stopped):
            for host in cluster:
                host.daemon.kill()
            for host in cluster:
                wait_for(lambda host=host: not host.watchdogs(), 20, "the watchdog to exit")
                while_stopped(host)
            for host in cluster:
                host.daemon.start()
            cluster.wait_master()
            cluster.wait_converged()

        def back_up(name):
            cluster.wait_converged()
            restart_all(
                lambda host: shutil.copytree(host.state_directory, f"{host.directory}/{name}")
            )

        def restore(name):
            def replace_state(host):
                shutil.rmtree(host.state_directory)
                shutil.copytree(f"{host.directory}/{name}", host.state_directory)

            restart_all(replace_state)

        assert master.ctl("txn", "-", input="put a 1").rc == 0
        back_up("unused")
        numbers = [acquire_fencing_number()]
        cluster.wait_converged()
        back_up("used")
        for name in ("used", "unused"):
            numbers += [acquire_fencing_number() for _ in range(5)]
            restore(name)
        numbers.append(acquire_fencing_number())
        assert numbers == sorted(set(numbers)), numbers


@pytest.mark.default_timeouts
def test_holder_renews_claim_on_full_disks():
    """With 4 % free space on all disks new writes are refused, but a holder keeps its claim."""
    with Cluster(
        assent="max_write_bytes: 65536\nledger_segment_bytes: 1048576"
    ) as cluster, ProcessGroup() as processes:
        for host in cluster:
            small_disk.mount(host, megabytes=300)
        master = cluster.start()
        holder = processes.ctl(cluster[1], "lock", "service", "--ttl", "30")
        wait_fencing_number(holder)
        _, lease = ctl_output(
            cluster[2], "lock", "other", "--ends-with", "session", *LONG_TTL
        ).split()

        def is_full():
            for host in cluster:
                small_disk.fill(host, leave=11 << 20)
            return all(
                voter["disk"] == "nearly full"
                for host in cluster
                for voter in host.status()["voters"]
            )

        wait_for(is_full, 30, "all disks to be nearly full", interval=0.5)
        wait_for(lambda: master.put("new", "x", timeout=5).rc == 75, 30, "writes to be refused")
        for host in cluster:
            ctl_output(host, "lease", "renew", lease, timeout=20)
        before = master.indexes()["confirmed"]
        wait_for(
            lambda: master.indexes()["confirmed"] > before, 30, "the holder to renew its claim"
        )
        assert holder.alive and len(list_holders(master, "service")) == 1, output_lines(holder)
        assert master.put("new", "x", timeout=5).rc == 75
        refused = master.ctl("lock", "unused", "--", "true", as_json=False, timeout=2)
        assert refused.rc == 75 and "disk" in refused.err, str(refused)


def test_worker_example_completes_each_job_once():
    """Runs examples/worker.py with four workers on three hosts. The workers are killed repeatedly,
    and the master is killed once.
    """
    jobs = 40
    example = (sys.executable, "-B", os.path.join(TOP, "examples/worker.py"))
    with Cluster() as cluster, ProcessGroup() as processes:
        master = cluster.start()
        adding = processes.start(master, *example, "add", *(f"job {n}" for n in range(jobs)))
        assert adding.wait_exit(30) == 0, output_lines(adding)
        workers = [processes.start(cluster[1 + n % 3], *example, "work") for n in range(4)]

        def read_finished_jobs():
            return {
                entry["key"]: entry["value"]
                for entry in master.ctl("scan", "queue/done/").json["entries"]
            }

        kills = 0
        for kills in range(1, 7):
            worker = workers[kills % 4]
            wait_for(
                lambda worker=worker: not worker.alive
                or any(f"[{worker.pid}]" in holder for holder in list_holders(master, "queue/")),
                30,
                "a worker to claim a job",
            )
            worker.kill()
            worker.start()
        master.daemon.kill()
        master.daemon.start()
        for worker in workers:
            # A worker fails if it was started while there was no master.
            if worker.wait_exit(90):
                worker.start()
                assert worker.wait_exit(60) == 0, output_lines(worker)
        results = read_finished_jobs()
        assert sorted(value.split(" by ")[0] for value in results.values()) == sorted(
            f"JOB {n}" for n in range(jobs)
        ), results
        done_lines = [
            line for worker in workers for line in output_lines(worker) if line.startswith("done")
        ]
        assert len(done_lines) == len(set(done_lines)), f"a job was done twice: {done_lines}"
        assert master.ctl("scan", "queue/job/").json["entries"] == []
        print(f"# {jobs} jobs done once each, with {kills} workers killed")
