"""Tests of "make install", assent-try and ./demo, run the way a new user runs them."""

import concurrent.futures
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

import pytest

from assentcluster import Build, wait_for
from assentcluster.build import TOP
from assentcluster.corosync_conf import format_timers
from assentcluster.installation import (
    CURRENT_USER,
    NOBODY,
    ORDINARY_USER,
    TrialCluster,
    temporary_installation,
)

PYTHON = "/usr/bin/python3"
# Resembles a container: the kernel refuses to create user namespaces inside a chroot, and /dev/shm
# has Docker's default size.
CONFINED_USER = [
    "unshare",
    "--mount",
    "sh",
    "-ec",
    """
    mount -t tmpfs -o size=64m tmpfs /dev/shm
    mount --rbind / /mnt
    exec /usr/sbin/chroot /mnt "$@"
    """,
    "sh",
    *NOBODY,
]


def require_user_namespaces():
    probe = subprocess.run(
        [*ORDINARY_USER, "unshare", "--user", "--map-root-user", "true"],
        capture_output=True,
        text=True,
        check=False,
    )
    if probe.returncode != 0:
        pytest.skip(f"ordinary users cannot create user namespaces ({probe.stderr.strip()})")


def list_shared_memory(corosync_pid):
    return [name for name in os.listdir("/dev/shm") if name.startswith(f"qb-{corosync_pid}-")]


def describe_machine():
    with open("/proc/self/mounts", encoding="utf-8") as mounts, open(
        "/proc/net/dev", encoding="utf-8"
    ) as devices:
        return (
            [line.split()[1] for line in mounts],
            [line.split(":")[0] for line in devices],
            [sorted(os.listdir(path)) for path in ("/etc/corosync", "/var/lib/corosync")],
            os.path.exists("/run/corosync.pid"),
            os.uname().nodename,
        )


def check_python_counter(installation, isolation):
    """Replicates counter.py, which imports the installed module and library."""
    cluster = TrialCluster(
        installation,
        ORDINARY_USER,
        "assentctl",
        "-g",
        "counter",
        "try",
        "--isolation",
        isolation,
        "--",
        PYTHON,
        "counter.py",
        "{dir}/store{node}",
        "{socket}",
    )
    assert cluster.isolation == isolation

    def write(node, text):
        return cluster.ctl(node, "-g", "counter", "write", input=text).stdout

    for node in (1, 2, 3):
        wait_for(
            lambda node=node: cluster.ctl(node, "-g", "counter", "status").returncode == 0,
            60,
            f"node {node} to accept writes",
            0.2,
        )
    assert [write(node, "+5") for node in (1, 2, 3)] == ["5", "10", "15"]
    assert os.path.exists(cluster.get_path(2, "application/store2"))
    os.kill(cluster.get_pid(3, "application"), signal.SIGKILL)
    wait_for(
        lambda: "the command of node 3 exited" in cluster.read_log(),
        20,
        "assent-try to report that the application exited",
    )
    assert write(1, "-1") == "14"
    for subcommand, exit_code in (("kill", 1), ("start", 0), ("start", 1), ("pause", 0)):
        result = installation.run(ORDINARY_USER, "assent-try", subcommand, "3")
        assert result.returncode == exit_code, result
    assert installation.run(ORDINARY_USER, "assent-try", "resume", "3").returncode == 0
    cluster.stop(signal.SIGINT)
    installation.wait_until_no_process_is_left()


def check_single_node(installation, user, expected_isolation, *options):
    """Uses a one-node cluster, and then checks that it stops when assent-try is killed."""
    cluster = TrialCluster(
        installation, user, "assent-try", "--nodes", "1", *options, "--", "sleep", "600"
    )
    assert cluster.isolation == expected_isolation
    assert cluster.ctl(1, "put", "color", "green").returncode == 0
    assert cluster.ctl(1, "get", "color").stdout == "green\n"
    members = installation.run(user, cluster.get_path(1, "enter"), "corosync-quorumtool", "-l")
    assert "node1 (local)" in members.stdout, members
    assert format_timers() in pathlib.Path(cluster.get_path(1, "corosync.conf")).read_text()
    corosync_pid = cluster.get_pid(1, "corosync")
    cluster.process.kill()
    installation.wait_until_no_process_is_left()
    assert not list_shared_memory(corosync_pid)


@pytest.mark.quick
@pytest.mark.unprivileged
def test_installation_works_for_ordinary_user():
    with temporary_installation() as installation:
        check_python_counter(installation, "loopback")
        # assentctl must also find assent-try if the prefix is not in PATH at all.
        installation.env["PATH"] = "/usr/bin:/bin"
        result = installation.run(
            ORDINARY_USER, f"{installation.prefix}/bin/assentctl", "try", "--", "no-such-program"
        )
        assert "no-such-program: command not found" in result.stderr, result


