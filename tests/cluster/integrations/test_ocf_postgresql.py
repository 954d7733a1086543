"""ocf:assent:postgresql with real PostgreSQL. The tests call the agent in place of Pacemaker, so
that they control the order of events. tests/cluster/postgresql-pacemaker adds Pacemaker."""

import contextlib
import glob
import os
import subprocess

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import TOP
from assentcluster.databases import AS_POSTGRES, Databases

SUCCESS, ERROR, NOT_RUNNING, PROMOTED, FAILED_PROMOTED = 0, 1, 7, 8, 9
KEY = "postgresql/db"
DATA = "/var/lib/postgresql/data"
SETTINGS = """\
listen_addresses = '*'
unix_socket_directories = '/run/postgresql'
shared_buffers = 16MB
wal_keep_size = 1GB
wal_retrieve_retry_interval = 200ms
"""


class Instance:
    """PostgreSQL on one host."""

    def __init__(self, host, peer, bindir):
        self.host, self.peer, self.bindir = host, peer, bindir
        self.name = f"node{host.node}"
        host.run("install", "-d", "-o", "postgres", "/var/lib/postgresql", "/var/log/postgresql")

    def run(self, program, *arguments):
        return self.host.run(
            *AS_POSTGRES, "env", "-C", "/", f"{self.bindir}/{program}", *arguments, timeout=120
        ).stdout.strip()

    def append(self, file, text):
        self.host.namespaces.run(["tee", "-a", f"{DATA}/{file}"], input=text)

    def initialize(self):
        self.run("initdb", "--no-sync", "--locale=C", "--auth=trust", DATA)
        self.append("postgresql.conf", SETTINGS)
        self.append("pg_hba.conf", "host replication all samenet trust\n")

    def copy_from_peer(self, directory=DATA):
        self.run(
            "pg_basebackup",
            "--no-sync",
            "--checkpoint=fast",
            "-h",
            self.peer.address,
            "-D",
            directory,
        )

    def call(self, action):
        """Runs an action of the agent, and returns the completed process."""
        environment = dict(
            os.environ,
            PATH=self.host.build.search_path(),
            HA_LOGFACILITY="none",
            OCF_RESOURCE_INSTANCE="db:0",
            OCF_RESKEY_bindir=self.bindir,
            OCF_RESKEY_datadir=DATA,
            OCF_RESKEY_CRM_meta_timeout="240000",
        )
        return self.host.namespaces.run(
            [os.path.join(TOP, "integrations/pacemaker/postgresql"), action],
            env=environment,
            timeout=240,
            check=False,
        )

    def expect(self, action, code=SUCCESS):
        result = self.call(action)
        assert (
            result.returncode == code
        ), f"{action} on {self.name}: exit {result.returncode}, expected {code}: {result.stderr}"
        return result.stderr

    def expect_refusal(self):
        assert "may lack acknowledged commits" in self.expect("promote", ERROR)
        assert self.sql("SELECT pg_is_in_recovery()") == "t"

    def sql(self, *statements):
        return self.run(
            "psql",
            "-XAtq",
            "-h",
            "/run/postgresql",
            "-v",
            "ON_ERROR_STOP=1",
            *(f"--command={statement}" for statement in statements),
        )

    def follow_peer(self, enabled=True):
        conninfo = f"host={self.peer.address}" if enabled else ""
        self.sql(f"ALTER SYSTEM SET primary_conninfo = '{conninfo}'", "SELECT pg_reload_conf()")

    def recorded_nodes(self):
        result = self.host.ctl("get", KEY, as_json=False)
        if result.rc != 0:
            raise ValueError(str(result))
        return [word.split("@")[0] for word in result.out.split()[:2] if word != "-"]

    def monitor_until_recorded(self, *instances):
        def is_recorded():
            self.expect("monitor", PROMOTED)
            return self.recorded_nodes() == [instance.name for instance in instances]

        wait_for(is_recorded, 90, f"the record to name {len(instances)} nodes", interval=0.2)

    def force_record(self):
        result = self.host.ctl("put", KEY, self.name, timeout=30)
        assert result.rc == 0, str(result)

    def start_blocked_insert(self, number):
        """Starts an INSERT, and returns its process once the commit waits for the standby."""
        command = [
            *AS_POSTGRES,
            f"{self.bindir}/psql",
            "-Xq",
            "-h",
            "/run/postgresql",
            "-c",
            f"INSERT INTO rows VALUES({number})",
        ]
        process = subprocess.Popen(self.host.namespaces.command(command), stderr=subprocess.DEVNULL)
        wait_for(
            lambda: self.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"),
            60,
            "the commit to wait for the standby",
            interval=0.1,
        )
        return process

    def rows(self):
        return self.sql("SELECT number FROM rows ORDER BY 1").split()


