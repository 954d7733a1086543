"""The events of the soak test. Each starts with a healthy Site, and follows the runbook."""

import re
import signal
from contextlib import ExitStack, closing

from ..matrix.disks import APPLICATION_DISK
from ..wait import TimedOut
from . import checks, faults
from .clients import CLIENTS
from .load import GROUPS
from .servers import APPLICATIONS

# These are exit codes of assentctl.
INVALID_CONFIGURATION, ALREADY_EXISTS = 78, 108
# The ledgers are small so that they are compacted often.
ASSENT_CONF = f"""\
assent {{
    max_write_bytes: 262144
    ledger_segment_bytes: 1M
    ledger_retain_bytes: 1M
    backlog_limit_bytes: 32M
    client_port: 5408
}}
assent-etcd {{
    directory: {APPLICATION_DISK}/etcd
    history_retention_s: 10
}}
"""


def set_up_cluster(site):
    first = site.nodes[0]
    first.host.write_assent_conf(ASSENT_CONF)
    site.complete(first, "cluster create --etcd --yes")
    site.complete(first, "group add kv")
    site.complete(first, "group add machine application=attached digest_every=64")
    site.complete(first, "group add cpg application=subscribers")
    first.systemctl("enable", "--now", *APPLICATIONS)
    site.complete(first, "-t 60 wait writable")
    add_other_hosts(site, first)


def add_other_hosts(site, member):
    for node in site.list_others(member):
        join(site, node, member)
    if site.needs_arbiter:
        add_arbiter(site, member)


def join(site, node, member, options=""):
    site.load.forget_position(node)
    node.systemctl("enable", "--now", "machine", "cpg")
    site.complete(member, "cluster token")
    site.administer(node, f"cluster join --yes {options}TOKEN")


def add_arbiter(site, node):
    arbiter = site.arbiter.host
    site.clipboard.copy_from(
        site.wait(lambda: arbiter.ctl("token", check=False).stdout, "the arbiter's token")
    )
    site.administer(node, f"arbiter add --yes {arbiter.address} TOKEN")


# ---- Faults without commands


def overlap_faults(site):
    # A power cut comes first, because a full disk cannot be unmounted.
    kinds = sorted(site.rng.sample(faults.TRANSIENT_FAULTS, 3), key=faults.TRANSIENT_FAULTS.index)
    with ExitStack() as stack:
        for fault in kinds:
            stack.enter_context(site.inject(fault, site.rng))
            site.pass_time(site.rng.uniform(0, 5))


def harm_disk(site):
    for kinds in (faults.DISK_FAULTS, faults.TRANSIENT_FAULTS):
        with site.inject(site.rng.choice(kinds), site.rng):
            site.pass_time(site.rng.uniform(0, 6))


def keep_fault(site):
    """Keeps a fault until a node reports it. If the node does not, the fault must be harmless."""
    witness, victim = site.choose_node(), site.choose_victim()
    with site.inject(site.rng.choice((faults.pause, faults.cut_network)), site.rng):
        try:
            site.wait(lambda: checks.find_objections(site, witness), "a report", 20, 1)
        except TimedOut:
            # A CPG program is no replica, so the reports do not cover a paused one.
            faults.signal_processes([node.units["cpg"] for node in site.nodes], signal.SIGCONT)
            checks.check_survival(site, witness, victim)


def restart_applications(site):
    node = site.choose_victim()
    node.systemctl("stop", *APPLICATIONS)
    site.load.wait_progress(site.list_others(node), 60, "writes on the other nodes")
    node.systemctl("start", *APPLICATIONS)


# ---- Routine administration


def inspect(site):
    commands = [
        "status",
        "check",
        "report - >/dev/null",
        "config get",
        "key list",
        "group list",
        "arbiter list",
        "repair bootstrap",
        "-g cpg member list",
        "-g machine machine log --limit 2 >/dev/null",
        "-g machine machine dump >/dev/null",
        "-g machine machine checkpoint",
        "-g machine machine keys",
        "-g machine machine clear",
    ]
    site.rng.shuffle(commands)
    for number, command in enumerate(commands):
        (site.administer if number < 2 else site.complete)(site.choose_node(), command)


