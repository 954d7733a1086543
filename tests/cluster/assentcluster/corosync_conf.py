"""Generates the corosync.conf and assent.conf of a test cluster."""

import os

TEMPLATE = """\
totem {{
    version: 2
    cluster_name: {name}
    transport: {transport}
    ip_version: ipv4
{crypto}{timers}}}
nodelist {{
{nodes}}}
quorum {{
{quorum}}}
system {{
    move_to_root_cgroup: no
    sched_rr: {realtime}
}}
resources {{
    watchdog_device: off
}}
logging {{
    to_stderr: yes
    to_logfile: no
    to_syslog: no
    timestamp: hires
}}
"""
TIMERS = "    token: {token}\n    token_coefficient: 0\n    seqno_unchanged_const: 5\n"
LINK_TIMERS = """\
    interface {{
        linknumber: {link}
        knet_ping_interval: {interval}
        knet_ping_timeout: {timeout}
    }}
"""
OWNERSHIP_LINE = "# Managed by assentctl.\n"
NODE = "    node {{\n        nodeid: {id}\n        name: node{id}\n{votes}{addresses}    }}\n"
# Settings for the assent section with which a few megabytes of writes cause a compaction.
SMALL_LEDGER = """\
max_write_bytes: 524288
ledger_segment_bytes: 1048576
ledger_retain_bytes: 1048576
ledger_quota_bytes: 74448896
"""
# corosync's default token timeout for two nodes.
DEFAULT_TOKEN_MS = 3000
# Settings for the quorum section that make assent the quorum device.
QUORUM_DEVICE = """\
device {
    model: assent
    timeout: 600000
    sync_timeout: 3000
}"""


def address(node, network=0):
    return f"10.{77 + network}.0.{node}"


def format_timers(token=1000, links=1):
    """Returns the timers of `assentctl cluster create`, scaled to `token` milliseconds."""
    return TIMERS.format(token=token) + "".join(
        LINK_TIMERS.format(link=link, interval=token // 5, timeout=token // 2)
        for link in range(links)
    )


def corosync_conf(
    nodes,
    name="assent-test",
    token=1000,
    transport="knet",
    realtime=False,
    networks=1,
    quorum="",
    votes=None,
    votequorum=True,
    moved=None,
    is_managed=False,
):
    """Returns the text of a corosync.conf.

    - `quorum`: additional lines for the `quorum` section.
    - `votes`: maps nodes to their votes, for nodes that do not have the default of one vote.
    - `moved`: maps nodes to addresses that replace their default addresses.
    - `realtime`: whether corosync runs at real-time priority, as it does in production. Tests avoid
      that, because corosync polls during a membership change and then starves all other hosts.
    - `token`: the token timeout in milliseconds. None keeps the defaults of all corosync timers.
    - `is_managed`: whether assentctl may edit the file.
    """
    timers = format_timers(token, networks if transport == "knet" else 0) if token else ""
    crypto = "    crypto_cipher: aes256\n    crypto_hash: sha256\n" if transport == "knet" else ""

    def addresses(node):
        if node in (moved or {}):
            return f"        ring0_addr: {moved[node]}\n"
        return "".join(f"        ring{n}_addr: {address(node, n)}\n" for n in range(networks))

    def votes_line(node):
        return f"        quorum_votes: {votes[node]}\n" if node in (votes or {}) else ""

    nodelist = "".join(
        NODE.format(id=node, votes=votes_line(node), addresses=addresses(node)) for node in nodes
    )
    provider = "provider: corosync_votequorum\n" if votequorum else ""
    quorum_lines = "".join(f"    {line}\n" for line in (provider + quorum).splitlines())
    text = TEMPLATE.format(
        name=name,
        timers=timers,
        nodes=nodelist,
        transport=transport,
        crypto=crypto,
        quorum=quorum_lines,
        realtime="yes" if realtime else "no",
    )
    return OWNERSHIP_LINE + text if is_managed else text


def assent_conf(lines):
    """Returns the text of an assent.conf whose `assent` section consists of `lines`.

    Unless the lines select a replication mode, $ASSENT_REPLICATION does.
    """
    if os.environ.get("ASSENT_REPLICATION") and "replication:" not in lines:
        lines = f"replication: {os.environ['ASSENT_REPLICATION']}\n{lines}"
    body = "".join(f"    {line}\n" for line in lines.strip().splitlines())
    return f"assent {{\n{body}}}\n"
