"""Tests the commands `cluster`, `group` and `arbiter` of assentctl, and the agents."""

import glob
import json
import os
import pathlib
import secrets
import select
import socket
import time

import pytest

from assentcluster import jobs, wait_for
from assentcluster.corosync_conf import format_timers
from assentcluster.installer import fresh_hosts, lose_host, power_off, set_up_pair, wait_no_findings
from assentcluster.process import Process

pytestmark = pytest.mark.time_limit(300)


@pytest.mark.quick
def test_pair_is_set_up_backed_up_and_restored():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        assert format_timers() in beta.read_conf()
        backup = alpha.back_up()
        assert alpha.put("later", "value").rc == 0
        beta.restore(backup)
        assert alpha.get("color") and alpha.get("later") is None


@pytest.mark.ci
def test_five_commands_set_up_a_pair_whose_node_can_be_replaced():
    """The replacement has another name and address."""
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, spare):
        key = jobs.install_key(operator, [alpha], "client.key", "web")
        set_up_pair(operator, arbiter)
        assert alpha.status()["tolerated_failures"] == 1
        assert "nothing-to-replace" in operator.join(spare, "--replace", 108)
        lose_host(beta, alpha)
        assert "--replace" in operator.join(spare, code=107)
        assert "takes the place of node2" in operator.join(spare, "--replace", 64)
        assert not os.listdir(f"{spare.directory}/etc")
        operator.join(spare, "--replace --yes")
        assert spare.status()["arbiters"][0]["reachable"]
        assert spare.get("color", level="local") == "green"
        assert spare.run("cat", "/etc/assent/client.key").stdout == key
        wait_no_findings(alpha, spare)
        lose_host(alpha, spare)


def test_third_node_joins_and_nodes_and_arbiter_are_removed():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, gamma):
        set_up_pair(operator, arbiter)
        options = "/etc/default/assent-exporter"
        for host in (alpha, beta, gamma):
            host.run("sh", "-c", f"echo '--listen {host.address}' >{options}")
        operator.join(gamma)
        assert gamma.run("cat", options).stdout == f"--listen {gamma.address}\n"
        assert alpha.read_conf() == beta.read_conf() == gamma.read_conf()
        wait_no_findings(alpha, beta, gamma)
        assert [host.expected_votes() for host in (alpha, beta, gamma)] == [3, 3, 3]
        for _ in range(2):
            operator.ctl(beta, "cluster remove node3 --yes")
        assert [host.expected_votes() for host in (alpha, beta)] == [3, 3]
        operator.ctl(gamma, "cluster leave --yes")
        assert "is not a node" in operator.ctl(gamma, "cluster leave")
        assert glob.glob(f"{gamma.state_directory}/kv.replaced-*/state-a")
        assert not any(process.alive for process in gamma.processes())
        wait_no_findings(alpha, beta)
        operator.ctl(beta, f"arbiter remove {arbiter.address} --yes")
        assert not beta.status()["arbiters"] and "model:" not in alpha.read_conf()
        assert "could not write without" in operator.join(beta, "--replace --yes", 106)
        operator.join(gamma)
        wait_no_findings(alpha, beta, gamma)


def test_join_through_a_firewall_changes_nothing_and_can_be_repeated():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        operator.ctl(alpha, "cluster create")
        conf = alpha.read_conf()
        for protocol, port in (("udp", 5405), ("tcp", 5407)):
            chain = f"type filter hook input priority 0; {protocol} dport {port} drop;"
            beta.run("nft", f"table ip t {{ chain c {{ {chain} }}; }}")
            assert f"{protocol.upper()} port {port}" in operator.join(beta, code=69)
            assert alpha.put("color", "green").rc == 0 and alpha.read_conf() == conf
            beta.run("nft", "delete table ip t")
        operator.ctl(beta, "cluster join --yes TOKEN")
        assert beta.get("color") == "green"