def move_masters(site):
    for group in site.rng.sample(GROUPS, 2):
        site.administer(site.choose_node(), f"-g {group} master move")


def drain_and_restart(site):
    node = site.choose_victim()
    site.administer(node, "-t 30 node drain")
    node.systemctl("restart", *faults.choose_some(site.rng, ("assentd", "corosync")))
    # Each attempt is short, because a fault may need a remedy between the attempts.
    site.complete(node, "-t 5 wait redundant")


def drain_and_resume(site):
    node = site.choose_node()
    site.administer(node, "-t 30 node drain")
    site.administer(node, "node resume")


def change_settings(site):
    node, value = site.choose_node(), f"user:soak{site.rng.randrange(1000)}"
    site.complete(node, "config export >/var/backups/settings")
    site.administer(site.choose_node(), f"config set --yes assent-etcd.tls_client_names={value}")
    assert value in site.complete(site.choose_node(), "config get"), "a setting was lost"
    site.administer(node, "config apply --yes /var/backups/settings")
    assert value not in site.complete(site.choose_node(), "config get"), "a setting has returned"


def rotate_client_key(site):
    def install_key(number):
        line = f"web:{site.rng.randbytes(32).hex()}"
        site.nodes[0].shell(f"umask 77; echo {line} >/var/backups/key{number}")
        return f"--secret-file /var/backups/key{number}"

    remote_read = f"-s {site.choose_node().host.address}:5408 --key-file /var/backups/key1 scan x"
    site.administer(site.choose_node(), f"key add web --read kv {install_key(1)}")
    site.complete(site.choose_node(), remote_read)
    site.administer(site.choose_node(), "key rotate web >/dev/null", [ALREADY_EXISTS])
    site.administer(site.choose_node(), "key revoke --yes web")
    checks.check_recovery(site)
    site.complete(site.choose_node(), "key trust-local --yes")
    assert site.try_command(site.choose_node(), remote_read)[0] == 69, "a revoked key works"


def rekey(site):
    site.administer(site.choose_node(), "cluster rekey --yes")


def add_and_remove_group(site):
    site.administer(site.choose_node(), "group add jobs")
    assert not site.query(site.choose_node(), "-g jobs scan")["entries"], "old keys have returned"
    site.complete(site.choose_node(), "-g jobs put job old")
    site.administer(site.choose_node(), "group remove --yes jobs")


def import_group(site):
    source, store = site.choose_node(), f"{APPLICATION_DISK}/imported"
    site.is_intact = False
    source.shell(f"""echo '{{"sum": 10}}' >{store}; sync -f {store}""")
    site.complete(source, "group add imported application=attached")
    for node in site.nodes:
        node.systemctl("enable", "--now", "imported")
    # Only the repetition of an interrupted import needs --force.
    site.administer(source, "group import --yes --force=unsaved-data imported", [ALREADY_EXISTS])
    for node in site.nodes:
        site.wait(lambda: '"sum": 10' in node.path(store).read_text("ascii"), "the imported data")
    site.administer(site.choose_node(), "group remove --yes imported")
    for node in site.nodes:
        node.systemctl("disable", "imported")
        node.shell(f"rm -f {store}*; sync -f {APPLICATION_DISK}")


def forget_subscriber(site):
    node = site.choose_victim()
    node.systemctl("disable", "cpg")
    site.load.forget_position(node)
    site.administer(node, "-g cpg member forget soak")
    node.systemctl("enable", "--now", "cpg")


