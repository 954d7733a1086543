"""Runs cpg_member.c on both libraries in one cluster, and lists the differences in its callbacks.

Both groups experience the same ring, so their views and rings must be equal. The interleaving of
their messages depends on timing, so messages are compared by their sources and by their anomalies.
"""

import collections
import itertools

from .cpg_members import NODEDOWN, NODEUP, wait_view
from .wait import wait_for

OK, TRY_AGAIN, FAILED_OPERATION = 1, 6, 21
STREAM_INTERVAL_MS = 50

# The member on `node` has observed an aspect of the member on `peer`, which may be the same node.
# `expected` is the observation on libcpg, and `actual` is the observation on libassent-cpg.
Difference = collections.namedtuple("Difference", "aspect node peer expected actual")


def has_reason(event, *reasons):
    return any(item[2] in reasons for item in event.get("left", []) + event.get("joined", []))


class History:
    """The output of one member so far."""

    def __init__(self, member):
        self.address = member.address
        self.events = member.read("message", "members", "ring", "streamed", "error")

    def select(self, key):
        return [event for event in self.events if key in event]

    def list_changes(self, node):
        """Returns the reasons of a node's departures and joins since the start of the stream."""
        events = itertools.dropwhile(lambda event: "streamed" not in event, self.events)
        changes = (event.get("left", []) + event.get("joined", []) for event in events)
        return [reason for change in changes for peer, _, reason in change if peer == node]

    def count_returns(self):
        return sum(has_reason(event, NODEUP) for event in self.select("members"))

    def has_view_after_ring(self):
        """Returns whether a node's loss or return was reported after the newest ring."""
        events = itertools.takewhile(lambda event: "ring" not in event, reversed(self.events))
        return any(has_reason(event, NODEDOWN, NODEUP) for event in events)

    def list_errors(self):
        errors = [(event["call"], event["error"]) for event in self.select("error")]
        results = (event["result"] for event in self.select("streamed"))
        return errors + [("send", result) for result in results if result not in (OK, TRY_AGAIN)]

    def list_sends(self, result, since_join_of=None):
        """Returns the numbers of the stream that had `result`, optionally since a latest join."""
        numbers = []
        for event in self.events:
            if event.get("result") == result:
                numbers.append(event["streamed"])
            if since_join_of in [item[:2] for item in event.get("joined", [])]:
                numbers = []
        return numbers

    def split_stream(self, sender):
        """Returns the numbers that were received from `sender`, in one list per membership."""
        parts = [[]]
        # A cut-off member hides a sender before that sender is removed, and can receive its last
        # messages in between. Only the return then separates the two memberships.
        was_removed = bool(sender.list_sends(FAILED_OPERATION))
        for event in self.events:
            if event.get("sender") == sender.address and event["message"].isdigit():
                parts[-1].append(int(event["message"]))
            changes = event.get("left", []) + (event.get("joined", []) if was_removed else [])
            if sender.address in [item[:2] for item in changes]:
                parts.append([])
        return parts

    def find_inconsistent_events(self):
        """Yields the messages of non-members, and the views that contradict their own lists."""
        view = None
        for event in self.events:
            if "message" in event and tuple(event["sender"]) not in (view or ()):
                yield event
            if "members" in event:
                members, left, joined = (
                    {tuple(item[:2]) for item in event[key]}
                    for key in ("members", "left", "joined")
                )
                if view is not None and members != view - left | joined:
                    yield event
                view = members


def find_losses(receiver, sender):
    """Returns the accepted messages whose absence neither a view nor an error explains."""
    parts = receiver.split_stream(sender)
    received = set(itertools.chain(*parts))
    missing = set(sender.list_sends(OK)) - received
    if receiver is sender:
        # The error must precede the next message that is delivered.
        for failed in sender.list_sends(FAILED_OPERATION):
            last = max((number for number in received if number < failed), default=-1)
            missing -= set(range(last, failed))
        return sorted(missing)
    due = set(sender.list_sends(OK, since_join_of=receiver.address))
    due.update(*(range(part[0], part[-1]) for part in parts if part))
    return sorted(missing & due)