def test_mistaken_commands_leave_a_fresh_host_unchanged():
    with fresh_hosts(1) as (operator, _, alpha):
        token = f"join-1:{'0' * 32}"
        alpha.run("mkfifo", "/run/silent")
        for arguments, code, text in (
            ("leave", 0, "is not a node"),
            ("create --address 192.0.2.1", 64, "not an address of this host"),
            ("create --keep-file /missing", 64, "existing file"),
            ("create --backup /missing", 65, "/missing"),
            ("create --dry-run", 0, f"({alpha.address}), which creates /etc/corosync/corosync"),
            ("token", 78, "was not set up"),
            (f"join {token}", 65, "not a join token"),
            (f"join {token}@{alpha.address}", 64, "has issued the token"),
            (f"join {token}@192.0.2.1", 1, "Network is unreachable"),
            ("join -t 0.1 - <>/run/silent", 124, "no token has arrived"),
        ):
            assert text in operator.ctl(alpha, f"cluster {arguments}", code)
        assert not os.listdir(f"{alpha.directory}/etc")


def test_creation_names_what_is_wrong_with_the_host():
    with fresh_hosts(1) as (operator, _, alpha):

        def systemctl(script):
            return f"echo '#!/bin/sh\n{script}' >systemctl; chmod +x systemctl; PATH=/run:$PATH"

        def refuse(prefix):
            return operator.run(alpha, f"({prefix} assentctl cluster create) && exit 1\n")

        conf, data = "/etc/assent/assent.conf", "/var/lib/assent"
        for prefix, text, remedy in (
            ("unshare --user", "Run it as root", ":"),
            ("flock /etc/corosync", "another 'cluster' command", ":"),
            (
                "ip a add 192.0.2.1/32 dev eth0;",
                "several addresses",
                "ip a del 192.0.2.1/32 dev eth0",
            ),
            ("unshare --net", "no network address", ":"),
            (
                f"echo 'assent {{\ninitial_keys: /missing\n}}' >{conf};",
                "initial_keys: ",
                f"rm {conf}",
            ),
            (f"rmdir {data}; touch {data};", f"cannot read {data}", f"rm {data}; mkdir {data}"),
            ("sed -i.old /^assent:/d /etc/passwd;", "Create that user", "mv /etc/passwd{.old,}"),
            ("touch /etc/assent/agent;", "/etc/assent/agent", "rm /etc/assent/agent"),
            (systemctl("false"), "needs systemd", ":"),
            (systemctl("test $1 = cat"), "repeat the command to continue", ":"),
        ):
            assert text in refuse(prefix)
            assert not os.listdir(f"{alpha.directory}/etc")
            operator.run(alpha, remedy + "\n")
        operator.cluster.write_conf()
        alpha.write_conf(alpha.read_conf().replace("aes256", "none"))
        assert "does not encrypt" in refuse("")
        alpha.run("rm", "/etc/corosync/corosync.conf")
        operator.ctl(alpha, "cluster create")
        backup = alpha.back_up("--no-settings")
        assert "contains no settings" in operator.ctl(
            alpha, f"cluster create --backup {backup}", 65
        )


@pytest.mark.parametrize("kind", ["mount_point", "trailing_slash"])
def test_database_of_etcd_is_set_aside_in_its_directory(kind):
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        path = "/run/db/" if kind == "trailing_slash" else "/run/db"
        alpha.write_assent_conf(f"assent-etcd {{\ndirectory: {path}\n}}\n")
        set_up_pair(operator, arbiter)
        directory = pathlib.Path(beta.namespaces.path(path))
        directory.mkdir()
        if kind == "mount_point":
            beta.run("mount", "-t", "tmpfs", "none", path)
        (directory / "lost+found").mkdir()
        (directory / "CURRENT").touch()
        operator.join(beta, "--replace --yes")
        (directory / "CURRENT").touch()
        (directory / "database").symlink_to("lost+found")
        assert "cannot move the database" in operator.ctl(beta, "cluster leave --yes", 1)
        (directory / "database").unlink()
        operator.ctl(beta, "-t 3 cluster leave --yes")
        assert len(list(directory.glob("database.replaced-*/CURRENT"))) == 2
        assert [entry.name for entry in directory.glob("[!d]*")] == ["lost+found"]

        (directory / "CURRENT").touch()
        beta.run("ln", "-s", path, "/run/link")
        beta.write_assent_conf(beta.read_assent_conf().replace("/run/db", "/run/link"))
        assert "as /run/link.replaced-" in operator.ctl(beta, "-t 3 cluster leave --yes")
        assert (directory / "CURRENT").exists()


