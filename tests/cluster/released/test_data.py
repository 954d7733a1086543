"""Opens the data that each release has stored, compares every value, and writes again.

data/README.md describes the fixtures.
"""

import json
import lzma
import pathlib

import pytest

from assentcluster import Build, etcd, wait_for
from assentcluster.released import kv, observation
from assentcluster.released.hosts import DATA, MACHINES, TIMEOUT_S, TOPOLOGIES, compute_checksum
from assentcluster.released.hosts import call, create_site, ctl, read_status, run_worker, write
from assentcluster.released.observation import assert_same

pytestmark = pytest.mark.ci

# Add a line for each new release. Never change or delete one: see data/README.md.
CHECKSUMS = {"1.0.0-rc1": "7a4b77ab3ed3493b2519a58d97f44e8d7e8111d6b3fde60667087fa539e97599"}
YEAR_S = 365 * 86400
RESTORE = ("restore", "--yes", "--force=other-cluster,unknown-leases,unsaved-data,lasting-leases")

needs_all_parts = pytest.mark.skipif(
    any(map(Build().is_omitted, ("machine", "etcd"))),
    reason="the fixtures need state machines and assent-etcd",
)
each_release = pytest.mark.parametrize("release", CHECKSUMS)
each_topology = pytest.mark.parametrize("topology", TOPOLOGIES)


class Fixture:
    def __init__(self, release, topology):
        self.directory = DATA / release / topology
        values = json.loads((self.directory / "values.json").read_bytes())
        self.inputs, self.arbiters = values["inputs"], values["arbiters"]
        self.sections = values["sections"]

    def unpack(self, name, host):
        """Decompresses a file for `host`, and returns its path."""
        path = pathlib.Path(host.directory, name)
        path.write_bytes(lzma.decompress((self.directory / f"{name}.xz").read_bytes()))
        return str(path)

    def get(self, section, host):
        values = self.sections[section]
        return values[0 if len(values) == 1 else host.node - 1]

    def compare(self, hosts, sections):
        unchecked = set(sections)
        for name, values in observation.observe(hosts, self.inputs, sections):
            for host, value in zip(hosts, values):
                assert_same(self.get(name, host), value, f"{name} on node {host.node}")
            unchecked.remove(name)
        assert not unchecked, f"no function observes the recorded sections {unchecked}"


def write_store(site, fixture):
    first, last = site.hosts[0], site.hosts[-1]
    recorded = fixture.get("store", first)
    numbers = [item["version"] for item in recorded["keys"]]
    numbers += [lease["fencing_number"] or 0 for lease in recorded["leases"]]
    highest = max(map(int, numbers))
    [color] = (item for item in recorded["keys"] if item["key"] == etcd.text("color"))

    ctl(last, "kv", "txn", "-", input=f"if version color {color['version']}\nput color black\n")
    assert ctl(first, "kv", "get", "color")["value"] == "black"
    # Ending a lease is the only way to see which keys are attached to it.
    for kind, lease in fixture.inputs["leases"].items():
        ctl(last, "kv", "lock", "--no-wait", "--ends-with", "session", f"{kind}-lock", code=108)
        ctl(last, "kv", "lease", "end", lease)
    lock = ctl(first, "kv", "lock", "--no-wait", "--ends-with", "session", "boot-lock")
    assert lock["fencing_number"] > highest

    site.wait_settled(["kv"])
    deleted = {etcd.text(f"{kind}-key") for kind in fixture.inputs["leases"]}
    for host in site.hosts:
        versions = {item["key"]: item["version"] for item in kv.query(host, scan={})["entries"]}
        assert versions.keys() == {item["key"] for item in recorded["keys"]} - deleted
        assert int(versions[color["key"]]) > highest
        [heir] = kv.query(host, locks={"prefix": b"session-lock"})["leases"]
        assert heir["terms"]["holder"] == etcd.text("waiter")
        assert int(heir["fencing_number"]) > highest


def write_logbook(site, fixture):
    recorded = fixture.get("logbook", site.hosts[0])
    assert int(write(site.hosts[-1], "logbook", b"new").data) == len(recorded) + 1
    site.wait_settled(["logbook"])
    for host in site.hosts:
        *old, (text, _, _, fencing_number) = observation.observe_logbook(host, None)
        assert (old, text) == (recorded, "new") and fencing_number > recorded[-1][-1]


