"""Tests the names of nodes, hosts and arbiters in commands, advice and logs."""

import os
import re

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.installer import (
    boot,
    fresh_hosts,
    lose_host,
    power_off,
    set_up_pair,
    wait_no_findings,
)

pytestmark = pytest.mark.time_limit(300)


def test_remote_commands_accept_and_print_names():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "config set client_port=5408")
        operator.ctl(alpha, "group add news application=subscribers")
        operator.run(alpha, "umask 077; assentctl key add a --admin kv --admin news >/run/key\n")

        def ctl(command, code=0):
            return operator.ctl(
                alpha, f"-s {alpha.address}:5408 --key-file /run/key {command}", code
            )

        assert "to node2" in ctl("master move node2")
        assert "available: node1, node2" in ctl("put k v --acks node1,typo", 64)
        assert alpha.get("k") is None
        assert '"node":2' in ctl("-o json put k v --acks 1,node2")
        assert re.match(r"node\d, epoch", ctl("master"))
        assert re.search(r"kv +kv +node\d\n +news +subscribers +node\d\n$", ctl("group list"))
        assert arbiter.address in ctl("arbiter list")
        assert ctl("completion nodes").split() == ["node1", "node2"]
        assert " node2 " in operator.ctl(beta, "lock job -- assentctl lock --list")
        assert "\tnode2\t" in operator.ctl(beta, "-g news -t 3 subscribe --acknowledge reader")
        lose_host(beta, alpha)
        assert "node2 is still in the group" in ctl("-t 1 -g kv wait gone node2", 124)
        ctl("-g news wait writable")
        ctl("-g news send --acks none hello")
        wait_for(
            lambda: re.search("node2 +reader +absent", ctl("-g news member list")), 30, "a row"
        )
        assert "backlog: " in ctl("-g news status")
        ctl("-g news member forget --node node2 reader")
        assert "_settings" not in operator.ctl(alpha, "cluster remove node2 --yes")
        ctl("wait gone node2")


def test_failover_is_logged_briefly_with_the_name_of_the_lost_host():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "master move 1")
        known = len(beta.daemon.log_tail(0))
        lose_host(alpha, beta)
        log = "".join(beta.daemon.log_tail(0)[known:])
        print(log)
        assert log.count("node1 is offline") == 1 and log.count("\n") <= 15


def test_node_that_boots_first_names_the_missing_node_and_suggests_no_recovery():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        operator.ctl(alpha, "cluster create")
        operator.join(beta)
        power_off(alpha, beta)
        boot(operator, alpha)
        wait_for(lambda: "(offline)" in alpha.status()["reason"], 30, "the outage")
        for command in ("put k v", "group add jobs"):
            text = operator.ctl(alpha, command, 106)
            assert "node2" in text and "recover" not in text, text
        assert "_settings" not in operator.ctl(alpha, "repair recover --dry-run")


def test_host_with_the_name_of_a_node_joins_after_following_the_advice():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        operator.ctl(alpha, "cluster create --name first")
        for host_name, option in (("first", ""), ("first", "--name b"), ("first.lan", "--name b")):
            beta.run("hostname", host_name)
            assert "set-hostname" in operator.join(beta, option, 108)
        # The first node's corosync would take an entry with this name for its own.
        beta.run("hostname", "node1")
        assert "another name with --name" in operator.join(beta, code=108)
        operator.join(beta, "--name second")
        operator.ctl(alpha, "master move second")


def test_replacement_has_the_same_name_and_another_address():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, spare):
        set_up_pair(operator, arbiter)
        lose_host(beta, alpha)
        spare.run("hostname", "node2")
        operator.join(spare, "-t 30 --replace --yes")
        wait_no_findings(alpha, spare)
        assert alpha.read_conf() == spare.read_conf()


def test_key_stays_in_use_if_an_address_replaces_the_name_of_an_arbiter():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        for host in (alpha, beta):
            operator.run(host, f"echo {arbiter.address} third >h; mount --bind h /etc/hosts\n")
        operator.ctl(alpha, "cluster create")
        operator.join(beta)
        to_address = f"--instead-of third {arbiter.address}"
        for arguments in ("third", to_address, f"--instead-of {arbiter.address} third", to_address):
            operator.run(arbiter, "assent-arbiterctl token\n")
            assert "Delete" not in operator.ctl(alpha, f"-t 30 arbiter add {arguments} TOKEN")
        assert "ALARM" not in "".join(alpha.daemon.log_tail(0))
        lose_host(alpha, beta)
        boot(operator, alpha)
        operator.ctl(alpha, "wait redundant")
        assert "Delete" in operator.ctl(alpha, f"arbiter remove --yes {arbiter.address}")


def test_backups_under_a_former_name_are_pruned_but_not_those_of_another_node():
    with Cluster(2) as cluster:
        cluster.start()

        def back_up(node):
            directory = f"{cluster.directory}/shared"
            return cluster[node].ctl("backup", directory, "--keep", 2, timeout=60).json["file"]

        files = [back_up(2), back_up(1), back_up(1)]
        cluster[1].run("hostname", "alpha.example.org")
        files += [back_up(1), back_up(1)]
        assert [os.path.exists(file) for file in files] == [True, False, False, True, True]