def find_disagreements(first, second):
    """Returns the pairs of events that two members have received in the same place."""
    orders = [
        [str(event) for event in history.events if "message" in event or "members" in event]
        for history in (first, second)
    ]
    if first.list_changes(second.address[0]) or second.list_changes(first.address[0]):
        common = {event for event in set(orders[0]) & set(orders[1]) if "message" in event}
        orders = [[event for event in order if event in common] for order in orders]
    # The members have joined at different times, but their histories end together.
    return [pair for pair in zip(*map(reversed, orders)) if pair[0] != pair[1]]


class StreamingGroup:
    """One member on each node. `members` is the object of the class Members that starts them."""

    def __init__(self, members, name):
        self._members = members
        self._name = name
        self.by_node = {}
        # For each node, the first number of its stream that counts as recent.
        self._marks = {}

    def start_missing(self, hosts):
        """Starts a member on each host that has none, and lets all members stream."""
        for host in hosts:
            if host.node not in self.by_node or not self.by_node[host.node].alive:
                self.by_node[host.node] = self._members.start(host, self._name)
        wait_view(self.by_node.values())
        for member in self.by_node.values():
            member.ask(f"stream {STREAM_INTERVAL_MS}", "streamed")

    def end_streams(self):
        for member in self.by_node.values():
            member.send_line("stream 0")
            member.ask("list", "listed")

    def set_marks(self):
        self._marks = {node: len(member.read("streamed")) for node, member in self.by_node.items()}

    def wait_streamed(self, seconds):
        """Waits until a member has streamed for `seconds` since set_marks()."""
        count = seconds * 1000 / STREAM_INTERVAL_MS
        wait_for(
            lambda: any(
                len(member.read("streamed")) >= self._marks[node] + count
                for node, member in self.by_node.items()
            ),
            seconds + 60,
            "the streams to advance",
            interval=seconds / 20,
        )

    def _pair_histories(self):
        histories = [History(member) for member in self.by_node.values()]
        return itertools.product(histories, repeat=2)

    def observe(self):
        """Returns {(aspect, node, peer): observation}."""
        observations = {}
        for own, other in self._pair_histories():
            node, peer = own.address[0], other.address[0]
            newest = max(itertools.chain(*own.split_stream(other)), default=-1)
            aspects = {
                "is member": other.address in own.select("members")[-1]["members"],
                "changes": own.list_changes(peer),
                "receives": newest >= self._marks[peer],
            }
            if own is other:
                rings = own.select("ring")
                aspects["rings"] = [(event["ring"], sorted(event["nodes"])) for event in rings]
                aspects["ring order"] = "early" if own.has_view_after_ring() else "last"
                aspects["returns"] = own.count_returns()
                aspects["errors"] = own.list_errors()
                aspects["can send"] = own.list_sends(OK)[-1] >= self._marks[node]
            observations |= {(aspect, node, peer): value for aspect, value in aspects.items()}
        return observations

    def find_anomalies(self):
        """Yields the violations of CPG's guarantees. The streams must have ended."""
        for own, other in self._pair_histories():
            received = list(itertools.chain(*own.split_stream(other)))
            anomalies = {
                "lost": find_losses(own, other),
                "out of order": [b for a, b in itertools.pairwise(received) if b <= a],
                "delivered despite an error": sorted(set(received) - set(other.list_sends(OK))),
                "different order": find_disagreements(own, other),
            }
            if own is other:
                for event in own.find_inconsistent_events():
                    aspect = "sender is absent" if "message" in event else "inconsistent view"
                    anomalies.setdefault(aspect, []).append(event)
            else:
                # libcpg can refuse a message in the callback for a join, but fence_virtd does not
                # retry it, and then regards running guests as off.
                anomalies["refused"] = own.list_sends(TRY_AGAIN, since_join_of=other.address)
            for aspect, examples in anomalies.items():
                if examples:
                    yield Difference(aspect, own.address[0], other.address[0], [], examples[:3])


def list_differences(reference, candidate):
    expected, actual = reference.observe(), candidate.observe()
    return [
        Difference(*key, expected[key], actual[key])
        for key in expected
        if expected[key] != actual[key]
    ]
