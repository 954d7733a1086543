"""Runs cpg_member.c, and checks the ordering properties on which CPG programs rely."""

import itertools
import json

from .cluster import Cluster
from .process import Process
from .wait import wait_for

# The values of cpg_reason_t.
JOIN, LEAVE, NODEDOWN, NODEUP, PROCDOWN = 1, 2, 3, 4, 5


def subscriber_cluster(settings="", **options):
    """Returns a cluster whose group kv has only subscribers."""
    return Cluster(assent=f"{settings}groups: kv\nkv {{\napplication: subscribers\n}}", **options)


class MemberOutput:
    """Reads a member's output. A subclass sets `name`, `log`, `library` and `address`."""

    def read(self, *keys):
        """Returns the printed objects that have one of `keys`."""
        with open(self.log, encoding="ascii") as log:
            objects = [json.loads(line) for line in log if line[0] == "{" and line[-1] == "\n"]
        return [item for item in objects if not item.keys().isdisjoint(keys)]

    def messages(self):
        return [item["message"] for item in self.read("message")]

    def wait_message(self, text):
        wait_for(lambda: text in self.messages(), 60, f"{self.name} to receive {text!r}")

    def wait_members(self, members):
        expected = sorted(member.address for member in members)
        wait_for(
            lambda: sorted(self.read("members")[-1]["members"]) == expected,
            60,
            f"{self.name} to see the members {expected}",
        )


class Member(Process, MemberOutput):
    def __init__(self, host, library, log, group, env, launcher):
        argv = [*launcher, host.build.program(f"assent-test-{library}"), group]
        super().__init__(f"a member on node {host.node}", host.namespaces, argv, log, env, True)
        self.start()
        self.library = library
        self.address = [host.node, self.pid]

    def ask(self, command, key):
        """Sends a command, and returns the next object that has `key`."""
        count = len(self.read(key))
        self.send_line(command)
        return wait_for(lambda: self.read(key)[count], 60, f"the response to {command!r}")


class Members:
    """Starts members and kills them on exit. Nest its `with` in that of the cluster."""

    def __init__(self, library="libassent-cpg"):
        self.library = library
        self.started = []

    def __enter__(self):
        return self

    def __exit__(self, has_failed, *_):
        for member in self.started:
            member.kill()
            if has_failed:
                print(f"==== {member.address}, {member.log}\n" + "".join(member.log_tail(6)))

    def start(self, host, group="kv", launcher=(), **settings):
        """`settings` are the environment variables of libassent-cpg, without their prefix."""
        env = {f"ASSENT_CPG_{name.upper()}": str(value) for name, value in settings.items()}
        log = f"{host.directory}/log/{self.library}-member{len(self.started)}.log"
        self.started.append(Member(host, self.library, log, group, env, launcher))
        return self.started[-1]

    def start_joined(self, hosts, **settings):
        """Starts one member on each host, and waits until they all see each other."""
        members = [self.start(host, **settings) for host in hosts]
        wait_view(members)
        return members


def wait_view(members):
    for member in members:
        member.wait_members(members)


def split_memberships(member):
    """Returns the events of each stay in the group, without the member's own departure."""
    memberships, is_member = [], False
    for event in member.read("message", "members"):
        if member.address + [JOIN] in event.get("joined", []):
            memberships.append([])
            is_member = True
        # corosync 3.1.7 keeps delivering after cpg_leave().
        if not is_member and memberships and member.library == "libcpg":
            continue
        assert is_member, f"{member.address} received {event} while it was not a member"
        is_member = member.address in event.get("members", [member.address])
        if is_member:
            memberships[-1].append(event)
    return memberships


def check_membership(events):
    """Checks the views, the order of each sender, and that only members send."""
    view, numbers = None, {}
    for event in events:
        if "members" in event:
            left, joined = ({tuple(item[:2]) for item in event[key]} for key in ("left", "joined"))
            members = set(map(tuple, event["members"]))
            assert view is None or members == view - left | joined, f"{event} follows {view}"
            view = members
            continue
        assert tuple(event["sender"]) in view, f"{event} is not from one of {view}"
        name, _, number = event["message"].partition(" ")
        if name.startswith("burst"):
            assert int(number) == numbers.get(name, int(number) - 1) + 1, f"{event} is out of order"
            numbers[name] = int(number)


def check_order(members):
    """Checks that each stay in the group has seen a contiguous part of one common sequence."""
    memberships = [events for member in members for events in split_memberships(member)]
    for events in memberships:
        check_membership(events)
    for first, start in itertools.product(memberships, (events[0] for events in memberships)):
        # A process that joins again can cause the same view twice, so any of its stays may match.
        stays = [events for events in memberships if events[0] == start]
        for position in (i for i, event in enumerate(first) if event == start):
            differences = [find_difference(first[position:], stay) for stay in stays]
            assert not all(differences), differences[0]


def find_difference(first, second):
    for own, other in zip(first, second):
        if own != other:
            return f"one member received {own} where another received {other}"
    return None