def upgrade_machine(site):
    old_version = int(site.nodes[0].units["machine"].env["VERSION"])
    for node in site.nodes:
        node.units["machine"].env["VERSION"] = str(old_version + 1)
        node.systemctl("restart", "machine")
    checks.check_recovery(site)
    application = site.read_status(site.choose_node(), "machine")["application"]
    assert application["active_version"] == old_version, "the group switched by itself"
    site.administer(site.choose_node(), "-g machine machine upgrade")
    site.complete(site.choose_node(), f"-g machine -t 5 wait version {old_version + 1}")


# ---- Membership


def remove_and_add_node(site):
    node = site.choose_victim()
    member = site.choose_node(excluded=node)
    site.is_intact = False
    if site.counts["remove_and_add_node"] % 2:
        site.administer(member, f"cluster remove --yes {node}")
    site.administer(node, "cluster leave --yes")
    node.systemctl("disable", *APPLICATIONS)
    join(site, node, member)


def replace_node(site):
    node = site.choose_victim()
    site.is_intact = False
    node.power_off()
    site.load.wait_progress(site.list_others(node), 60, "writes on the other nodes")
    node.reinstall()
    join(site, node, site.choose_node(excluded=node), "--replace ")


def replace_arbiter(site):
    site.is_intact = False
    if not site.needs_arbiter:
        add_arbiter(site, site.choose_node())
    site.administer(site.choose_node(), f"arbiter remove --yes {site.arbiter.host.address}")
    if site.rng.random() < 0.5:
        with faults.switch_off(site.arbiter):
            site.arbiter.erase_disks()
    if site.needs_arbiter:
        add_arbiter(site, site.choose_node())


# ---- Backups and repairs


def swap_markers(site, number):
    """Stores `number` in each application, and returns the set of the previous numbers."""
    previous = set()
    for create_client in CLIENTS.values():
        with closing(create_client(site.choose_node())) as client:
            previous.update(site.wait(lambda: [client.read("marker")], "a read"))
            site.wait(lambda: [client.swap("marker", number)], "a write")
    return previous


def back_up(site):
    """Returns the file, and the windows of the values that it can contain."""
    site.nodes[0].shell("rm -rf /var/backups/assent")
    windows = site.load.open_windows()
    output = site.administer(site.choose_node(), "backup /var/backups/assent --keep 2")
    site.load.close_windows(windows)
    return re.findall(r"/var/backups/assent/\S+\.tar", output)[-1], windows


def restore(site):
    swap_markers(site, 1)
    file, windows = back_up(site)
    site.complete(site.choose_node(), f"backup --verify {file}")
    site.complete(site.choose_node(), f"-g machine machine diff {file} {file}")
    checks.check_recovery(site)
    swap_markers(site, 2)
    # A disk fault could destroy the only copy of the writes that follow the restore.
    site.is_intact = False
    with site.load.permit_return(windows):
        site.administer(site.choose_node(), f"restore --yes {file}")
    assert swap_markers(site, 3) == {1}, "the restore has kept later writes"


def repair_replica(site):
    """The ledger must still have the entries after the backup, so a failure needs a new backup."""
    node, group = site.choose_node(), site.rng.choice(list(CLIENTS))
    backup = f"assentctl -g {group} backup /var/backups/replica --keep 1 >&2"
    file = f"$(rm -rf /var/backups/replica; {backup}; ls /var/backups/replica/*)"
    site.administer(node, f"-g {group} repair replica {file}")


def declare_new_history(site):
    group = site.rng.choice(GROUPS)
    site.administer(site.choose_node(), f"-g {group} repair new-history --yes")


def skip_command(site):
    node = site.choose_node()
    site.try_command(node, "-t 3 call machine exit_process")

    def find_position():
        reason = site.read_status(node, "machine")["application"]["reason"]
        return re.search(r"repair skip ([\d.]+)", reason)[1]

    position = site.wait(find_position, "the status to name the command")
    site.is_intact = False
    site.administer(node, f"-g machine repair skip {position}")


