"""Tests authentication, permissions, encryption and the protection of secrets."""

import json
import os
import resource
import signal
import socket
import tarfile
import time

import pytest

from assentcluster import Cluster, example, jobs, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.capture import Capture
from assentcluster.runbook import Operator
from assentcluster.watchers import Watcher
from assentcluster.writer import RemoteLoad

KEYS = "/etc/corosync/clients.keys"
CLIENT_PORT = f"client_port: 5408\ninitial_keys: {KEYS}"
REMOTE = CLIENT_PORT + "\nkv {\n    write: key:web\n}"
WEB, BATCH = "11" * 32, "22" * 32


def format_keys(**secrets):
    return "".join(f"{identity}:{secret}\n" for identity, secret in secrets.items()).encode()


def start_with_client_keys(cluster, **secrets):
    """
    Starts the cluster with these client keys, and returns the master followed by the followers.
    """
    for host in cluster:
        host.write_secret("clients.keys", format_keys(**secrets))
    master = cluster.start()
    return master, *cluster.others(master.node)


NOBODY, GAMES = ("--reuid=nobody", "--regid=nogroup"), ("--reuid=games", "--regid=games")


def as_user(user, host, *arguments):
    """Returns a command that runs assentctl on the host as `user`, a tuple of setpriv options."""
    return ["setpriv", "--clear-groups", *user, host.build.program("assentctl"), *arguments]


def ctl_as(host, user, *arguments):
    return host.namespaces.run(as_user(user, host, *arguments), check=False, timeout=20)


class RemoteClient:
    """Runs assentctl on `host` against the client port of `at`, with the given key if any."""

    def __init__(self, host, at, **secrets):
        self.host = host
        self.where = f"{at.address}:5408"
        self.options = ("-s", self.where)
        if secrets:
            host.write_secret("client.key", format_keys(**secrets))
            self.options += ("--key-file", "/etc/corosync/client.key")

    def ctl(self, *arguments, **options):
        return self.host.ctl(*self.options, *arguments, **options)


@pytest.mark.quick
def test_client_port_requires_valid_key():
    """A client with a valid key is served, and neither the key nor the data is visible on the
    network. A client with no key or a wrong key receives no reply.
    """
    with Cluster(assent=REMOTE) as cluster:
        master, client_host, _ = start_with_client_keys(cluster, web=WEB, batch=BATCH)
        remote = RemoteClient(client_host, master, web=WEB)
        with Capture(
            master, 5408, "a-secret-name", "a-secret-value", bytes.fromhex(WEB)
        ) as capture:
            assert remote.ctl("put", "a-secret-name", "a-secret-value").rc == 0
            assert remote.ctl("get", "a-secret-name").json["value"] == "a-secret-value"
        assert capture.packets > 10 and capture.found == 0, (capture.packets, capture.found)
        for unauthorized in (
            RemoteClient(client_host, master),
            RemoteClient(client_host, master, web=BATCH),
            RemoteClient(client_host, master, nobody=WEB),
        ):
            result = unauthorized.ctl("get", "k", timeout=2)
            assert result.rc == 69 and "key" in result.err + result.out, str(result)
        assert "without a reply: the client did not authenticate" in "".join(
            master.daemon.log_tail(200)
        )
        result = RemoteClient(client_host, master, web="zz").ctl("get", "k", timeout=2)
        assert result.rc == 77 and "line 1" in result.err + result.out, str(result)


@pytest.mark.ci
def test_client_key_is_rotated_under_load():
    """No request fails during the rotation, and the old key is refused afterwards."""
    with Cluster(assent=jobs.REMOTE) as cluster:
        operator, client = Operator(cluster), cluster[3]
        old = cluster.start().ctl("key", "add", "web", "--write", "kv", timeout=30).json["key"]
        jobs.write_key(client, "client.key", old + "\n")
        began = time.monotonic()
        with RemoteLoad(cluster, client, [1, 2], clients=2, rate=200) as load:
            [session] = wait_for(
                lambda: [
                    entry
                    for entry in cluster[1].ctl("debug", "sessions").json["sessions"]
                    if entry["key"] and entry["age_s"]
                ],
                30,
                "a session that is a second old",
                interval=0.2,
            )
            assert (session["key"], session["rights"]) == ("web", {"kv": "write"}), session
            assert (
                session["from"].startswith(client.address)
                and session["age_s"] <= time.monotonic() - began
            ), session
            refused = client.ctl("-s", f"{cluster[1].address}:5408", "debug", "sessions")
            assert refused.rc == 77 and "'admin'" in refused.out + refused.err, str(refused)
            jobs.rotate_client_key(operator, cluster, client, sessions=2)
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()
        load.check()
        assert (
            RemoteClient(client, cluster[1], web=old.strip().split(":")[1])
            .ctl("get", "k", timeout=2)
            .rc
            == 69
        )