def test_arbiter_on_a_node_does_not_count():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        operator.ctl(alpha, "cluster create")
        operator.join(beta)
        options = ["--state-dir", "/run/arbiter"]
        alpha.run("mkdir", "/run/arbiter", "/run/assent-arbiter")
        argv = [alpha.build.program("assent-arbiterd"), "-f", *options]
        arbiter = Process("the arbiter", alpha.namespaces, argv, f"{alpha.directory}/log/arbiter")
        arbiter.start()
        wait_for(lambda: alpha.run("ss", "-Hltn", "sport = 5409").stdout, 20, "the arbiter")
        operator.run(alpha, "assent-arbiterctl token\n")
        add = f"arbiter add {alpha.address} TOKEN"
        assert "fail together" in operator.ctl(beta, add, 107)
        operator.ctl(beta, f"{add} --force=arbiter-on-node --yes")
        wait_for(lambda: len(alpha.status()["in_sync"] + beta.status()["in_sync"]) > 1, 30, "a set")
        assert "together with node1" in beta.status()["arbiters"][0]["problem"]
        operator.ctl(alpha, "-t 2 node drain", 106)
        assert alpha.status()["tolerated_failures"] == 0
        arbiter.kill()


@pytest.mark.ci
def test_applied_file_removes_no_arbiter_group_or_right_of_a_key():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "group add jobs application=subscribers read=games")
        operator.ctl(alpha, "key add web --write kv --read jobs --allow-gateway")
        operator.ctl(
            alpha, "config set client_port=5408 admins=games,key:web request_timeout_ms=4000 --yes"
        )
        expected = alpha.ctl("config", "get").json["settings"]

        def apply(text, code=0):
            text = f"assent {{\n{text}\n}}\n"
            result = beta.ctl("config", "apply", "--yes", "-", input=text, timeout=30)
            assert result.rc == code, str(result)
            return beta.ctl("config", "get").json

        del expected["request_timeout_ms"]
        first = apply("admins: nobody")
        assert first["settings"] == {**expected, "admins": "key:web,nobody"}
        assert apply("admins: nobody") == apply("admins: nobody\ngroups: kv") == first
        assert apply("arbiters: 192.0.2.1", 78) == first
        assert apply("groups: more")["settings"]["groups"] == "kv,jobs,more"


def test_tokens_expire_and_admit_only_one_user():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, other):
        operator.ctl(alpha, "cluster create")
        operator.ctl(alpha, "cluster token --ttl 0.001")
        operator.ctl(beta, "cluster join TOKEN", 77)
        identity = operator.ctl(alpha, "cluster token").split(":")[0]
        operator.ctl(beta, f"cluster join {identity}:{'0' * 32}@{alpha.address}", 77)
        operator.ctl(beta, "cluster join TOKEN")
        assert "already used" in operator.ctl(other, "cluster join TOKEN", 1)
        assert not os.listdir(f"{other.directory}/etc")

        operator.ctl(alpha, f"arbiter add {arbiter.address} arbiter-1:{'0' * 32}", 77)
        assert "arbiters" not in operator.ctl(alpha, "config get")
        jobs.add_arbiter(operator, arbiter)
        operator.ctl(beta, f"arbiter add {arbiter.address} TOKEN")
        operator.ctl(other, "cluster create")
        assert "already used" in operator.ctl(other, f"arbiter add {arbiter.address} TOKEN", 1)
        assert len(arbiter.status()["clusters"]) == 1


