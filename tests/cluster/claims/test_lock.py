"""Tests `assentctl lock` as a replacement for flock(1), and the time that holders have to stop
their work.
"""

import os
import pathlib
import signal
import sys
import time

from assentcluster import Cluster, wait_for
from assentcluster.build import TOP
from assentcluster.claims import list_holders, wait_fencing_number, wait_holders
from assentcluster.contenders import family, send
from assentcluster.ctdb import HELPER, read_helper_status
from assentcluster.process import ProcessGroup, output_lines, start_piped

# Logs each SIGTERM, and exits at SIGUSR1.
SERVICE = """
import os, signal
wanted = {signal.SIGTERM, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print(os.getpid(), flush=True)
while signal.sigwait(wanted) == signal.SIGTERM:
    print("TERM", flush=True)
print("exits", flush=True)
"""

OCF_STUBS = """
OCF_ERR_GENERIC=1 OCF_NOT_RUNNING=7 OCF_ERR_CONFIGURED=6 HA_RSCTMP=/run/agents
ocf_exit_reason() { echo "$1" >&2; }
check_binary() { :; }
attrd_updater() { :; }
"""


def named_assentctl(root):
    """
    Returns the processes below `root` that pidof, killall or pkill -f would take for assentctl.
    """

    def matches(pid):
        process = pathlib.Path(f"/proc/{pid}")
        names = (
            (process / "comm").read_text()
            + (process / "cmdline").read_text()
            + (process / "exe").readlink().name
        )
        return "assentctl" in names

    return [pid for pid in family(root) if matches(pid)]


def test_guard_survives_signal_to_every_assentctl():
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        for number in (signal.SIGKILL, signal.SIGSTOP):
            first = processes.ctl(
                host, "lock", "x", "--ttl", "4", "--", "sh", "-c", "sleep 600 & echo $!; wait"
            )
            work = wait_fencing_number(first)
            send(reversed(named_assentctl(first.pid)), number)
            second = processes.ctl(host, "lock", "x", "--", "test", "!", "-e", f"/proc/{work}")
            assert second.wait_exit(30) == 0, f"the work continued after {number.name}"
            first.kill()


def test_sigterm_reaches_service_once():
    """The service is a child of the command, and takes longer to exit than the guard's grace
    period.
    """
    senders = {
        "process": lambda pid: os.kill(pid, signal.SIGTERM),
        "group": lambda pid: os.killpg(pid, signal.SIGTERM),
        "cgroup": lambda pid: send(family(pid), signal.SIGTERM),
    }
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        service = pathlib.Path(host.directory, "service.py")
        service.write_text(SERVICE)
        locks = {
            name: processes.ctl(
                host, "lock", name, "--", "sh", "-c", f"{sys.executable} -IS {service}; echo"
            )
            for name in senders
        }
        services = {name: wait_fencing_number(lock) for name, lock in locks.items()}
        for name, lock in locks.items():
            senders[name](lock.pid)
            wait_for(
                lambda lock=lock: "TERM" in output_lines(lock),
                30,
                f"the signal that was sent to the {name}",
            )
        assert host.ctl("lock", "process", timeout=2).rc == 124
        for name, lock in locks.items():
            assert lock.alive and list_holders(
                host, name
            ), f"{name}: the claim was released before the service exited"
            os.kill(services[name], signal.SIGUSR1)
            assert lock.wait_exit(30) == 128 + signal.SIGTERM
            assert output_lines(lock)[1:] == ["TERM", "exits"] and list_holders(host, name) == [], (
                name,
                output_lines(lock),
            )


def test_lock_waits_for_descendants_of_command():
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        log = pathlib.Path(host.directory, "output")
        job = processes.ctl(
            host, "lock", "x", "bash", "-c", f"exec > >(sleep 0.3; cat >{log}); seq 1000; exit 5"
        )
        assert (
            job.wait_exit(30) == 5
            and len(log.read_text().split()) == 1000
            and not output_lines(job)
        )

        stubborn = processes.ctl(host, "lock", "x", "sh", "-c", "trap '' TERM; sleep 600 & echo $!")
        work = wait_fencing_number(stubborn)
        assert host.ctl("lock", "--release", "x", "--force").rc == 0
        assert stubborn.wait_exit(30) == 109 and not os.path.exists(f"/proc/{work}")
        assert (
            "lost the lock" in output_lines(stubborn)[1] and "SIGKILL" in output_lines(stubborn)[2]
        ), output_lines(stubborn)


def test_nested_lock_of_same_name_fails():
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        ctl = host.build.program("assentctl")
        nested = processes.ctl(
            host, "lock", "a", ctl, "lock", "b", "env", "-i", ctl, "lock", "a", "true"
        )
        assert nested.wait_exit(30) == 108 and "enclosing" in output_lines(nested)[0], output_lines(
            nested
        )
        assert list_holders(host, "") == []