@pytest.mark.quick
def test_permissions_are_enforced_by_user_group_and_key():
    """Permissions apply to users and groups on the Unix socket, and to keys over TCP. A refusal
    names the missing permission.
    """
    permissions = "kv {\n    read: nobody,key:web\n    write: key:batch,@daemon\n}"
    with Cluster(assent=f"{CLIENT_PORT}\n{permissions}") as cluster:
        master, client_host, _ = start_with_client_keys(cluster, web=WEB, batch=BATCH)
        assert master.put("k", "v").rc == 0, "root must have all permissions"

        assert ctl_as(master, NOBODY, "get", "k").stdout == "v\n"
        refused = ctl_as(master, NOBODY, "put", "k", "w")
        assert refused.returncode == 77 and "'write' in group kv" in refused.stderr, refused
        daemon = ("--reuid=games", "--regid=daemon")
        assert ctl_as(master, daemon, "put", "k", "w").returncode == 0
        refused = ctl_as(master, daemon, "master", "move")
        assert refused.returncode == 77 and "'admin'" in refused.stderr, refused
        refused = ctl_as(master, GAMES, "get", "k")
        assert refused.returncode == 77 and "'read'" in refused.stderr, refused

        assert RemoteClient(client_host, master, web=WEB).ctl("get", "k").rc == 0
        assert RemoteClient(client_host, master, web=WEB).ctl("put", "k", "x").rc == 77
        assert RemoteClient(client_host, master, batch=BATCH).ctl("put", "k", "x").rc == 0


@pytest.mark.ci
def test_writes_of_an_attached_application_are_private():
    settings = "kv {\napplication: attached\nwrite: nobody\nadmin: games\n}"
    with Cluster(1, assent=settings) as cluster:
        host, command = cluster[1], [cluster.build.program("assent-test-storage"), "kv"]
        with example.Example(cluster, "counters", lambda store: [*command, store, ""]) as counters:
            cluster.start()
            counters.wait_healthy()
            assert host.ctl("write", input="secret", as_json=False).rc == 0
            watch = ("watch", "--raw", "--from", "1", "--limit", "1")
            assert "secret" in ctl_as(host, GAMES, *watch).stdout
            for arguments in (watch, ("subscribe",), ("subscribe", "--acknowledge", "name")):
                refused = ctl_as(host, NOBODY, "-t", "5", *arguments)
                assert refused.returncode == 77 and "'admin'" in refused.stderr, refused


@pytest.mark.ci
def test_permission_changes_apply_at_once():
    """`config set` grants and revokes permissions without a restart. A user who loses the read
    permission receives no more events from an existing watch.
    """
    with Cluster(assent="kv {\n    read: nobody\n}") as cluster:
        host = cluster.start()
        with Watcher(
            host, "watch-nobody", as_user(NOBODY, host, "-o", "json", "watch", "--from", "1")
        ) as old:
            assert host.put("k", "v").rc == 0
            wait_for(lambda: len(old.lines()) == 1, 30, "the user nobody to see the first write")
            assert ctl_as(host, GAMES, "get", "k").returncode == 77
            host.change_settings("kv.read=games")
            assert ctl_as(host, GAMES, "get", "k").stdout == "v\n"
            with Watcher(
                host, "watch-games", as_user(GAMES, host, "-o", "json", "watch", "--from", "1")
            ) as new:
                assert host.put("k", "w").rc == 0
                wait_for(lambda: len(new.lines()) == 2, 30, "the user games to see both writes")
            assert len(old.lines()) == 1 and ctl_as(host, NOBODY, "get", "k").returncode == 77
        assert host.status()["config_problem"] == "", "the change left a configuration problem"