def change(operator, host, arguments):
    """Runs a command that must succeed, and returns whether it has changed anything."""
    output = operator.ctl(host, f"-o json {arguments} 2>/dev/null")
    return json.loads(output)["changed"]


def write_secret(text, *hosts):
    for host in hosts:
        host.namespaces.run(["sh", "-c", "umask 077; cat >/run/secret"], input=text + "\n")


@pytest.mark.ci
def test_pair_is_set_up_with_chosen_secrets_and_a_repetition_changes_nothing():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, other):
        write_secret(secrets.token_hex(32), arbiter, alpha, beta, other)
        file = "--secret-file /run/secret"
        offer = ("-o", "json", "token", *file.split())
        assert [json.loads(arbiter.ctl(*offer).stdout)["changed"] for _ in "12"] == [True, False]
        operator.systemctl(arbiter, "restart", "assent-arbiterd")
        join, add = f"cluster join --from {alpha.address}", f"arbiter add {arbiter.address}"

        def change_once(host, command):
            assert [change(operator, host, command) for _ in "12"] == [True, False], command

        change_once(alpha, "cluster create")
        assert "cannot change" in operator.ctl(alpha, "cluster create --name other", 108)
        change_once(alpha, f"cluster token {file}")
        assert "no-token" in operator.ctl(beta, join, 77)
        change_once(beta, f"{join} {file}")
        assert "already used" in operator.ctl(other, f"{join} {file}", 1)
        assert "no-token" in operator.ctl(alpha, add, 77)
        change_once(alpha, f"{add} {file}")
        change_once(beta, "group add jobs read=daemon")
        operator.ctl(beta, "key add web --read jobs")
        assert not change(operator, beta, "group add jobs read=daemon")
        assert not change(operator, alpha, "repair bootstrap")
        [token] = alpha.ctl("cluster", "token", "--list").json["tokens"]
        change_once(alpha, f"cluster token --revoke {token['id']}")

        stale = f"stale-1:{'0' * 32}"
        for command in (join, "cluster join", f"cluster join {stale}@{alpha.address}", add):
            assert not change(operator, beta, command), command
        assert not change(operator, beta, f"{add} {stale}")
        assert not change(operator, beta, f"{add} --secret-file /missing")
        power_off(alpha)
        assert not change(operator, beta, join)


def test_chosen_secret_must_be_strong_and_private_and_expires_or_is_revoked():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        operator.ctl(alpha, "cluster create")
        file = "--secret-file /run/secret"
        for weak in ("", "password", secrets.token_hex(31), "0123456789abcdef" * 4):
            write_secret(weak, arbiter, alpha)
            assert "too weak" in operator.ctl(alpha, f"cluster token {file}", 65)
            assert arbiter.ctl("token", *file.split(), check=False).returncode == 65
        write_secret(secrets.token_hex(32), arbiter, alpha, beta)
        alpha.run("chmod", "o+r", "/run/secret")
        assert "world-readable" in operator.ctl(alpha, f"cluster token {file}", 65)
        alpha.run("chmod", "o=", "/run/secret")

        def expect_rejection():
            operator.ctl(beta, f"cluster join --from {alpha.address} {file}", 77)
            operator.ctl(alpha, f"arbiter add {arbiter.address} {file}", 77)

        def offer(*options):
            at_arbiter = arbiter.ctl("-o", "json", "token", *options).stdout
            return alpha.ctl("cluster", "token", *options).json, json.loads(at_arbiter)

        offer(*file.split(), "--ttl", "0.001")
        expect_rejection()
        tokens = offer(*file.split())
        assert all(3000 < token["expires_ms"] / 1000 - time.time() <= 3600 for token in tokens)
        repeated = offer(*file.split(), "--ttl", "7200")
        assert repeated == tuple({**token, "changed": False} for token in tokens)
        for token in offer(*file.split(), "--ttl", "600"):
            assert token["changed"] and token["expires_ms"] / 1000 - time.time() <= 600
        assert "nothing was revoked" in operator.ctl(alpha, "cluster token --revoke typo", 64)
        assert arbiter.ctl("token", "--revoke", "typo", check=False).returncode == 64
        assert all(token["changed"] for token in offer("--revoke", "/run/secret"))
        expect_rejection()


