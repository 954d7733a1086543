"""Runs Patroni and PostgreSQL on two hosts, set up with the commands in doc/how-to/patroni.md."""

import os
import re
import subprocess
from contextlib import contextmanager

from .build import TOP
from .databases import AS_POSTGRES, NAMES, Databases
from .etcd import Client, Server, text
from .jobs import reinstall_host
from .process import Process
from .runbook import Operator, sections
from .wait import wait_for

DOCUMENT = os.path.join(TOP, "doc/how-to/patroni.md")
# Simulates the installation of the packages. Each host has its own uid for the user postgres,
# because all hosts share one PID namespace.
PACKAGES = """\
mkdir -p /etc/assent-etcd /etc/patroni /var/lib/assent-etcd /var/lib/postgresql
mkdir -p /run/postgresql /run/bin
sed -i '/^assent-etcd:/d; /^postgres:/d' /etc/passwd
printf '%s\\n' assent-etcd:x:0:0::/:/usr/sbin/nologin \
"postgres:x:$1:$1::/var/lib/postgresql:/bin/sh" >>/etc/passwd
chown postgres /var/lib/postgresql /run/postgresql"""


class Administrator(Operator):
    """Follows doc/how-to/patroni.md, with the addresses of the test's hosts."""

    def __init__(self, lab):
        super().__init__(lab.cluster)
        self.lab = lab
        self.names = {host.address: host for host in (*lab.cluster, lab.arbiter)}

    def steps(self, title, count):
        blocks = sections(DOCUMENT)
        if title not in blocks:
            return super().steps(title, count)
        assert (
            len(blocks[title]) == count
        ), f'patroni.md, "{title}" has {len(blocks[title])} command blocks, expected {count}'
        addresses = (
            blocks["Install"][0]
            .replace("192.0.2.3", self.lab.arbiter.address)
            .replace("192.0.2.", "10.77.0.")
        )
        prelude = f"{addresses}export LC_ALL=C.UTF-8\n"
        return [
            lambda host, block=block: self.run(host, prelude + block, deadline=120)
            for block in blocks[title]
        ]

    def systemctl(self, host, verb, *units):
        units = [unit for unit in units if unit != "assent-etcd.socket"]
        lab_units = [unit for unit in units if unit in self.lab.units[host.node]]
        if set(units) - set(lab_units) - {"--now"}:
            super().systemctl(host, verb, *(unit for unit in units if unit not in lab_units))
        for unit in lab_units:
            process = self.lab.units[host.node][unit]
            if verb in ("stop", "disable", "restart"):
                process.stop(60)
            if verb in ("start", "restart") or (verb == "enable" and "--now" in units):
                process.start()


