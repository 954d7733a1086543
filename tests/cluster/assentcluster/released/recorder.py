"""Records the fixtures of a release with the build in $ASSENT_BUILD.

Usage, as root in tests/cluster: /usr/bin/python3 -B -m assentcluster.released.recorder RELEASE

The recorder fills a cluster, backs it up, pauses all processes and copies their directories. It
then lets the same processes continue, and observes the expected values on them.
"""

import json
import lzma
import pathlib
import shutil
import subprocess
import sys
import tempfile

from .. import Build, etcd, jobs
from ..corosync_conf import assent_conf
from ..wait import wait_for
from . import kv, observation
from .observation import CLIENT_PORT, SHORT_TIMERS, assert_same, dump_machine
from .hosts import ATTACHED_GROUPS, DATA, GROUPS, MACHINES, TIMEOUT_S, TOPOLOGIES
from .hosts import call, compute_checksum, create_site, ctl, read_status, request, run_worker, write

# The ledgers are small so that they are compacted soon. The master timeout is the longest that fits
# the quorum device of a pair.
INITIAL_SETTINGS = """\
max_write_bytes: 512k
ledger_segment_bytes: 1M
ledger_retain_bytes: 1M
master_timeout_ms: 1400
"""
SETTINGS = (
    f"client_port={CLIENT_PORT}",
    "kv.status=nobody",
    "assent-etcd.history_retention_s=0",
    "assent-etcd.quota_bytes=100M",
    f"assent-etcd.timeout_ms={TIMEOUT_S * 500}",
)
BALLAST = "ballast " * 50_000
WEEK_S = 7 * 86400
# The time in which the recorder must get from the checkpoints to the copy.
SHORT_TIMER_S = 7


def compress(source, destination):
    destination.write_bytes(lzma.compress(source.read_bytes(), preset=9 | lzma.PRESET_EXTREME))


def list_fields(value):
    """Yields the key and the value of each field in a JSON value, at any depth."""
    if isinstance(value, dict):
        yield from value.items()
        value = list(value.values())
    for item in value if isinstance(value, list) else ():
        yield from list_fields(item)


