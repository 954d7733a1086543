"""Puts one program on libcpg and on libassent-cpg through the same faults, and compares them.

A difference is permitted only by an item under "Differences from libcpg" in assent_porting(7).
"""

import contextlib
import dataclasses
import pathlib
import re
from collections.abc import Callable

import pytest

from assentcluster import wait_for, wait_stable
from assentcluster.arbiters import Arbiters
from assentcluster.build import TOP
from assentcluster.corosync_conf import DEFAULT_TOKEN_MS
from assentcluster.cpg_comparison import FAILED_OPERATION, StreamingGroup, list_differences
from assentcluster.cpg_members import NODEDOWN, NODEUP, Members, subscriber_cluster
from assentcluster.shim import Shim

# The faults outlast the five seconds after which a member of another kind would time out.
FAULT_S = 7
LONG_TOKEN_MS = 30_000
UNCHANGED_VIEW = (("is member", True), ("changes", []))


# ---- Allowances
# Each function returns whether it permits a difference. `nodes` are the targets of the fault, and
# `is_repaired` is true once the fault has ended.


def is_delayed(difference, nodes, is_repaired):
    return (
        not is_repaired
        and (difference.aspect, difference.actual) == ("receives", False)
        and not nodes.isdisjoint((difference.node, difference.peer))
    )


def is_bypassing_ring(difference, nodes, is_repaired):
    return (
        not is_repaired
        and (difference.aspect, difference.actual) == ("receives", True)
        and nodes.isdisjoint((difference.node, difference.peer))
    )


def is_unable_to_send(difference, nodes, is_repaired):
    return (
        not is_repaired
        and difference.node in nodes
        and (difference.aspect, difference.actual) in (("can send", False), ("receives", False))
    )


def is_reported_loss(difference, nodes, _):
    return difference.node in nodes and difference.actual == [("send", FAILED_OPERATION)]


def is_repeated_loss_report(difference, nodes):
    """Recognizes a known fault, which ends a case as an expected failure after all other checks."""
    aspect, node, _, _, actual = difference
    is_repeated = aspect == "errors" and len(actual) > 1
    return is_repeated and node in nodes and set(actual) == {("send", FAILED_OPERATION)}


def is_late_view(difference, nodes, is_repaired):
    aspect, node, _, _, actual = difference
    return not is_repaired and node in nodes and (aspect, actual) in UNCHANGED_VIEW


def is_late_death(difference, nodes, is_repaired):
    aspect, _, peer, _, actual = difference
    return not is_repaired and peer in nodes and (aspect, actual) in UNCHANGED_VIEW


def is_missed_ring(difference, nodes, is_repaired):
    aspect, node, _, expected, actual = difference
    return (
        aspect == "rings"
        and node in nodes
        and actual == [ring for ring in expected if ring in actual]
        and (actual[-1] == expected[-1] or not is_repaired)
    )


def is_early_ring(difference, *_):
    return difference.aspect == "ring order"


def is_early_message(difference, *_):
    return difference.aspect == "sender is absent"


def is_gradual_return(difference, nodes, _):
    aspect, node, _, expected, actual = difference
    return aspect == "returns" and node in nodes and actual > expected > 0


def is_repeated_departure(difference, *_):
    aspect, _, _, expected, actual = difference
    return aspect == "changes" and expected == [NODEDOWN, NODEUP] and actual == 2 * expected


def has_outlived_corosync(difference, nodes, is_repaired):
    aspect, node, peer, expected, actual = difference
    if aspect == "changes" and node != peer and not nodes.isdisjoint((node, peer)):
        return actual == ([NODEDOWN, NODEUP] if is_repaired else [NODEDOWN])
    if aspect == "returns":
        return actual == 1
    if aspect == "rings":
        return node in nodes and actual[-len(expected) :] == expected
    is_alone = (aspect, actual) == ("is member", node == peer)
    return node in nodes and not is_repaired and (is_alone or (aspect, actual) == ("errors", []))


# The manual's items that a fault can reveal.
ALLOWANCES = {
    is_unable_to_send: "A minority of the nodes cannot send.",
    is_gradual_return: "Changes within a minority are reported late.",
    is_repeated_departure: "Changes within a minority are reported late.",
    is_reported_loss: "A lost node's queued messages are discarded.",
    is_early_message: "Messages outlast a split without a quorum.",
    has_outlived_corosync: "The library does not connect to corosync.",
    is_delayed: "Without assentd, a process gets no views.",
    is_late_view: "Without assentd, a process gets no views.",
    is_late_death: "Without assentd, a death is reported late.",
    is_bypassing_ring: "Messages can bypass a stalled ring.",
    is_early_ring: "The ring can precede the view.",
    is_missed_ring: "The ring can precede the view.",
}
# After a split, two of three nodes can merge first and remove the members on the third one.
PARTIAL_MERGE_ALLOWANCES = {is_reported_loss, is_repeated_departure}
# The remaining items concern setup, speed, or calls that the program does not make. They permit
# nothing in this test.
UNRELATED_ITEMS = {
    "An administrator creates the groups.",
    "A process that drops root needs a permission.",
    "Joining blocks.",
    "Messages are written to disk.",
    "Other clients can use the group.",
    "A joined handle has a thread.",
}