@pytest.mark.unprivileged
def test_counter_in_user_namespaces():
    require_user_namespaces()
    with temporary_installation() as installation:
        check_python_counter(installation, "user-namespaces")


@pytest.mark.ci
def test_printed_command_reaches_the_gateway():
    with temporary_installation() as installation, socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = str(probe.getsockname()[1])
        argv = ("assentctl", "-g", "pool", "try", "--nodes", "1", "--gateway", port)
        occupied = installation.run(CURRENT_USER, *argv)
        assert occupied.returncode == 1 and "cannot listen" in occupied.stderr, occupied
        probe.close()
        allocator = f"{installation.prefix}/share/doc/assent/examples/allocator/allocator.py"
        serve = ("python3", allocator, "-s", "{socket}", "serve", "{dir}")
        cluster = TrialCluster(installation, CURRENT_USER, *argv, "--", *serve)
        (command,) = re.findall(r"^  (curl .*)", cluster.read_log(), flags=re.M)
        assert '"/v1/pool/allocate"' in installation.run(CURRENT_USER, "sh", "-c", command).stdout
        cluster.stop(signal.SIGTERM)
        installation.wait_until_no_process_is_left()


@pytest.mark.parametrize("isolation", ["namespaces", "loopback"])
def test_reset_deletes_the_data_and_keeps_the_addresses(isolation):
    with temporary_installation() as installation:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = str(probe.getsockname()[1])
        allocator = f"{installation.prefix}/share/doc/assent/examples/allocator/allocator.py"
        argv = f"assent-try --group pool --nodes 2 --isolation {isolation} --gateway {port} --"
        serve = ("python3", allocator, "-s", "{socket}", "serve", "{dir}")
        cluster = TrialCluster(installation, CURRENT_USER, *argv.split(), *serve)
        key = pathlib.Path(cluster.get_path(1, "../gateway.keys")).read_text().strip()
        curl = ("curl", "--oauth2-bearer", key, f"http://127.0.0.1:{port}/v1/pool/list")
        for subcommand in ("kill", "pause"):
            assert cluster.ctl(1, "call", "pool", "allocate", '["alice", 600]').returncode == 0
            assert installation.run(CURRENT_USER, "assent-try", subcommand, "2").returncode == 0
            result = installation.run(CURRENT_USER, "assent-try", "reset", timeout=100)
            assert result.returncode == 0, cluster.read_log()
            assert "{}" in installation.run(CURRENT_USER, *curl).stdout, cluster.read_log()
        cluster.stop(signal.SIGINT)
        installation.wait_until_no_process_is_left()


def test_selects_the_first_mode_that_works_for_one_node():
    require_user_namespaces()
    with temporary_installation() as installation:
        check_single_node(installation, CURRENT_USER, "namespaces")
        check_single_node(installation, ORDINARY_USER, "user-namespaces")
        check_single_node(installation, CONFINED_USER, "loopback", "--isolation", "auto")
        refused = installation.run(CONFINED_USER, "assent-try", "--isolation", "user-namespaces")
        assert refused.returncode == 77 and "not permitted" in refused.stderr, refused


@pytest.mark.unprivileged
def test_loopback_clusters_are_independent():
    with temporary_installation() as installation:
        argv = ("assent-try", "--isolation", "loopback", "--nodes", "2")
        first, second = (TrialCluster(installation, ORDINARY_USER, *argv) for _ in range(2))
        assert first.ctl(1, "put", "color", "green").returncode == 0
        assert second.ctl(2, "get", "color").returncode == 105
        get_color = ("assent-try", "on", "2", "assentctl", "-t", "30", "get", "color")
        ambiguous = installation.run(ORDINARY_USER, *get_color)
        assert ambiguous.returncode == 64 and "ASSENT_TRY_DIR" in ambiguous.stderr, ambiguous
        selected = ("env", f"ASSENT_TRY_DIR={first.get_path(1, '..')}")
        assert installation.run(ORDINARY_USER, *selected, *get_color).stdout == "green\n"
        show_path = ("sh", "-c", "PATH=/venv:$PATH assent-try on 2 printenv PATH")
        path = installation.run(ORDINARY_USER, *selected, *show_path).stdout
        assert path.split(":")[1] == "/venv", "only the node's assentctl precedes the user's PATH"
        first.stop(signal.SIGTERM)
        assert installation.run(ORDINARY_USER, *selected, *get_color).returncode == 69
        assert installation.run(ORDINARY_USER, *get_color).returncode == 105
        assert second.ctl(2, "put", "color", "blue").returncode == 0
        second.stop(signal.SIGHUP)
        check_single_node(installation, ORDINARY_USER, "loopback", "--isolation", "loopback")