class Lab(Databases):
    """The Patroni test environment.

    Use it as a context manager, nested inside those of the cluster and the arbiters.
    """

    def __init__(self, cluster, arbiters):
        super().__init__(cluster)
        self.arbiters, self.arbiter = arbiters, arbiters[0]
        self.administrator = Administrator(self)
        self.synchronous = True
        # The dynamic settings of Patroni that change_settings() has set.
        self.settings = {}
        # The token of etcd's user root while authentication is enabled.
        self.store_token = None
        # Patroni's settings for the name and the password.
        self._login = None
        self.units, self.log_lines = {}, {}
        self.uids = {host.node: 1_000_000 + 4 * os.getpid() + host.node for host in cluster}
        for host in cluster:
            host.run("sh", "-ec", PACKAGES, "sh", str(self.uids[host.node]))
            self.units[host.node] = {
                "assent-etcd": Server(host, options=()),
                "patroni": Process(
                    "patroni",
                    host.namespaces,
                    ["unshare", "--ipc", *AS_POSTGRES, "patroni", "/etc/patroni/config.yml"],
                    f"{host.directory}/log/patroni.log",
                    env={"HOME": "/var/lib/postgresql", "LC_ALL": "C.UTF-8"},
                ),
                "etcd": self._etcd(host, f"{host.directory}/log/etcd.log"),
            }
        self.third_etcd = self._etcd(self.arbiter, f"{cluster.directory}/etcd.log")
        self.on_etcd = False

    def _etcd(self, host, log):
        members = ",".join(
            f"{member.address}=http://{member.address}:2380"
            for member in (*self.cluster, self.arbiter)
        )
        url = f"http://{host.address}"
        return Process(
            "etcd",
            host.namespaces,
            [
                "etcd",
                "--name",
                host.address,
                "--data-dir",
                "/var/lib/etcd",
                "--initial-cluster",
                members,
                "--listen-peer-urls",
                f"{url}:2380",
                "--initial-advertise-peer-urls",
                f"{url}:2380",
                "--listen-client-urls",
                "http://0.0.0.0:2379",
                "--advertise-client-urls",
                f"{url}:2379",
            ],
            log,
        )

    def __enter__(self):
        return self

    def __exit__(self, failed, *_):
        self.third_etcd.kill()
        for node in NAMES:
            self.kill_all(node)
            for unit in self.units[node].values() if failed else ():
                print(f"==== {unit.log}\n" + "".join(unit.log_tail(25)))
        for units in self.units.values():
            units["assent-etcd"].assert_no_crash()

    # Setup

    def install_store(self):
        _, create, join, create_token, add_arbiter, *_ = self.administrator.steps("Install", 8)
        self.on_etcd = False
        self.arbiter.daemon.start()
        for host in self.cluster:
            reinstall_host(self.administrator, host)
        create(self.cluster[1])
        join(self.cluster[2])
        create_token(self.arbiter)
        add_arbiter(self.cluster[1])

    def install_etcd(self):
        self.on_etcd = True
        for process in (self.third_etcd, *(units["etcd"] for units in self.units.values())):
            process.start()
        Client(self.cluster[1]).wait_ready()

    def install_patroni(self):
        *_, configure, start, show = self.administrator.steps("Install", 8)
        configure(self.cluster[1])
        for host in self.cluster:
            start(host)
        self.sql(self.wait_healthy(), "CREATE TABLE rows(node int, number bigint)")
        assert re.search("(?s)Leader.*Standby|Standby.*Leader", show(self.cluster[1]))
        password = re.search(
            'password: "(.*?)"', self.cluster[1].run("cat", "/etc/patroni/config.yml").stdout
        )[1]
        self.start_writers(password)

    def change_settings(self, settings):
        """Changes Patroni's dynamic settings, and waits until the leader's lease has their TTL."""
        self.patronictl(1, "edit-config", "--force", *(f"-s{k}={v}" for k, v in settings.items()))
        self.settings = settings
        store = Client(self.cluster[1], token=self.store_token)

        def are_applied():
            [leader] = store.call("kv/range", key=text("/service/main/leader"))["kvs"]
            lease = store.call("lease/timetolive", ID=leader["lease"])
            return int(lease["grantedTTL"]) == settings["ttl"] and (
                not settings["failsafe_mode"] or store.get("/service/main/failsafe")
            )

        wait_for(are_applied, 60, "Patroni to apply its settings", interval=0.5)

    def connect_patroni_to_both_stores(self):
        """Makes each Patroni choose between both instances of assent-etcd, as remote clients do."""
        configure, restart, enable = self.administrator.steps("Clients on other hosts", 3)
        configure(self.cluster[1])
        addresses = ",".join(f"{host.address}:2379" for host in self.cluster)
        password = self.cluster[1].run("cat", "/etc/assent-etcd/patroni.password").stdout.strip()
        for host in self.cluster:
            restart(host)
            Client(host).wait_ready()
            host.run("install", "-m", "644", "/etc/assent-etcd/server.crt", "/etc/patroni")
        self._login = f'username: patroni, password: "{password}"'
        self._set_patroni_store(f'{{host: "127.0.0.1:2379", use_proxies: true, {self._login}}}')
        enable(self.cluster[1])
        root_password = self.cluster[1].run("cat", "/etc/assent-etcd/root.password").stdout.strip()
        self.store_token = Client(self.cluster[1]).log_in("root", root_password).token
        self.wait_healthy()
        self._set_patroni_store(
            f'{{hosts: "{addresses}", protocol: https, cacert: /etc/patroni/server.crt, '
            f"{self._login}}}"
        )

    def connect_patroni_to_local_store(self):
        self._set_patroni_store(f'{{host: "127.0.0.1:2379", use_proxies: true, {self._login}}}')
        store = Client(self.cluster[1], token=self.store_token)
        store.call("auth/disable")
        for name in ("root", "patroni"):
            store.call("auth/user/delete", name=name)
            store.call("auth/role/delete", role=name)
        self.store_token = None

    def _set_patroni_store(self, settings):
        """Replaces the section etcd3 with one line of YAML, and restarts each Patroni."""
        # PostgreSQL keeps running while Patroni is paused, so the primary does not change.
        self.patronictl(1, "pause", "--wait")
        for host in self.cluster:
            host.run("sed", "-i", f"/^etcd3:/{{n;s|.*|  {settings}|}}", "/etc/patroni/config.yml")
            self.administrator.systemctl(host, "restart", "patroni")
            url = f"http://{host.address}:8008/health"
            wait_for(
                lambda: host.run("curl", "-fs", "--noproxy", "*", url, check=False).stdout,
                60,
                f"Patroni to start on node {host.node}",
                interval=0.5,
            )
        wait_for(lambda: "Leader" in self.patronictl(1, "list"), 60, "a leader", interval=1)
        self.patronictl(1, "resume", "--wait")
        self.restore_synchronous_replication()

    def restore_synchronous_replication(self):
        if self.store_token:
            store = Client(self.cluster[1], token=self.store_token)
            store.call("kv/deleterange", key=text("/service/main/sync"))
            return
        [delete_record] = self.administrator.steps("Restore synchronous replication", 1)
        delete_record(self.cluster[1])

    # Inspection

    def find_selected_store(self, node):
        """Returns the host of the store that the Patroni of `node` has selected most recently."""
        log = "".join(self.units[node]["patroni"].log_tail(10**6))
        address = re.findall(r"Selected new etcd server https://([\d.]+)", log)[-1]
        return self.administrator.names[address]

    def mark_logs(self):
        """Records the current length of each Patroni's log in `log_lines`."""
        self.log_lines = {
            node: len(self.units[node]["patroni"].log_tail(10**6)) for node in NAMES
        }

    def read_new_log(self, node):
        """Returns the lines that the Patroni of `node` has logged since mark_logs()."""
        return "".join(self.units[node]["patroni"].log_tail(10**6)[self.log_lines[node] :])

    def status(self, node):
        return self.cluster[node].ctl("status", group="etcd", timeout=2, limit=30).json

    def patronictl(self, node, *arguments):
        return (
            self.cluster[node]
            .namespaces.run(
                ["patronictl", "-c", "/etc/patroni/config.yml", *arguments],
                timeout=120,
                env=dict(os.environ, LC_ALL="C.UTF-8"),
            )
            .stdout
        )

    def _check_store(self, primary):
        """Raises ValueError unless the store can lose either host."""
        master = self.status(primary)["master"] or primary
        status = self.status(master)
        observed = (
            status["master"],
            status["in_sync"],
            status["voter_changes"],
            status["arbiters"][0]["up_to_date"],
        )
        if observed != (master, [1, 2], [], True):
            raise ValueError(f"the store is degraded: {status}")
        return True

    def wait_store_healthy(self, primary):
        wait_for(lambda: self._check_store(primary), 180, "both stores to be in sync", interval=1)

    def wait_healthy(self):
        """Waits until the cluster is healthy and returns the primary's node.

        The replica must be streaming, Patroni must have recorded that, and the store must tolerate
        the loss of either host.
        """

        def find_healthy_primary():
            [primary] = [
                node for node in NAMES if self.sql(node, "SELECT pg_is_in_recovery()") == "f"
            ]
            if (
                self.sql(primary, "SELECT state, sync_state FROM pg_stat_replication")
                != f"streaming|{'sync' if self.synchronous else 'async'}"
            ):
                raise ValueError(f"the replica does not stream from node {primary}")
            store = Client(self.cluster[primary], token=self.store_token)
            if store.get("/service/main/leader") != NAMES[primary] or '"running"' not in store.get(
                f"/service/main/members/{NAMES[3 - primary]}"
            ):
                raise ValueError("Patroni has not recorded the leader and the replica yet")
            if self.synchronous and f'"sync_standby":"{NAMES[3 - primary]}"' not in store.get(
                "/service/main/sync"
            ):
                raise ValueError("the replica is not the synchronous standby yet")
            if self.settings.get("failsafe_mode") and f'"{NAMES[3 - primary]}"' not in store.get(
                "/service/main/failsafe"
            ):
                raise ValueError("the primary has not listed the replica for failsafe mode yet")
            if not self.on_etcd:
                self._check_store(primary)
            return primary

        return wait_for(find_healthy_primary, 180, "a primary with a replica", interval=1)

    # Faults

    def move_master(self, node):
        result = self.cluster[node].ctl("master", "move", node, group="etcd", timeout=30)
        assert result.rc == 0, str(result)
        self.wait_store_healthy(node)

    @contextmanager
    def slow_disks(self, nodes, seconds):
        """Delays each sync of the store on `nodes` with strace, because etcd ignores the shim."""
        processes = [self.units[node]["etcd" if self.on_etcd else "assent-etcd"] for node in nodes]
        processes += [self.cluster[node].daemon for node in nodes if not self.on_etcd]
        calls = "fsync,fdatasync"
        with subprocess.Popen(
            ["strace", "-fqq", "-o/dev/null", f"-etrace={calls}"]
            + [f"-einject={calls}:delay_enter={int(seconds * 1e6)}"]
            + [f"-p{process.pid}" for process in processes]
        ) as tracer:
            try:
                yield
                assert tracer.poll() is None, "strace could not delay the syncs"
            finally:
                tracer.terminate()

    def boot(self, node, still_off=(), with_patroni=True):
        """Reconnects all hosts except `still_off` and starts the stopped services of `node`."""
        host, units = self.cluster[node], self.units[node]
        self.cluster.switch.heal()
        for other in still_off:
            self.cluster.switch.cut(other)
        store = (
            [units["etcd"]] if self.on_etcd else [host.corosync, host.daemon, units["assent-etcd"]]
        )
        patroni = [units["patroni"]] if with_patroni else []
        for process in (*store, *patroni, self.writers[node]):
            if not process.alive:
                process.start()