@pytest.mark.ci
@pytest.mark.unprivileged
def test_permitted_differences_are_those_of_the_manual():
    manual = pathlib.Path(TOP, "man/assent_porting.7").read_text("utf-8").replace("\\&", "")
    section = re.search(r"^\.Ss Differences from libcpg$(.*?)^\.S[hs] ", manual, re.M | re.S)[1]
    assert set(re.findall(r"^\.It (?:Sy )?(.*)", section, re.M)) == {
        *ALLOWANCES.values(),
        *UNRELATED_ITEMS,
    }
    used = {item for case in CASES.values() for item in case.allowances}
    assert used | PARTIAL_MERGE_ALLOWANCES == set(ALLOWANCES)


# ---- Faults
# Each function injects a fault on one host, and registers its repair with `site.repairs`.


def interrupt_network(site, host):
    site.cluster.switch.cut(host.node)
    site.repairs.callback(site.cluster.switch.heal)


def cut(site, host):
    interrupt_network(site, host)
    site.departed.add(host.node)


def cut_ring(site, host):
    site.cluster.switch.cut(host.node, "corosync")
    site.repairs.callback(site.cluster.switch.heal)
    site.departed.add(host.node)


def pause_program(site, host):
    for group in site.groups:
        group.by_node[host.node].pause()
        site.repairs.callback(group.by_node[host.node].resume)


def fill_socket(site, host):
    for group in site.groups:
        group.by_node[site.cluster.others(host.node)[0].node].send_line(f"burst {'x' * 190} 5000")


def kill_program(site, host):
    for group in site.groups:
        group.by_node[host.node].kill()
    site.departed.add(host.node)


def pause_assentd(site, host):
    host.daemon.pause()
    site.repairs.callback(host.daemon.resume)


def stop_assentd(site, host):
    assert host.daemon.stop() == 0
    site.repairs.callback(host.daemon.start)


def kill_assentd(site, host):
    host.daemon.kill()
    site.repairs.callback(host.daemon.start)


def stall_disk(site, host):
    site.shims[host.node].sync_delay(2 * FAULT_S)
    site.repairs.callback(site.shims[host.node].sync_delay, 0)


def kill_corosync(site, host):
    host.corosync.kill()
    site.repairs.callback(host.corosync.start)
    site.departed.add(host.node)


def stop_corosync(site, host):
    host.corosync.stop()
    site.repairs.callback(host.corosync.start)
    site.departed.add(host.node)


@dataclasses.dataclass
class Case:
    # "master", "follower" or "all"
    target: str
    faults: list[Callable]
    allowances: list[Callable]
    has_arbiter: bool = False
    token_ms: int = DEFAULT_TOKEN_MS
    seconds: int = FAULT_S

    @property
    def name(self):
        words = [*(fault.__name__ for fault in self.faults), self.target]
        return "-".join(words + ["arbiter"] * self.has_arbiter)


def list_cases():
    returning = [is_reported_loss, is_early_ring]
    expelled = [*returning, is_unable_to_send]
    restarted = [*returning, has_outlived_corosync]
    # If no side can write, no departure is recorded, and so no message may be lost.
    split = [is_unable_to_send, is_early_ring, is_early_message, is_gradual_return]
    for target in ("follower", "master", "all"):
        yield Case(target, [interrupt_network], [is_bypassing_ring], token_ms=LONG_TOKEN_MS)
        yield Case(target, [cut], split if target == "all" else expelled)
        for fault in (stall_disk, pause_assentd, stop_assentd, kill_assentd):
            yield Case(target, [fault], [is_delayed])
    for target in ("follower", "master"):
        yield Case(target, [cut_ring], expelled)
        yield Case(target, [kill_corosync], restarted)
        yield Case(target, [stop_corosync], restarted)
        yield Case(target, [cut], expelled, has_arbiter=True)
        yield Case(target, [kill_assentd], [is_delayed], has_arbiter=True)
    yield Case(
        "master", [interrupt_network], [is_bypassing_ring], has_arbiter=True, token_ms=LONG_TOKEN_MS
    )
    # One node can reach the arbiter before the ring has merged, which is a partial merge too.
    yield Case("all", [cut], [*split, *PARTIAL_MERGE_ALLOWANCES], has_arbiter=True)
    yield Case("follower", [kill_program], [])
    # assentd closes other sessions that have not read for 30 seconds.
    yield Case("follower", [pause_program, fill_socket], [], seconds=40)
    yield Case("master", [pause_program, cut], returning)
    yield Case("follower", [stop_assentd, kill_program], [is_late_death])
    yield Case(
        "master", [kill_assentd, cut], [*returning, is_delayed, is_late_view, is_missed_ring]
    )