class Recorder:
    def __init__(self, site):
        self.site, self.first, self.last = site, site.hosts[0], site.hosts[-1]
        # The secrets, positions and requests with which clients return to the stored data.
        self.inputs = {"idempotent_calls": [], "identified_writes": [], "client_keys": {}}
        # The outcomes of the first attempts, which each repetition must report again.
        self.outcomes = {"repeated_calls": [], "repeated_writes": []}
        # The path of the backup on the first node, and list_tables() after the stores were saved.
        self.backup = self.tables = None

    def record(self, directory):
        self.create_cluster()
        self.add_client_keys()
        self.fill_machines()
        self.write_identified("compacted")
        self.compact_ledgers()
        self.inputs["position"] = ctl(self.first, "kv", "scan")["position"]
        self.fill_store()
        self.fill_etcd()
        self.fill_backlogs()
        self.save_stores()
        self.write_unsaved_entries()
        self.back_up()
        arbiters = self.copy_directories(directory)

        self.site.start_applications([self.last])
        self.site.wait_settled()
        sections = dict(observation.observe(self.site.hosts, self.inputs))
        self.verify_observations(sections)
        # A section has one value if that is the same on all nodes.
        expected = {
            name: values[:1] if values.count(values[0]) == len(values) else values
            for name, values in sections.items()
        }
        values = {"inputs": self.inputs, "arbiters": arbiters, "sections": expected}
        (directory / "values.json").write_text(json.dumps(values, indent=1) + "\n", "ascii")

    def create_cluster(self):
        site, first = self.site, self.first
        first.write_assent_conf(assent_conf(INITIAL_SETTINGS))
        site.operator.ctl(first, "cluster create released")
        for host in site.hosts[1:]:
            site.operator.join(host)
        for arbiter in site.arbiters:
            site.operator.systemctl(arbiter, "start", "assent-arbiterd")
            jobs.add_arbiter(site.operator, arbiter)
        for group in GROUPS[1:]:
            kind = "attached" if group in ATTACHED_GROUPS else "subscribers"
            options = [] if group == "etcd" else [f"application={kind}"]
            ctl(first, None, "group", "add", "--yes", group, *options)
        first.change_settings(*SETTINGS)
        self.select_version(1)
        site.start_applications()
        site.wait_settled()

    def select_version(self, version):
        for (_, group), process in self.site.applications.items():
            if group in MACHINES:
                process.argv[-1] = str(version)

    def add_client_keys(self):
        def change(*arguments):
            result = self.first.ctl("key", *arguments, "--yes", as_json=False, timeout=TIMEOUT_S)
            assert result.rc == 0, str(result)
            return result.out

        self.inputs["client_keys"] = {
            "reader": change("add", "--read", "kv", "reader"),
            "writer": change("add", "--write", "kv", "--read", "news", "writer"),
            "rotated writer": change("rotate", "writer"),
            "revoked": change("add", "--write", "kv", "revoked"),
        }
        change("revoke", "revoked")

    def call_idempotent(self, group, key, method, *arguments, code=0):
        fields = dict(group=group, key=key, method=method, arguments=arguments, code=code)
        self.inputs["idempotent_calls"].append(fields)
        outcome = observation.send_idempotent_call(self.first, **fields)
        self.outcomes["repeated_calls"].append(outcome)

    def fill_machines(self):
        """Fills the first version of each class, and switches to the second."""
        for group in MACHINES:
            ctl(self.first, group, "machine", "keys", "--min-age", 7200, "--total-mib", 300)
            call(self.first, group, "fill", 3)
            call(self.last, group, "add", "version 1", "grüße")
            call(self.first, group, "schedule", "once", WEEK_S, False)
            call(self.first, group, "schedule", "periodic", 2 * WEEK_S, True)
            self.call_idempotent(group, "result", "add", "idempotent", "in the checkpoint")
            self.call_idempotent(group, "refusal", "add", "version 1", "again", code=108)
            assert dump_machine(self.first, group)["version"] == 1
        self.select_version(2)
        for (_, group), process in self.site.applications.items():
            if group in MACHINES:
                assert process.stop() == 0
                process.start()
        self.site.wait_settled(MACHINES)
        for group in MACHINES:
            wait_for(
                lambda group=group: not self.first.ctl("machine", "upgrade", group=group).rc,
                TIMEOUT_S,
                f"the switch of {group}",
            )
            call(self.last, group, "add", "version 2", "after the switch")
            self.call_idempotent(group, "saved failure", "fail_halfway", "saved", code=1)

    def write_identified(self, label):
        """Sends writes whose clients can repeat them, including one with a stored result."""
        write(self.first, "kv", kv.encode("KvWrite", put={"key": b"label", "value": b"old"}))
        failing = {"key": b"label", "old_value": b"no such value", "new_value": b"new"}
        for group, data in (("kv", kv.encode("KvWrite", cas=failing)), ("logbook", label.encode())):
            client = request(self.first, group, lambda client: client.identity())
            write_id = [client.creation_index, client.random, client.sequence]
            fields = dict(group=group, write_id=write_id, data=data.hex())
            self.inputs["identified_writes"].append(fields)
            outcome = observation.send_identified_write(self.first, **fields)
            self.outcomes["repeated_writes"].append(outcome)
        put = {"key": b"label", "value": label.encode()}
        write(self.first, "kv", kv.encode("KvWrite", put=put))

    def compact_ledgers(self):
        """Writes until all ledgers have dropped the entries that precede this step."""
        first = self.first
        client = etcd.Client(first)
        put = kv.encode("KvWrite", put={"key": b"ballast", "value": BALLAST.encode()})

        def write_ballast(group):
            if group in MACHINES:
                call(first, group, "ignore", BALLAST)
            elif group == "etcd":
                client.put("ballast", BALLAST)
            else:
                write(first, group, put if group == "kv" else BALLAST.encode())

        for group in GROUPS:
            index = read_status(first, group)["index"]["last"]

            def is_compacted(group=group, index=index):
                write_ballast(group)
                hosts = self.site.hosts
                return all(read_status(host, group)["index"]["first"] > index for host in hosts)

            wait_for(is_compacted, TIMEOUT_S, f"the compaction of {group}")
        ctl(first, "kv", "del", "ballast")
        client.call("kv/deleterange", key=etcd.text("ballast"))

    def fill_store(self):
        def store(*arguments, **options):
            return ctl(self.first, "kv", *arguments, **options)

        def send(**operation):
            return write(self.first, "kv", kv.encode("KvWrite", **operation))

        store("put", "color", "red")
        store("cas", "color", "red", "green")
        store("cas", "color", "red", "refused", code=108)
        store("txn", "-", input='put empty ""\nput "\\x00\\xff" "\\xfe\\x00"\nput deleted 1\n')
        store("del", "deleted")
        store("put", "large", "0123456789" * 60)
        ended = store("lease", "grant", "--ttl", WEEK_S)["lease"]
        store("put", "--lease", ended, "expired", "1")
        store("lease", "end", ended)
        store("put", "--lease", WEEK_S - 1, "temporary", "1")
        self.inputs["leases"] = {}
        for number, kind in enumerate(("session", "host", "boot")):
            options = ("--ends-with", kind, "--ttl", WEEK_S - 3600 * number, "--holder", kind)
            host = self.site.hosts[number % len(self.site.hosts)]
            lease = ctl(host, "kv", "lock", "--no-wait", *options, f"{kind}-lock")["lease"]
            store("put", "--lease", lease, f"{kind}-key", "attached")
            self.inputs["leases"][kind] = lease
        store("lease", "renew", self.inputs["leases"]["session"])
        waiter = {"secret": 77, "ttl_ms": WEEK_S * 1000, "holder": b"waiter", "now_ms": 1234567}
        send(open={**waiter, "lock": b"session-lock"})

    def fill_etcd(self):
        client = etcd.Client(self.first)
        client.put("app/color", "red")
        revision = client.put("app/color", "yellow")
        client.call("kv/compaction", revision=revision)
        self.inputs["etcd_compacted_revision"] = revision
        client.put("app/color", "green")
        client.put("other")
        client.put(b"\0\xff", b"\xfe\0")
        # The database keeps a value of this size separately.
        client.put("large", "0123456789" * 110)
        client.put("deleted", "1")
        client.call("kv/deleterange", key=etcd.text("deleted"))
        # Only a lease of more than 300 seconds has a stored deadline.
        client.hold("short-lease", 300)
        self.inputs["etcd_lease"] = client.hold("long-lease", WEEK_S)
        client.call("lock/lock", name=etcd.text("mutex"), lease=self.inputs["etcd_lease"])
        client.add_user("app", "first", "app/")
        client.call("auth/user/changepw", name="app", password="second")
        client.add_user("viewer", "viewer", "", "READ")
        client.enable_auth()
        self.inputs["etcd_logins"] = [["app", "first"], ["app", "second"], ["viewer", "viewer"]]
        self.inputs["etcd_token"] = etcd.Client(self.first).log_in("app", "second").token

    def fill_backlogs(self):
        """Leaves the subscribers of the nodes at different positions."""
        hosts = self.site.hosts
        for host in hosts:
            run_worker(host, 0)
        assert len(run_worker(self.last, 2, "first job", "second job")) == 2
        for host in hosts:
            command = ("-g", "news", "subscribe", "--acknowledge", "--limit", "1", "reader")
            argv = host.namespaces.command([host.build.program("assentctl"), *command])
            with subprocess.Popen(argv, stdout=subprocess.PIPE) as reader:
                assert b"join" in reader.stdout.readline()
                write(host, "news", b"from node %d" % host.node)
                assert reader.wait(TIMEOUT_S) == 0
        write(self.last, "news", b"\0\xff")
        # These lengths include the messages of write_unsaved_entries().
        self.inputs["backlog_lengths"] = {
            "news": [len(hosts) - host.node + 2 for host in hosts],
            "bus": [1 if host is self.last else 3 for host in hosts],
        }

    def list_tables(self):
        """Returns the names of RocksDB's table files, which change whenever a store is saved."""
        return {
            (host.node, store): sorted(pathlib.Path(host.directory, "lib", store).glob("*.sst"))
            for host in self.site.hosts
            for store in ("assent/kv/kv", "assent-etcd/db")
        }

    def save_stores(self):
        """Saves the state of each application, with a short timer in each checkpoint."""
        site = self.site
        site.wait_settled()
        for process in site.applications.values():
            assert process.stop() == 0 or process.name.startswith("logbook"), process.name
        for host in site.hosts:
            site.operator.systemctl(host, "stop", "assentd")
        site.start()
        self.tables = self.list_tables()
        assert all(self.tables.values()), self.tables
        for group in MACHINES:
            call(self.first, group, "schedule", SHORT_TIMERS[0], SHORT_TIMER_S, False)
        site.wait_settled(MACHINES)
        for host, group in site.applications:
            if group in MACHINES:
                ctl(host, group, "machine", "checkpoint")

    def write_unsaved_entries(self):
        """Writes entries that no store saves, and that the last node's applications never see."""
        first = self.first
        for group in ATTACHED_GROUPS:
            self.site.applications[self.last, group].kill()
        self.write_identified("in the ledger")
        ctl(first, "kv", "txn", "-", input="put color blue\ndel empty\n")
        options = ("--ends-with", "session", "--ttl", WEEK_S, "--holder", "unsaved")
        ctl(first, "kv", "lock", *options, "unsaved-lock")
        # This is the number of changes since the end of compact_ledgers().
        self.inputs["change_count"] = 17
        ctl(first, "logbook", "debug", "write", input="rejected", code=109)
        write(first, "logbook", b"after the cancelled write")
        client = observation.connect_etcd(first)
        client.hold("unsaved-lease", 86400)
        client.put("app/color", "blue")
        client.add_user("unsaved", "unsaved", "other")
        self.inputs["etcd_logins"].append(["unsaved", "unsaved"])
        for group in ("news", "bus"):
            write(first, group, b"last message")
        for group in MACHINES:
            self.call_idempotent(group, "failure", "fail_halfway", "replayed", code=1)
            self.call_idempotent(group, "unsaved", "add", "unsaved", "in the ledger")
            call(first, group, "schedule", SHORT_TIMERS[1], SHORT_TIMER_S - 2, False)

    def back_up(self):
        self.backup = ctl(self.first, None, "backup", "/run/backups")["file"]
        program = self.first.build.program("assent-etcd")
        self.first.run(program, "export", self.backup, "--snapshot", "/run/export")

    def copy_directories(self, directory):
        """Copies all directories as of one moment, and returns the arbiters' records."""
        site = self.site
        for group in ATTACHED_GROUPS:
            index = read_status(self.last, group)["index"]
            assert index["applied"] < index["durable"], f"{group} has applied everything: {index}"
        processes = [process for host in site.hosts for process in (host.daemon, host.agent)]
        processes += [process for process in site.applications.values() if process.alive]
        for process in processes:
            process.pause()
        records = [observation.observe_arbiter(arbiter) for arbiter in site.arbiters]
        copy = pathlib.Path(site.cluster.directory, "copy")
        site.copy_directories(copy)
        assert records == [observation.observe_arbiter(arbiter) for arbiter in site.arbiters]
        assert self.list_tables() == self.tables, "a store has saved the last entries"
        for process in processes:
            process.resume()
        self.verify_copy(copy)

        archive = copy.with_suffix(".tar")
        names = sorted(path.name for path in copy.iterdir())
        command = ["tar", "--sort=name", "--numeric-owner", "-cSf", archive, "-C", copy, *names]
        subprocess.run(command, check=True)
        files = {
            "directories.tar.xz": archive,
            "backup.tar.xz": pathlib.Path(self.first.namespaces.path(self.backup)),
            "etcd-export.db.xz": pathlib.Path(self.first.namespaces.path("/run/export")),
        }
        for name, source in files.items():
            assert site.cluster.directory.encode() not in source.read_bytes(), name
            compress(source, directory / name)
        return records

    def verify_copy(self, copy):
        """Checks what the checkpoints and the backup contain, and what only the ledgers do."""
        for group in MACHINES:
            backup = dump_machine(self.first, group, self.backup)
            assert backup["timers"].keys() >= set(SHORT_TIMERS), "a timer has run too early"
            for host in self.site.hosts:
                files = copy / f"node{host.node}/var/lib"
                saved = dump_machine(self.first, group, files / group)
                assert saved["version"] == 2 and saved["state"]["limit_bytes"] == 3072, saved
                assert saved["timers"].keys() == {"once", "periodic", "saved", SHORT_TIMERS[0]}
                notes = saved["state"]["notes"]
                assert notes.keys() == {"version 1", "version 2", "idempotent", "saved"}, notes
                segments = (files / "assent" / group).glob("segment-*")
                assert any(b"replayed" in segment.read_bytes() for segment in segments)
        logbook = (copy / f"node{self.last.node}/var/lib/logbook").read_text("ascii")
        assert "compacted" in logbook and "in the ledger" not in logbook, logbook

    def verify_observations(self, sections):
        """Checks that the observations show everything that the recorder has meant to store."""
        for name, values in sections.items():
            for value in values if not name.endswith("backlog") else ():
                assert_same(self.outcomes.get(name, values[0]), value, name)
        first = {name: values[0] for name, values in sections.items()}
        # A field that is null everywhere is misspelled, or its loss would go unnoticed.
        for name, values in sections.items():
            fields = list(list_fields(values))
            unset = {key for key, _ in fields} - {key for key, value in fields if value is not None}
            assert unset <= {"absent"}, f"{name} never sets {unset}"
        leases = first["store"]["leases"]
        assert [bool(lease["fencing_number"]) for lease in leases].count(True) == 4, leases
        assert {lease["ends_with"] for lease in leases} == {None, "KV_HOST", "KV_BOOT"}, leases
        assert any(lease["lock"] and not lease["fencing_number"] for lease in leases), leases
        assert any(lease["opened_by_txn"] for lease in leases), leases
        assert first["repeated_writes"][0]["current"] == etcd.text("old")
        assert first["store_history"][-1]["key"] == "empty", first["store_history"]
        assert any(change["has_expired"] for change in first["store_history"])
        assert len(first["logbook"]) == 3, first["logbook"]
        for machine in first["machines"].values():
            assert machine["state"]["notes"]["replayed"]["text"] == "first half"
            assert machine["timers"].keys() == {"once", "periodic", "saved", "replayed"}
            assert [fault["count"] for fault in machine["faults"]] == [2], machine["faults"]
            assert machine["keys"] == [{"name": "user:root", "keys": 5}], machine["keys"]
        assert sorted(len(lease["keys"]) for lease in first["etcd"]["leases"]) == [1, 1, 2]
        assert first["etcd"]["is_auth_enabled"] and first["etcd_token"] == "blue"
        codes = first["client_keys"]["exit_codes"]
        assert codes["reader"] == {"read": 0, "write": 77} and codes["revoked"]["read"], codes
        assert codes["writer"] == codes["rotated writer"] == {"read": 0, "write": 108}, codes
        assert all(backlog[-1]["data"] == "last message" for backlog in sections["backlog"])
        assert all(backlog[-1].endswith("last message") for backlog in sections["cpg_backlog"])


def main(release):
    destination = DATA / release
    if destination.exists():
        sys.exit(f"{destination} exists. Fixtures are never regenerated, so choose a new release.")
    command = [Build().program("assentd"), "--version"]
    version = subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()[-1]
    if version.replace("~", "-") != release:
        sys.exit(f"$ASSENT_BUILD has the version {version}. Build the release {release} instead.")
    with tempfile.TemporaryDirectory() as temporary:
        staged = pathlib.Path(temporary, release)
        for topology, counts in TOPOLOGIES.items():
            (staged / topology).mkdir(parents=True)
            with create_site(*counts) as site:
                Recorder(site).record(staged / topology)
        shutil.copytree(staged, destination)
    print(f'Add to CHECKSUMS in test_data.py: "{release}": "{compute_checksum(destination)}"')


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