def test_user_created_after_start_gets_permission_at_reload():
    """A user who is created after assentd has read its configuration, for example by a package
    installation, gets the configured permission at the next reload.
    """
    with Cluster(assent="kv {\n    read: later\n}") as cluster:
        host = cluster.start()
        assert host.put("k", "v").rc == 0
        later = ("--reuid=4711", "--regid=4711")
        assert ctl_as(host, later, "get", "k").returncode != 0
        host.run("sh", "-c", "echo later:x:4711:4711::/:/bin/sh >> /etc/passwd")
        host.daemon.signal(signal.SIGHUP)
        wait_for(
            lambda: ctl_as(host, later, "get", "k").stdout == "v\n",
            30,
            "the new user's permission to take effect",
        )


@pytest.mark.parametrize("transport", ["knet", "udpu"])
def test_daemon_does_not_start_with_only_one_path_encrypted(transport):
    with Cluster(1, "tls: on", transport=transport) as cluster:
        host = cluster[1]
        host.write_conf(host.read_conf().replace("aes256", "none").replace("sha256", "none"))
        tested = host.run(host.build.program("assentd"), "-t", check=False)
        assert tested.returncode == 78 and "does not encrypt" in tested.stderr, tested
        cluster.start_corosync()
        host.daemon.start()
        assert host.daemon.wait_exit(20) == 78
        assert "corosync does not encrypt" in "".join(host.daemon.log_tail(50))
        cluster.write_assent_conf("tls: off")
        host.daemon.start()
        cluster.wait_master()