CASES = {case.name: case for case in list_cases()}
CI_CASES = {"cut-master"}


class Site:
    """A running cluster for one case. `stack` stops it."""

    def __init__(self, stack, case):
        self.case = case
        self.allowances = set(case.allowances)
        self.cluster = stack.enter_context(
            subscriber_cluster(
                (Arbiters.conf(1) + "\n") * case.has_arbiter,
                size=2 if case.has_arbiter else 3,
                token=case.token_ms,
            )
        )
        self.shims = {host.node: Shim(host) for host in self.cluster if stall_disk in case.faults}
        master = self.cluster.start(deadline=90)
        if case.has_arbiter:
            arbiters = stack.enter_context(Arbiters(self.cluster, 1))
            arbiters.start(master)
            arbiters.wait_agreed()
        self.reference = StreamingGroup(stack.enter_context(Members("libcpg")), "reference")
        self.candidate = StreamingGroup(stack.enter_context(Members()), "kv")
        self.groups = (self.reference, self.candidate)
        self.repairs = contextlib.ExitStack()
        self.is_repaired = False
        self.targets = set()
        # The nodes whose members the other nodes lose on libcpg.
        self.departed = set()

    def start_members(self):
        wait_stable(*self.cluster)
        for group in self.groups:
            group.start_missing(self.cluster)

    def inject_faults(self):
        master = self.cluster.wait_master()
        followers = self.cluster.others(master.node)
        hosts = {"master": [master], "follower": followers[:1], "all": [master, *followers]}
        for fault in self.case.faults:
            for host in hosts[self.case.target]:
                fault(self, host)
                self.targets.add(host.node)
        self.reference.set_marks()
        self.reference.wait_streamed(self.case.seconds)
        members = self.reference.by_node
        remaining = [members[node] for node in members.keys() - self.departed]
        for member in remaining or members.values():
            member.wait_members(remaining or [member])

    def list_forbidden(self, differences):
        return [
            item
            for item in differences
            if not any(test(item, self.targets, self.is_repaired) for test in self.allowances)
            and not self.is_known_fault(item)
        ]

    def is_known_fault(self, difference):
        may_lose = is_reported_loss in self.allowances
        return may_lose and is_repeated_loss_report(difference, self.targets)

    def repair_faults(self):
        self.repairs.close()
        self.is_repaired = True
        self.start_members()
        rings = [ring for member in self.reference.by_node.values() for ring in member.read("ring")]
        has_majority = any(1 < len(ring["nodes"]) < len(self.cluster) for ring in rings)
        if is_early_message in self.allowances and has_majority:
            self.allowances |= PARTIAL_MERGE_ALLOWANCES

    def compare(self):
        """Waits until the case's allowances permit all differences between the libraries."""
        for group in self.groups:
            group.set_marks()
        self.reference.wait_streamed(1)
        if self.is_repaired:
            wait_empty(
                lambda: [key for key, value in self.reference.observe().items() if value is False],
                "the members on libcpg to exchange messages",
            )
        wait_empty(
            lambda: self.list_forbidden(list_differences(*self.groups)),
            f"equal callbacks {'after' if self.is_repaired else 'in'} the fault",
        )


def wait_empty(list_problems, description):
    def is_empty():
        if problems := list_problems():
            raise ValueError(problems)
        return True

    wait_for(is_empty, 60, description, interval=0.5)


@pytest.mark.time_limit(300)
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.ci] * (name in CI_CASES)) for name in CASES]
)
def test_callbacks_differ_only_as_the_manual_states(name):
    with contextlib.ExitStack() as stack:
        site = Site(stack, CASES[name])
        site.start_members()
        site.inject_faults()
        site.compare()
        site.repair_faults()
        site.compare()
        for group in site.groups:
            group.end_streams()
        # corosync can lose messages too, but that does not excuse libassent-cpg.
        wait_empty(
            lambda: site.list_forbidden(site.candidate.find_anomalies()),
            "all messages to be delivered in order",
        )
        if any(map(site.is_known_fault, list_differences(*site.groups))):
            pytest.xfail("several sends of a removed member failed while it received its backlog")