def test_enrolled_site_does_not_send_its_key_to_another_holder_of_the_secret():
    """A host with the arbiter's address and the secret cannot be told from a reset arbiter."""
    with fresh_hosts(1) as (operator, arbiter, alpha):
        write_secret(secrets.token_hex(32), arbiter, alpha)
        operator.ctl(alpha, "cluster create")
        arbiter.ctl("token", "--secret-file", "/run/secret", "--uses", "2")
        add = f"arbiter add {arbiter.address} --secret-file /run/secret --yes"
        assert change(operator, alpha, add)
        arbiter.daemon.pause()
        assert "does not respond" in operator.ctl(alpha, add, 1)
        arbiter.daemon.resume()
        arbiter.ctl("remove", "--force", arbiter.status()["clusters"][0]["key"])
        assert "arbiter-lacks-key" in operator.ctl(alpha, add, 107)
        assert not arbiter.status()["clusters"]
        assert change(operator, alpha, f"{add} --force=arbiter-lacks-key")


def test_removed_host_neither_sets_the_verdict_nor_returns_after_a_rekey():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, gamma):
        set_up_pair(operator, arbiter)
        write_secret(secrets.token_hex(32), alpha, gamma)
        join = f"cluster join --from {alpha.address} --secret-file /run/secret --yes"
        operator.ctl(alpha, "cluster token --secret-file /run/secret")
        operator.ctl(gamma, join)
        operator.ctl(alpha, "cluster remove node3 --yes")
        wait_for(lambda: "host-removed" in gamma.ctl("check").out, 60, "the host to close")
        operator.ctl(alpha, "cluster rekey --yes")
        operator.ctl(gamma, f"{join} --replace", 77)

        def is_healthy():
            [site] = arbiter.status()["sites"]
            return site["state"] == "healthy"

        wait_for(is_healthy, 60, "the verdict of the remaining nodes")


def test_use_of_a_token_never_extends_its_life():
    with fresh_hosts(2) as (operator, _, alpha, beta):

        def list_expiries():
            tokens = alpha.ctl("cluster", "token", "--list").json["tokens"]
            return [token["expires_ms"] for token in tokens]

        operator.ctl(alpha, "cluster create")
        operator.ctl(alpha, "cluster token --ttl 15")
        issued = list_expiries()
        operator.ctl(beta, "cluster join --dry-run TOKEN")
        assert list_expiries() == issued
        wait_for(lambda: not list_expiries(), 30, "the token to expire", interval=0.5)
        assert "has expired" in operator.ctl(beta, "cluster join TOKEN", 1)

        operator.ctl(alpha, "cluster token --ttl 7200")
        issued = list_expiries()
        operator.ctl(beta, "cluster join TOKEN")
        assert list_expiries()[0] < issued[0] - 3_600_000