def boot_without_one_node(site):
    absent = site.choose_node()
    survivors = site.list_others(absent)
    site.is_intact = False
    with faults.switch_off(*site.servers):
        for server in site.servers:
            if server is not absent:
                server.power_on()
        # A node and then the arbiter may each wait for startup_wait_ms.
        site.load.wait_progress(survivors, 120, "writes without the absent node")


def force_quorum(site):
    """The load continues, so the models fail if a group takes the forced quorum for its own."""
    survivor = site.choose_node()
    site.is_intact = False
    with faults.switch_off(*(server for server in site.servers if server is not survivor)):
        site.wait(lambda: not survivor.host.corosync_view()[0], "the loss of quorum")
        # Only two nodes have the quorum device, without which the command refuses.
        refusals = [] if site.needs_arbiter else [INVALID_CONFIGURATION]
        site.complete(survivor, "repair force-quorum --yes", refusals)
        assert survivor.host.corosync_view()[0] == site.needs_arbiter, "the quorum is wrong"
        assert site.try_command(survivor, "-t 3 put forced 1")[0], "a minority confirmed a write"
    site.administer(survivor, "repair force-quorum --end --yes")


def recover_from_one_node(site):
    survivor = site.choose_node()
    windows = site.load.open_windows()
    # This makes the survivor apply all writes that precede the windows.
    site.load.wait_progress([survivor], 60, "writes on the survivor")
    site.is_intact = False
    with site.load.stop_lock_holders(), site.load.permit_return(windows):
        with faults.switch_off(survivor):
            site.pass_time(3)
            for node in site.list_others(survivor):
                node.power_off()
                node.reinstall()
        site.administer(survivor, "repair recover --yes")
    add_other_hosts(site, survivor)


def revert_all_nodes(site):
    windows = site.load.open_windows()
    faults.copy_disks(*site.nodes)
    site.load.close_windows(windows)
    site.is_intact = False
    with site.load.stop_lock_holders(), site.load.permit_return(windows):
        # The runbook requires that the clients stop until the new history has been declared.
        for node in site.nodes:
            node.systemctl("disable", "cpg")
        with faults.switch_off(*site.nodes):
            for node in site.nodes:
                faults.restore_disks(node)
        for group in GROUPS:
            accept_loss(site, group)
            site.complete(site.choose_node(), f"-g {group} repair new-history --yes")
    for node in site.nodes:
        node.systemctl("enable", "--now", "cpg")


def accept_loss(site, group):
    def has_resumed():
        for node in site.nodes:
            site.try_command(node, f"-g {group} repair accept-loss --yes")
        return site.read_status(site.nodes[0], group)["can_write"]

    site.wait(has_resumed, f"{group} to resume", interval_s=2)


def rebuild_from_backup(site):
    file, windows = back_up(site)
    first = site.choose_node()
    with site.load.stop_lock_holders(), site.load.permit_return(windows):
        for node in site.nodes:
            node.power_off()
        for node in site.nodes:
            node.reinstall()
        site.administer(first, f"cluster create --yes --backup {file}")
        first.systemctl("enable", "--now", *APPLICATIONS)
        force = "--force=other-cluster,unknown-leases,unsaved-data"
        site.administer(first, f"restore --yes {force} {file}")
    add_other_hosts(site, first)


# These events can leave the processes of one node running.
LOCAL_EVENTS = (
    *[overlap_faults, harm_disk, keep_fault] * 2,
    restart_applications,
    inspect,
    move_masters,
    drain_and_restart,
    drain_and_resume,
    change_settings,
    rotate_client_key,
    rekey,
    add_and_remove_group,
    import_group,
    forget_subscriber,
    remove_and_add_node,
    replace_node,
    replace_arbiter,
    restore,
    repair_replica,
    declare_new_history,
)
ALL_EVENTS = (
    *LOCAL_EVENTS,
    upgrade_machine,
    skip_command,
    boot_without_one_node,
    force_quorum,
    recover_from_one_node,
    revert_all_nodes,
    rebuild_from_backup,
)
EVENTS_BY_NAME = {event.__name__: event for event in ALL_EVENTS}