def test_lock_waits_for_daemon():
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        assert host.ctl("lock", "x", "true", group="unknown", timeout=600, limit=30).rc == 65
        host.daemon.kill()
        patient, interrupted = (processes.ctl(host, "lock", "x", "echo", "ran") for _ in range(2))
        assert host.ctl("lock", "--no-wait", "x", "true", timeout=600, limit=30).rc == 69
        assert host.ctl("lock", "x", "true", timeout=0.5).rc == 69
        for lock in (patient, interrupted):
            wait_for(
                lambda lock=lock: output_lines(lock), 30, "the notice about waiting for assentd"
            )
            assert "waiting for assentd" in output_lines(lock)[0], output_lines(lock)
        assert interrupted.stop() == 128 + signal.SIGTERM
        host.daemon.start()
        assert patient.wait_exit(40) == 0 and output_lines(patient)[1:] == ["ran"]


def test_once_per_runs_command_once_in_interval():
    with Cluster() as cluster, ProcessGroup() as processes:
        cluster.start()
        job = ("lock", "--once-per", "1000000000", "job", "echo", "ran")
        callers = [processes.ctl(host, *job) for host in cluster]
        assert [caller.wait_exit(30) for caller in callers] == [0, 0, 0]
        callers.append(processes.ctl(cluster[1], *job))
        assert callers[-1].wait_exit(30) == 0
        assert [line for caller in callers for line in output_lines(caller)] == ["ran"]
        assert cluster[1].ctl("del", "assentctl/once-per/job").rc == 0
        assert cluster[2].ctl(*job, as_json=False, timeout=20).out == "ran\n"


# Acts as a shell with job control. Prints the pid of the job, and then each change of its state.
JOB_SHELL = """
import os, sys
job = os.fork()
if not job:
    os.setpgid(0, 0)
    print(os.getpid(), flush=True)
    os.execv(sys.argv[1], sys.argv[1:])
while os.WIFSTOPPED(status := os.waitpid(job, os.WUNTRACED)[1]):
    print("stopped", os.WSTOPSIG(status), flush=True)
print("exit", os.waitstatus_to_exitcode(status), flush=True)
"""


def start_job(processes, host, *arguments):
    """Returns the shell and the job's process group, once the command has printed one line."""
    shell = processes.python(host, JOB_SHELL, host.build.program("assentctl"), *arguments)
    wait_for(lambda: len(output_lines(shell)) == 2, 30, "the command to start")
    return shell, wait_fencing_number(shell)


def test_suspended_job_keeps_claim():
    """One job is continued. The other is terminated as by `kill %1`, and handles the signal."""
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        command = ("sh", "-c", "trap 'exit 7' TERM; sleep 600 & echo started; wait")
        stops = {"resumed": signal.SIGTSTP, "terminated": signal.SIGTTIN}
        jobs = {name: start_job(processes, host, "lock", name, *command) for name in stops}
        for name, (shell, group) in jobs.items():
            os.killpg(group, stops[name])
            wait_for(lambda shell=shell: len(output_lines(shell)) == 3, 30, "the job to stop")
        assert host.ctl("lock", "resumed", timeout=11, limit=40).rc == 124
        os.killpg(jobs["resumed"][1], signal.SIGCONT)
        assert host.ctl("lock", "resumed", timeout=1).rc == 124
        for name, (shell, group) in jobs.items():
            send([-group], signal.SIGTERM)
            send([-group], signal.SIGCONT)
            assert shell.wait_exit(30) == 0 and output_lines(shell)[2:] == [
                f"stopped {stops[name]:d}",
                "exit 7",
            ], output_lines(shell)
        assert list_holders(host, "") == []


def test_ctrl_c_ends_calling_script():
    """bash continues a script after Ctrl-C unless its child has terminated by SIGINT."""
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        script = 'assentctl lock x sh -c "echo 1; exec sleep 600"; echo continued'
        holder = processes.start(host, "env", "--default-signal=INT", "bash", "-c", script)
        wait_fencing_number(holder)
        waiter = processes.start(host, "env", "--default-signal=INT", "bash", "-c", script)
        wait_for(lambda: len(list_holders(host, "x")) == 2, 30, "the second script to wait")
        for shell in (waiter, holder):
            os.killpg(shell.pid, signal.SIGINT)
            assert shell.wait_exit(30) == -signal.SIGINT and "continued" not in output_lines(
                shell
            ), output_lines(shell)
        assert list_holders(host, "x") == []


