"""The switch between the hosts: a bridge with packet filters in its own network namespace."""

from .namespace import Namespaces

COROSYNC = "udp dport 5405"
SIDE_CHANNEL = ("tcp dport 5407", "tcp sport 5407")
RULESET = """\
table bridge cut
delete table bridge cut
table bridge cut {{
chain forward {{
type filter hook forward priority 0; policy accept;
{rules}
}}
}}
"""
MATCHES = {
    "all": ("",),
    "corosync": (COROSYNC,),
    "side": SIDE_CHANNEL,
    "ctdb": ("tcp dport 4379", "tcp sport 4379"),
}


class Switch:
    """A bridge with one port p<node> per host. The host's interface is eth<network>."""

    def __init__(self, network=0):
        self.interface = f"eth{network}"
        self.namespaces = Namespaces(
            "ip link add br0 type bridge stp_state 0 forward_delay 0\nip link set br0 up",
            private_mounts=False,
        )
        self._rules = []
        self._unplugged = set()

    def plug(self, node, holder_pid):
        """Connects the network namespace of `holder_pid` to port p<node> with a veth pair."""
        for line in (
            f"link add p{node} type veth peer name {self.interface} netns {holder_pid}",
            f"link set p{node} addrgenmode none master br0",
            f"link set p{node} up",
        ):
            self.namespaces.run(["ip"] + line.split())

    def cut(self, node, what="all", direction="both", peer=None):
        """Drops packets of a node. Cuts accumulate until heal() is called.

        - `what`: "all", "corosync" (UDP 5405), "side" (peer connections, TCP 5407) or "ctdb".
        - `direction`: "both", "out" (sent by the node) or "in" (sent to the node).
        - `peer`: if set, only packets between the two nodes are dropped.
        """
        other = f'"p{peer}"' if peer else None
        for match in MATCHES[what]:
            if direction in ("both", "out"):
                self._rules.append(
                    f'iifname "p{node}" ' + (f"oifname {other} " if other else "") + match + " drop"
                )
            if direction in ("both", "in"):
                self._rules.append(
                    f'oifname "p{node}" ' + (f"iifname {other} " if other else "") + match + " drop"
                )
        self._load()

    def lose_packets(self, node, percent, peer=None):
        """Drops a random share of the IP packets from and to a node, until heal() is called.

        If `peer` is set, only packets between the two hosts are dropped.
        """
        for side, other_side in ("io", "oi"):
            other = f'{other_side}ifname "p{peer}" ' if peer else ""
            self._rules.append(
                f'{side}ifname "p{node}" {other}'
                f"ether type ip numgen random mod 100 < {percent} drop"
            )
        self._load()

    def drop_large_packets(self, above):
        """Silently drops packets of the peer connections that are larger than `above` bytes.

        The hosts must send one TCP segment per packet (ip link set eth0 gso_max_segs 1).
        """
        self._rules += [f"{match} meta length > {above} drop" for match in SIDE_CHANNEL]
        self._load()

    def unplug(self, node):
        """Removes the carrier from the host's interface until heal() is called."""
        self.namespaces.run(["ip", "link", "set", f"p{node}", "down"])
        self._unplugged.add(node)

    def heal(self):
        """Removes all packet filters and reconnects all hosts."""
        while self._unplugged:
            self.namespaces.run(["ip", "link", "set", f"p{self._unplugged.pop()}", "up"])
        self._rules = []
        self._load()

    def _load(self):
        self.namespaces.run(["nft", "-f", "-"], input=RULESET.format(rules="\n".join(self._rules)))

    def close(self):
        return self.namespaces.close()