def test_root_leaves_the_machine_unchanged():
    before = describe_machine()
    with temporary_installation() as installation:
        for arguments in (
            ["--nodes", "0"],
            ["--nodes"],
            ["--group", "a}"],
            ["--isolation", "x"],
            ["true"],
            ["--", "no-such-program"],
        ):
            result = installation.run(CURRENT_USER, "assent-try", *arguments)
            assert result.returncode == 64, result
        for isolation in ("namespaces", "loopback"):
            cluster = TrialCluster(
                installation,
                CURRENT_USER,
                "assent-try",
                "--nodes",
                "1",
                "--isolation",
                isolation,
                "--",
                "sh",
                "-c",
                "sleep 600 & wait",
            )
            assert describe_machine() == before
            assert cluster.ctl(1, "put", "color", "green").returncode == 0
            claim = ["assentctl", "-s", cluster.sockets[0], "lock", "job", "--ttl", "600"]
            with subprocess.Popen(claim, stdout=subprocess.PIPE, env=installation.env) as holder:
                assert holder.stdout.readline()
                holder.kill()
            assert (
                cluster.ctl(1, "lock", "job", "--", "true").returncode == 0
            ), "assentd did not notice that a process outside the node exited"
            os.kill(cluster.get_pid(1, "assentd"), signal.SIGKILL)
            wait_for(
                lambda cluster=cluster: cluster.ctl(1, "get", "color").stdout == "green\n",
                60,
                "assentd to be restarted",
                interval=0.5,
            )
            cluster.stop(signal.SIGTERM)
            installation.wait_until_no_process_is_left()


def prepare_demo(installation):
    """Returns a command that runs ./demo with the installed programs, which any user can read."""
    os.makedirs(f"{installation.home}/_build/demo/src/admin/try")
    os.symlink(
        f"{installation.prefix}/bin/assent-try",
        f"{installation.home}/_build/demo/src/admin/try/assent-try",
    )
    # The allocator is not installed. This script runs a copy with the installed library.
    built = f"{Build().directory}/examples/allocator/.libs/allocator"
    program = shutil.copy(built, installation.home)
    script = pathlib.Path(installation.home, "_build/demo/examples/allocator/allocator")
    script.parent.mkdir(parents=True)
    script.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={installation.prefix}/lib exec {program} "$@"\n')
    script.chmod(0o755)
    shutil.copytree(f"{TOP}/examples/storage", f"{installation.home}/examples/storage")
    [package] = pathlib.Path(installation.prefix).glob("lib/python*/*-packages/assent")
    shutil.copytree(package, f"{installation.home}/bindings/python/assent")
    return [shutil.copy(f"{TOP}/demo", installation.home), "--no-build"]


@pytest.mark.ci
def test_demo_without_root_or_namespaces():
    with temporary_installation() as installation:
        result = installation.run(CONFINED_USER, *prepare_demo(installation), timeout=150)
        assert result.returncode == 0, result.stderr + result.stdout
        assert "loopback addresses" in " ".join(result.stdout.split()), result.stdout
        recovery = r"SIGSTOP.*SIGKILL.*--level local pool list\n +\{[^\n]*alice[^\n]*bob[^\n]*carol"
        assert re.search(recovery, result.stdout, flags=re.S), result.stdout
        assert re.search(r"assent\.pool\n.*proposals\.cpg \(u64\) = ", result.stdout, flags=re.S)
        assert "    hello\n" in result.stdout, result.stdout
        installation.wait_until_no_process_is_left()


@pytest.mark.unprivileged
def test_two_demos_at_once_use_separate_clusters():
    with temporary_installation() as installation, concurrent.futures.ThreadPoolExecutor() as pool:
        demo = prepare_demo(installation)
        for result in pool.map(lambda _: installation.run(ORDINARY_USER, *demo, timeout=150), "12"):
            assert result.returncode == 0, result.stderr + result.stdout
        installation.wait_until_no_process_is_left()
        assert not os.listdir(installation.tmp)


@pytest.mark.ci
@pytest.mark.unprivileged
def test_demo_keeps_and_stops_its_cluster():
    with temporary_installation() as installation:
        demo = prepare_demo(installation)

        def run(*arguments):
            return installation.run(ORDINARY_USER, *demo, *arguments, timeout=150)

        result = run("--keep")
        assert result.returncode == 0, result.stderr + result.stdout
        assert run("--on", "2", "assentctl", "get", "color").stdout == "blue\n"
        assert "dave" in run("--on", "3", "assentctl", "call", "pool", "list").stdout
        assert "outage" not in run("--on", "1", "assentctl", "check").stdout
        assert "outage" not in run("--on", "1", "assentctl", "-g", "kv", "check").stdout
        assert run("--keep").returncode == 1
        assert run("--stop").returncode == 0
        installation.wait_until_no_process_is_left()
        assert run("--on", "2", "true").returncode == 69