def test_reports_command_that_ran_without_claim():
    """The command exits by itself while both assentctl and the guard are stopped."""
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        shell, lock = start_job(
            processes,
            host,
            "lock",
            "x",
            "--ttl",
            "4",
            "sh",
            "-c",
            "trap exit USR1; echo $$ $PPID; while sleep 0.1; do :; done",
        )
        command, guard = map(int, output_lines(shell)[1].split())
        send([guard, lock], signal.SIGSTOP)
        wait_holders(host, "x", [])
        os.kill(command, signal.SIGUSR1)
        wait_for(
            lambda: ") Z " in pathlib.Path(f"/proc/{command}/stat").read_text(),
            30,
            "the command to exit",
        )
        os.kill(guard, signal.SIGCONT)
        wait_for(
            lambda: ") Z " in pathlib.Path(f"/proc/{guard}/stat").read_text(),
            30,
            "the guard to exit",
        )
        os.kill(lock, signal.SIGCONT)
        assert (
            shell.wait_exit(30) == 0
            and "lost the lock" in output_lines(shell)[3]
            and output_lines(shell)[-1] == "exit 109"
        ), output_lines(shell)


def test_claim_reports_death_of_lease_owner():
    """With this ttl, the next renewal would reveal the loss only after a minute."""
    with Cluster(1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        holder = processes.ctl(host, "lock", "x", "--ttl", "600")
        wait_fencing_number(holder)
        waiter = processes.ctl(host, "lock", "x", "--ttl", "600")
        wait_for(lambda: len(list_holders(host, "x")) == 2, 30, "the second process to wait")
        for process in (waiter, holder):
            send(family(process.pid)[1:], signal.SIGKILL)
            assert process.wait_exit(30) == 109 and "was killed" in " ".join(
                output_lines(process)
            ), output_lines(process)


def claim_agent(host, ttl_s):
    """Returns a function that runs an action of ocf:assent:lock without Pacemaker."""
    pathlib.Path(host.directory, "ocf-shellfuncs").write_text(OCF_STUBS)
    environment = [
        "env",
        f"PATH={host.build.search_path()}",
        f"OCF_FUNCTIONS_DIR={host.directory}",
        "OCF_RESKEY_lock=agent",
        f"OCF_RESKEY_ttl={ttl_s}",
    ]
    return lambda action: host.run(
        *environment, "sh", f"{TOP}/integrations/pacemaker/lock", action, check=False
    ).returncode


def test_half_ttl_remains_after_loss_is_reported():
    """The holders' daemon is unavailable until they report the loss, and then returns at once."""
    ttl_s = 8
    with Cluster() as cluster, ProcessGroup() as processes:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        agent = claim_agent(host, ttl_s)
        assert agent("start") == 0
        plain = processes.ctl(host, "lock", "plain", "--ttl", str(ttl_s))
        wait_fencing_number(plain)
        helper = start_piped(host, HELPER, "--ttl", str(ttl_s))
        assert read_helper_status(helper) == "0"
        successors = {
            name: processes.ctl(master, "lock", name, "date", "+%s.%N")
            for name in ("agent", "plain", "ctdb")
        }
        wait_for(lambda: len(list_holders(master, "")) == 6, 30, "the successors to wait")

        host.daemon.pause()
        paused = time.time()
        assert read_helper_status(helper) == "" and plain.wait_exit(30) == 109
        wait_for(lambda: agent("monitor") == 1, 30, "the monitor to fail", interval=0.1)
        host.daemon.resume()
        # The loss is due half a ttl after the last renewal, which was shortly before the pause.
        # Measuring from the pause does not depend on how quickly this test notices the loss.
        for name, successor in successors.items():
            assert successor.wait_exit(60) == 0
            assert (
                float(output_lines(successor)[0]) - paused > 0.8 * ttl_s
            ), f"the claim {name} was released early"


def test_killed_assentctl_does_not_release_for_agents():
    with Cluster(1) as cluster:
        host = cluster.start()
        agent = claim_agent(host, 600)
        for number in (signal.SIGKILL, signal.SIGTERM):
            assert agent("start") == 0
            helper = start_piped(host, HELPER, "--ttl", "600", number.name)
            assert read_helper_status(helper) == "0"
            send(
                named_assentctl(helper.pid)
                + [int(host.run("cat", "/run/agents/assent-lock-default.pid").stdout)],
                number,
            )
            assert read_helper_status(helper) == ""
            wait_for(lambda: agent("monitor") == 1, 30, "the monitor to fail", interval=0.1)
            for name in ("agent", number.name):
                assert (
                    host.ctl("lock", name, timeout=0.5).rc == 124
                ), f"{number.name} released {name}"
            assert agent("stop") == 0 and agent("monitor") == 7
            wait_holders(host, "agent", [])

        def only_daemons_remain():
            others = set(host.namespaces.processes()) - {host.corosync.pid, host.daemon.pid}
            send(others, signal.SIGKILL)
            return not others

        wait_for(only_daemons_remain, 30, "the processes that keep CTDB's claims to exit")