@pytest.mark.heavy
def test_idle_connections_do_not_lock_out_other_clients():
    """One address opens thousands of connections that send nothing or stall in the handshake. Other
    clients can still connect, and the daemon's memory stays bounded.
    """
    with Cluster(assent=REMOTE) as cluster:
        master, client_host, other_host = start_with_client_keys(cluster, web=WEB)
        before = master.memory()
        resource.setrlimit(
            resource.RLIMIT_NOFILE, (8_192, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        )
        # These are the first bytes of a TLS ClientHello.
        hello = bytes.fromhex("16030100a5010000a10303")
        silent = []
        for n in range(6_000):
            link = client_host.namespaces.socket(socket.AF_INET, socket.SOCK_STREAM)
            link.settimeout(5)
            try:
                link.connect((master.address, 5408))
                if n % 2:
                    link.send(hello)
            except OSError:
                # The daemon is allowed to refuse the connection.
                pass
            silent.append(link)
        result = RemoteClient(other_host, master, web=WEB).ctl("put", "k", "v")
        assert result.rc == 0, str(result)
        assert master.put("k", "w").rc == 0
        print(
            f"# {(master.memory() - before) >> 20} MiB more with 6000 connections; a put over "
            f"TCP took {result.seconds:.2f} s"
        )
        assert master.memory() - before < 400 << 20
        for link in silent:
            link.close()
        wait_for(
            lambda: RemoteClient(client_host, master, web=WEB).ctl("get", "k").rc == 0,
            20,
            "the flooding host to be served again",
        )


def test_session_limit_is_logged_and_suggested_to_client():
    """A client with a valid key receives no reply if its address has reached the session limit. The
    daemon logs this once, and the client's error message mentions the limit as a possible cause.
    """
    with Cluster(assent=REMOTE) as cluster:
        for host in cluster:
            # This limit allows 32 sessions for each address.
            host.daemon.argv = ["prlimit", "--nofile=256:256", *host.daemon.argv]
        master, client_host, other_host = start_with_client_keys(cluster, web=WEB)
        silent = [
            client_host.namespaces.socket(socket.AF_INET, socket.SOCK_STREAM) for _ in range(40)
        ]
        for link in silent:
            link.connect((master.address, 5408))
        result = RemoteClient(client_host, master, web=WEB).ctl("get", "k", timeout=2)
        assert (
            result.rc == 69 and "might have reached its session limit" in result.err + result.out
        ), str(result)
        assert RemoteClient(other_host, master, web=WEB).ctl("put", "k", "v").rc == 0
        log_lines = [
            line
            for line in master.daemon.log_tail(50)
            if f"connection from {client_host.address}" in line
        ]
        assert len(log_lines) == 1 and "already has 32 sessions" in log_lines[0], log_lines
        for link in silent:
            link.close()


UNIT_USER = "4711"


def as_service_user(argv):
    """
    Prefixes `argv` so that it runs as a dedicated user without capabilities, as under systemd.
    """
    return [
        "setpriv",
        "--reuid",
        UNIT_USER,
        "--regid",
        UNIT_USER,
        "--clear-groups",
        "--no-new-privs",
        "--bounding-set=-all",
        "--inh-caps=-all",
        *argv,
    ]


def hides_memory(daemon):
    """Returns whether the daemon's memory is hidden from its own user and from core dumps."""
    with open(f"/proc/{daemon.pid}/status", encoding="ascii") as status:
        assert f"Uid:\t{UNIT_USER}\t" in status.read()
    return os.stat(f"/proc/{daemon.pid}/environ").st_uid == 0


@pytest.mark.ci
def test_secrets_appear_in_no_output():
    """No log, cmap key or reply contains a client key or an arbiter key, or half of one."""
    web, typo = (os.urandom(32).hex() for _ in range(2))
    conf = f"{REMOTE}\n{Arbiters.conf(1)}"
    with Cluster(size=2, assent=conf, quorum="two_node: 0") as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        arbiter = arbiters[0]
        arbiter.daemon.argv = as_service_user(arbiter.daemon.argv + ["--log-level", "debug"])
        os.mkdir(arbiter.state_directory)
        os.chown(arbiter.state_directory, int(UNIT_USER), int(UNIT_USER))
        arbiter.namespaces.run(["install", "-d", "-o", UNIT_USER, "/run/assent-arbiter"])
        for host in cluster:
            host.daemon.argv = host.daemon.argv + ["--log-level", "debug"]
        master, client_host = start_with_client_keys(cluster, web=web)
        arbiters.start(master)
        arbiters.wait_agreed()
        assert hides_memory(arbiter.daemon)
        assert RemoteClient(client_host, master, web=web).ctl("put", "k", "v").rc == 0
        assert RemoteClient(client_host, master, web=typo).ctl("get", "k", timeout=2).rc == 69
        master.write_secret("typo.key", f"web {typo}\n".encode())

        outputs = [arbiter.ctl("status", "-o", "json").stdout.encode()]
        files = [arbiter.daemon.log]
        for host in cluster:
            outputs.append(host.run("corosync-cmapctl").stdout.encode())
            for command in (
                "status",
                "check",
                "debug ledger status",
                "repair recover --dry-run",
                "key rotate web --secret-file /etc/corosync/typo.key",
                "key list",
                "config export",
                "report -",
            ):
                result = host.ctl(*command.split())
                outputs.append((result.out + result.err).encode())
            files += [
                os.path.join(directory, name)
                for directory, _, names in os.walk(f"{host.directory}/log")
                for name in names
            ]
        for name in files:
            with open(name, "rb") as file:
                outputs.append(file.read())
        assert (
            sum(b"web at " in text for text in outputs) >= 1
        ), "the client's identity was not logged"
        with tarfile.open(master.back_up()) as backup:
            arbiter_key = json.load(backup.extractfile("manifest.json"))["arbiter_key"]
        for secret in (web, typo, arbiter_key.split(":")[-1]):
            half = bytes.fromhex(secret)[:16]
            assert len(half) == 16
            for text in outputs:
                assert half not in text and half.hex().encode() not in text.lower(), text[:200]


@pytest.mark.ci
def test_daemon_runs_without_privileges():
    """assentd runs as under systemd, as a dedicated user whose only privilege is access to
    corosync. It must also reconnect after corosync restarts.
    """
    with Cluster() as cluster:
        for host in cluster:
            os.makedirs(os.path.join(host.directory, "etc/uidgid.d"))
            with open(os.path.join(host.directory, "etc/uidgid.d/assent"), "w") as file:
                file.write(f"uidgid {{\n    uid: {UNIT_USER}\n}}\n")
            os.chown(host.state_directory, int(UNIT_USER), int(UNIT_USER))
            host.run("chown", f"{UNIT_USER}:{UNIT_USER}", "/run/assent")
            host.daemon.argv = as_service_user(host.daemon.argv)
        master = cluster.start()
        with open(f"/proc/{master.daemon.pid}/status", encoding="ascii") as status:
            fields = dict(line.split(":\t", 1) for line in status if ":\t" in line)
        assert fields["Uid"].split() == [UNIT_USER] * 4 and int(fields["CapEff"], 16) == 0, fields
        assert hides_memory(master.daemon)
        assert master.put("k", "v").rc == 0
        for host in cluster:
            host.corosync.kill()
        for host in cluster:
            host.corosync.start()
        cluster.wait_master()
        cluster.wait_converged()
        assert cluster[2].get("k") == "v"
        assert all(host.daemon.stop() == 0 for host in cluster)