def test_absent_node_follows_the_removal_and_reuse_of_a_group():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(beta, "group add jobs priority=x", 78)
        operator.ctl(beta, "group add jobs")
        assert beta.ctl("put", "job", "old", group="jobs").rc == 0
        operator.ctl(alpha, "group add jobs")
        operator.ctl(alpha, "group add jobs application=attached", 108)
        operator.ctl(alpha, "group remove jobs", 64)
        assert "quorum group" in operator.ctl(alpha, "group remove kv --yes", 78)
        wait_no_findings(alpha)

        lose_host(beta, alpha)
        operator.ctl(alpha, "group remove jobs --yes")
        operator.ctl(alpha, "group add jobs", 107)
        operator.ctl(alpha, "group add jobs --force=absent-nodes --yes")
        assert alpha.ctl("put", "other", "new", group="jobs").rc == 0
        operator.systemctl(beta, "start", "assent-agent", "assentd")
        for _ in range(2):
            wait_for(
                lambda: beta.ctl("get", "--level", "local", "other", group="jobs").rc == 0,
                60,
                "the node to receive the new group",
                interval=0.2,
            )
            wait_no_findings(alpha, beta)
            assert beta.ctl("get", "--level", "local", "job", group="jobs").rc == 105
            assert len(glob.glob(f"{beta.state_directory}/jobs.removed-*/state-a")) == 1
            operator.systemctl(beta, "restart", "assentd")


def test_repeated_commands_do_not_bootstrap_an_empty_disk():
    with fresh_hosts(1) as (operator, _, alpha):
        operator.ctl(alpha, "cluster create")
        operator.ctl(alpha, "group add jobs")
        alpha.daemon.stop()
        alpha.run("mount", "-t", "tmpfs", "empty", "/var/lib/assent")
        alpha.daemon.start()
        wait_for(alpha.status, 30, "assentd to start")
        operator.ctl(alpha, "cluster create")
        assert "settings-quorum" in operator.ctl(alpha, "-t 3 group add jobs", 106)
        assert not alpha.status()["cluster_id"]


def test_node_that_is_cut_off_makes_no_change():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "group add jobs")
        operator.cluster.switch.cut(2)
        wait_for(lambda: not beta.status()["can_write"], 30, "the node to notice the cut")
        assert "settings-quorum" in operator.ctl(beta, "-t 3 group remove jobs --yes", 106)


def test_corosync_conf_of_another_tool_is_never_written():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, gamma):
        cluster = operator.cluster
        cluster.write_conf(nodes=[1, 2], quorum="two_node: 1")
        jobs.reinstall_host(operator, gamma)
        for host in (alpha, beta):
            host.write_secret("authkey", bytes(256))
        assert "not running" in operator.ctl(alpha, "cluster create", 1)
        cluster.start_corosync([1, 2])
        conf, pids = alpha.read_conf(), [alpha.corosync.pid, beta.corosync.pid]
        operator.ctl(alpha, "cluster create")
        assert not alpha.status()["cluster_id"]
        wait_for(lambda: "cluster join" in alpha.status()["reason"], 30, "the advice to join")
        for command in ("put color red", "group add jobs"):
            text = operator.ctl(alpha, command, 106)
            assert "cluster join" in text and "repair" not in text and "restore" not in text, text
        operator.join(beta)
        assert beta.put("color", "green").rc == 0
        operator.ctl(beta, "group add jobs")
        assert "pcs cluster node add node3" in operator.join(gamma, code=78)
        operator.run(arbiter, "assent-arbiterctl token\n")
        add = f"arbiter add {arbiter.address} TOKEN"
        assert "two_node" in operator.ctl(alpha, add, 107)
        assert "pcs quorum device add" in operator.ctl(alpha, f"{add} --force=tie-breaker --yes")
        assert alpha.read_conf() == beta.read_conf() == conf
        assert [alpha.corosync.pid, beta.corosync.pid] == pids


def test_agent_queues_a_burst_of_connections_from_one_address():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        operator.ctl(alpha, "cluster create")
        links = [host.namespaces.socket() for host in [beta] * 50 + [alpha]]
        for link in links:
            link.settimeout(20)
            link.connect((alpha.address, 5406))

        def finish(link):
            with link:
                link.shutdown(socket.SHUT_WR)
                while link.recv(100):
                    pass

        # The agent accepts in order, so it has then seen all connections of the burst.
        finish(links.pop())
        assert not select.select(links[-1:], [], [], 0)[0], "the last connection was dropped"
        for link in links:
            finish(link)