def write_machines(site, fixture):
    for group in MACHINES:
        notes = fixture.get("machines", site.hosts[0])[group]["state"]["notes"]
        # The repetition on another node returns the result instead of a refusal.
        for host in site.hosts:
            assert call(host, group, "add", "new", "text", key="new")["result"] == len(notes) + 1
        site.wait_settled([group])
        for host in site.hosts:
            current = observation.dump_machine(host, group)["state"]["notes"]
            assert current.pop("new")["text"] == "text" and current == notes


def write_etcd(site, fixture):
    recorded = fixture.get("etcd", site.hosts[0])["keys"]
    client = observation.connect_etcd(site.hosts[-1])
    revision = client.put("app/color", "black")
    assert revision > fixture.get("etcd_history", site.hosts[0])["revision"]
    client.call("lease/revoke", ID=fixture.inputs["etcd_lease"])
    expected = [dict(item) for item in recorded if item["lease"] != fixture.inputs["etcd_lease"]]
    [color] = (item for item in expected if item["key"] == etcd.text("app/color"))
    version = str(int(color["version"]) + 1)
    color.update(value=etcd.text("black"), version=version, mod_revision=str(revision))
    for host in site.hosts:
        keys = observation.connect_etcd(host).call("kv/range", **etcd.EVERYTHING)["kvs"]
        assert_same(expected, observation.pick_each(keys, observation.KEY_FIELDS), "etcd's keys")


def write_news(site, fixture):
    write(site.hosts[-1], "news", b"new")
    for host in site.hosts:
        recorded = fixture.get("backlog", host)
        *old, new = observation.read_backlog(host, len(recorded) + 1)
        assert (old, new["data"]) == (recorded, "new")
        assert new["fencing_number"] > recorded[-1]["fencing_number"]


def write_settings(site, fixture):
    secret = fixture.inputs["client_keys"]["reader"]
    site.hosts[-1].change_settings("kv.write=key:reader,key:writer")
    for host in site.hosts:
        assert observation.try_key(host, secret, "put", "remote", host.node) == 0


def write_again(site, fixture):
    for step in (
        write_store,
        write_logbook,
        write_machines,
        write_etcd,
        write_news,
        write_settings,
    ):
        step(site, fixture)


@pytest.mark.unprivileged
def test_fixtures_are_unchanged():
    checksums = {path.name: compute_checksum(path) for path in DATA.iterdir() if path.is_dir()}
    assert checksums == CHECKSUMS, "a fixture has changed or is not listed; see data/README.md"


@needs_all_parts
@each_topology
@each_release
def test_directories_keep_every_value_and_accept_writes(release, topology):
    fixture = Fixture(release, topology)
    with create_site(*TOPOLOGIES[topology]) as site:
        site.unpack_directories(fixture.directory / "directories.tar.xz")
        # No stored value may expire by the wall clock.
        if topology == "three-nodes":
            site.shift_wall_clocks(20 * YEAR_S)
        for arbiter, records in zip(site.arbiters, fixture.arbiters, strict=True):
            site.operator.systemctl(arbiter, "start", "assent-arbiterd")
            assert_same(records, observation.observe_arbiter(arbiter), "the arbiter's records")
        site.start()
        fixture.compare(site.hosts, fixture.sections)

        write_again(site, fixture)
        assert run_worker(site.hosts[0], 1, "new")[0].endswith(" new")
        for host in site.hosts if site.arbiters else ():
            wait_for(
                lambda host=host: read_status(host, "kv")["arbiters"][0]["up_to_date"],
                TIMEOUT_S,
                f"the arbiter to accept the stored key of node {host.node}",
            )


@needs_all_parts
@each_topology
@each_release
def test_backup_and_export_keep_every_value_and_accept_writes(release, topology):
    fixture = Fixture(release, topology)
    with create_site(1) as site:
        [host] = site.hosts
        backup = fixture.unpack("backup.tar", host)
        site.operator.ctl(host, f"cluster create --backup {backup}")
        site.start_applications()
        site.wait_attached()
        ctl(host, None, *RESTORE, backup)
        site.wait_settled()
        fixture.compare(site.hosts, fixture.sections.keys() - observation.SECTIONS_OF_ONE_HISTORY)
        write_again(site, fixture)

        export = fixture.unpack("etcd-export.db", host)
        command = f"assent-etcd import --yes --force=lasting-leases --snapshot {export}\n"
        site.operator.run(host, command)
        site.wait_settled(["etcd"])
        fixture.compare(site.hosts, ["etcd"])
        write_etcd(site, fixture)