@contextlib.contextmanager
def primary_and_standby():
    """Yields two instances that are both in the record and have the row 1."""
    bindirs = [os.path.dirname(path) for path in glob.glob("/usr/lib/postgresql/*/bin/initdb")]
    if not bindirs:
        pytest.skip("PostgreSQL is not installed")
    with Cluster(2) as cluster, contextlib.ExitStack() as cleanup:
        cluster.start()
        for host in cluster:
            cleanup.callback(Databases(cluster).kill_all, host.node)
        instance1, instance2 = (
            Instance(cluster[node], cluster[3 - node], max(bindirs)) for node in (1, 2)
        )
        instance1.initialize()
        instance1.expect("monitor", NOT_RUNNING)
        instance1.expect("start")
        instance1.expect_refusal()
        instance1.force_record()
        instance1.expect("promote")
        instance1.sql("CREATE TABLE rows(number int)", "INSERT INTO rows VALUES(1)")
        instance2.copy_from_peer()
        instance2.expect("start")
        instance2.follow_peer()
        instance2.expect_refusal()
        instance1.monitor_until_recorded(instance1, instance2)
        yield instance1, instance2


@pytest.mark.time_limit(300)
def test_record_changes_before_a_commit_that_the_standby_lacks():
    with primary_and_standby() as (instance1, instance2):
        instance2.follow_peer(False)
        instance2.expect("stop")
        insert = instance1.start_blocked_insert(2)

        # The record cannot change without a majority, so the commit must keep waiting.
        instance2.host.daemon.stop(30)
        instance1.expect("monitor", PROMOTED)
        assert insert.poll() is None and instance1.sql("SHOW synchronous_standby_names")
        instance2.host.daemon.start()
        instance1.monitor_until_recorded(instance1)
        instance1.expect("monitor", PROMOTED)
        assert insert.wait(60) == 0

        # Both restart, the stale one first. The primary has crashed.
        instance1.run("pg_ctl", "stop", "--mode=immediate", "-D", DATA)
        instance2.expect("start")
        instance2.expect_refusal()
        instance1.expect("start")
        instance1.expect("promote")
        instance2.follow_peer()
        instance1.monitor_until_recorded(instance1, instance2)
        instance1.expect("demote")
        instance2.expect("promote")
        instance1.expect_refusal()
        assert instance2.rows() == ["1", "2"]


@pytest.mark.time_limit(300)
def test_old_primary_acknowledges_nothing_after_a_promotion():
    """The old primary is not fenced here."""
    with primary_and_standby() as (instance1, instance2):
        instance1.sql("INSERT INTO rows VALUES(2)")
        instance2.expect("promote")
        insert = instance1.start_blocked_insert(3)
        instance1.expect("monitor", FAILED_PROMOTED)
        instance1.expect("demote")
        assert insert.wait(60) != 0
        instance1.expect_refusal()
        assert instance2.rows() == ["1", "2"]

        # Its WAL has diverged, so it must not be added although it connects again and again.
        instance1.follow_peer()
        wait_for(
            lambda: "forked off"
            in instance1.host.run("cat", "/var/log/postgresql/db-startup.log").stdout,
            60,
            "the divergence to be logged",
        )
        instance2.expect("monitor", PROMOTED)
        assert instance2.recorded_nodes() == [instance2.name]


@pytest.mark.time_limit(300)
def test_restored_standby_is_promoted_only_by_force():
    """The record still names the node when its data directory is replaced by an older backup."""
    with primary_and_standby() as (instance1, instance2):
        instance2.copy_from_peer(f"{DATA}.backup")
        assert "assent-id" not in instance2.host.run("ls", f"{DATA}.backup").stdout
        instance1.sql("INSERT INTO rows VALUES(2)")
        instance1.expect("stop")
        instance2.expect("stop")
        instance2.host.run("sh", "-ec", f"rm -r {DATA}; mv {DATA}.backup {DATA}", timeout=60)
        instance2.expect("start")
        assert instance2.recorded_nodes() == [instance1.name, instance2.name]
        instance2.expect_refusal()

        instance2.force_record()
        instance2.expect("promote")
        instance2.sql("INSERT INTO rows VALUES(3)")
        assert instance2.rows() == ["1", "3"]
        instance1.expect("start")
        instance1.expect_refusal()
