"""Tests invalid input: requests, frames, configurations and ledger files. assentd must report a
clear error, keep running where possible, and lose no data.
"""

import os
import random
import socket
import struct

import pytest

from assentcluster import Cluster, Load, wait_for

SIDE_PORT = 5407


def test_oversized_value_is_refused():
    with Cluster() as cluster:
        cluster.start()
        for host in cluster:
            result = host.ctl("put", "big", "-", input="x" * (2 << 20))
            assert result.rc == 65, str(result)[:300]
            result = host.ctl("put", "large", "-", input="y" * (900 << 10))
            assert result.rc == 0, str(result)[:300]
            assert host.get("big") is None
        assert cluster[1].get("large") == "y" * (900 << 10)


# Malformed frames
def malformed_inputs():
    """Yields byte strings, each of which is sent on its own connection."""
    rng = random.Random(1)
    yield from (rng.randbytes(size) for size in (1, 3, 4, 5, 64, 4096, 200_000))
    for length in (0, 1, 5, 0x7FFFFFFF, 0x80000000, 0xFFFFFFFF):
        for order in ("<I", ">I"):
            yield struct.pack(order, length)
            yield struct.pack(order, length) + rng.randbytes(64)
    for size in (1, 20, 300):
        yield struct.pack("<I", size) + rng.randbytes(size)
        yield struct.pack("<I", size + 100) + rng.randbytes(size)
    # A Hello whose name is too long, and a Hello with a huge inner length.
    yield frame(field(1, b"\x08\x07" + field(2, b"p" * 5000)))
    yield frame(b"\x0a\xff\xff\xff\xff\x0f")
    # A request before any Hello, a Hello for protocol version 99, and two Hellos.
    yield frame(field(2, b"\x08\x01" + field(2, b"kv")))
    yield frame(field(1, b"\x08\x63"))
    yield frame(field(1, b"\x08\x07")) * 2
    # A valid Hello followed by an invalid request: no group, an unknown group, no operation, or
    # random bytes as a write.
    hello = frame(field(1, b"\x08\x07"))
    for request in (
        b"",
        b"\x08\x01",
        b"\x08\x01" + field(2, b"nosuch"),
        b"\x08\x01" + field(2, b"kv"),
        b"\x08\x01" + field(2, b"kv") + field(7, field(1, rng.randbytes(50))),
    ):
        yield hello + frame(field(2, request))


def field(number, data):
    return bytes([number << 3 | 2]) + varint(len(data)) + data


def varint(number):
    out = b""
    while number > 127:
        out += bytes([number & 127 | 128])
        number >>= 7
    return out + bytes([number])


def frame(body):
    return struct.pack("<I", len(body)) + body


def send_malformed_inputs(connect):
    """Sends each input on a new connection. Half of the connections are closed immediately, and the
    other half wait for a reply.
    """
    for number, data in enumerate(malformed_inputs()):
        with connect() as link:
            link.settimeout(0.05)
            try:
                link.sendall(data)
                if number % 2:
                    while link.recv(65536):
                        pass
            except OSError:
                # The daemon closed the connection or is waiting for more data.
                pass


def unix_link(host):
    link = socket.socket(socket.AF_UNIX)
    link.settimeout(5)
    link.connect(host.unix_socket)
    return link


def tcp_link(source, target):
    link = source.namespaces.socket()
    link.settimeout(5)
    link.connect((target.address, SIDE_PORT))
    return link


def check_daemons_healthy(cluster, daemons):
    assert daemons == {host.node: host.daemon.pid for host in cluster}
    for host in cluster:
        assert host.daemon.alive, f"{host.daemon.name} exited with code {host.daemon.exit_code}"
        result = host.put("well", str(host.node))
        assert result.rc == 0, str(result)


def test_daemon_survives_malformed_frames_on_unix_socket():
    with Cluster() as cluster:
        cluster.start()
        daemons = {host.node: host.daemon.pid for host in cluster}
        with Load(cluster) as load:
            for host in cluster:
                send_malformed_inputs(lambda host=host: unix_link(host))
            idle = [unix_link(cluster[1]) for _ in range(100)]
            for link in idle[::2]:
                link.sendall(struct.pack("<I", 1000) + b"half")
            check_daemons_healthy(cluster, daemons)
            for link in idle:
                link.close()
        load.check()


def test_daemon_survives_malformed_frames_on_peer_port():
    with Cluster() as cluster:
        master = cluster.start()
        daemons = {host.node: host.daemon.pid for host in cluster}
        with Load(cluster) as load:
            for target in cluster:
                source = cluster.others(target.node)[0]
                send_malformed_inputs(lambda source=source, target=target: tcp_link(source, target))
            source = cluster.others(master.node)[0]
            idle = [tcp_link(source, master) for _ in range(50)]
            check_daemons_healthy(cluster, daemons)
            for link in idle:
                link.close()
        load.check()
        assert cluster.wait_master().node == master.node, "bad input changed the master"


# Invalid configuration
@pytest.mark.quick
def test_invalid_configuration_is_refused():
    """`assentd -t` names the invalid setting, and assentd refuses to start with it."""
    with Cluster(1) as cluster:
        host = cluster[1]
        for text, named in (
            ("colour: blue", "colour"),
            ("heartbeat_ms: soon", "heartbeat_ms"),
            ("port: 70000", "port"),
            ("kv {\n    aplication: kv\n}", "aplication"),
            ("master_timeout_ms: 0", "master_timeout_ms"),
        ):
            cluster.write_assent_conf(text)
            tested = host.run(host.build.program("assentd"), "-t", check=False)
            assert tested.returncode == 78, f"{text}: {tested}"
            assert named in tested.stdout + tested.stderr, f"{text}: {tested}"
            host.daemon.start()
            assert host.daemon.wait_exit(30) == 78
            assert named in "".join(host.daemon.log_tail(10))
        cluster.write_assent_conf("request_timeout_ms: 4000\nkv {\n    application: kv\n}")
        host.corosync.start()
        cluster.wait_corosync()
        tested = host.run(host.build.program("assentd"), "-t", check=False)
        assert tested.returncode == 0, str(tested)
        low_memory = host.run(
            "bash", "-c", f"ulimit -v 250000; {host.build.program('assentd')} -f", check=False
        )
        assert low_memory.returncode == 1 and "address space" in low_memory.stderr, str(low_memory)


# Damaged ledgers
MARKER = "damage-me"


def ledger_files(host):
    """Yields the files in the group's state directory, except those of the application's store."""
    for directory, _, names in os.walk(os.path.join(host.state_directory, "kv")):
        if not any(name == "CURRENT" for name in names):
            yield from (os.path.join(directory, name) for name in sorted(names))


def find_in_ledger(host, text):
    """Returns (file, offset) of `text` in the host's ledger."""
    for path in ledger_files(host):
        with open(path, "rb") as file:
            # The first occurrence can be in the shadow page.
            offset = file.read().rfind(text.encode())
            if offset >= 0:
                return path, offset
    raise AssertionError(
        f"{text} is in no ledger file of node {host.node}: {list(ledger_files(host))}"
    )


def path_on_host(host, path):
    """Translates a path in the host's state directory to the path that the host's programs use."""
    return "/var/lib/assent" + path[len(host.state_directory) :]


def start_and_kill_follower(cluster):
    """Starts the cluster, makes ten writes, kills one follower and returns it.
    The last write waits until all nodes have stored the first nine. Otherwise a slow follower could
    store several entries in one disk write, and damage to any of them would look like a torn tail.
    """
    master = cluster.start()
    for number in range(10):
        if number == 9:
            cluster.wait_converged()
        assert master.put(f"key{number}", f"{MARKER}-{number}-").rc == 0
    victim = cluster.others(master.node)[0]
    cluster.wait_converged()
    victim.daemon.kill()
    return victim


def check_start_is_refused(cluster, victim, *fragments):
    """Checks that the victim's assentd exits and logs all `fragments`, and that the other nodes
    continue.
    """
    victim.daemon.start()
    code = victim.daemon.wait_exit(30)
    log_text = "".join(victim.daemon.log_tail(15))
    assert code not in (0, -6, -11), f"exit {code}: {log_text}"
    for fragment in fragments:
        assert fragment in log_text, f"{fragment!r} is not in: {log_text}"
    others = [host.node for host in cluster.others(victim.node)]
    cluster.wait_master(others)
    for node in others:
        assert cluster[node].put("later", str(node)).rc == 0
        assert cluster[node].get("key3") == f"{MARKER}-3-"


@pytest.mark.ci
def test_corrupt_ledger_is_repaired_at_startup():
    """One bit in the middle of the ledger is flipped. assentd fetches the entry from a peer."""
    with Cluster() as cluster:
        victim = start_and_kill_follower(cluster)
        flip_bit(*find_in_ledger(victim, f"{MARKER}-3-"))
        victim.daemon.start()
        cluster.wait_master()
        cluster.wait_converged()
        cluster.check_same_contents()


def flip_bit(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)
        file.seek(offset)
        file.write(bytes([byte[0] ^ 1]))


def test_unreadable_ledger_is_refused():
    """Replaces a segment with a directory, because root can read a file regardless of its mode."""
    with Cluster() as cluster:
        victim = start_and_kill_follower(cluster)
        path, _ = find_in_ledger(victim, f"{MARKER}-3-")
        os.rename(path, path + ".away")
        os.mkdir(path)
        check_start_is_refused(cluster, victim, path_on_host(victim, path))


@pytest.mark.quick
def test_torn_tail_is_truncated_and_fetched_again():
    """The last record is half written, as after a power loss."""
    with Cluster() as cluster:
        victim = start_and_kill_follower(cluster)
        path, offset = find_in_ledger(victim, f"{MARKER}-9-")
        with open(path, "r+b") as file:
            size = os.path.getsize(path)
            file.seek(offset + 4)
            file.write(bytes(size - offset - 4))
        victim.daemon.start()
        cluster.wait_master()
        cluster.wait_converged()
        assert victim.get("key9", level="local") == f"{MARKER}-9-"
        cluster.check_same_contents()


def test_node_with_ledger_of_another_cluster_is_excluded():
    """A node that has another cluster's ledger does not join and reports why. The other nodes
    continue.
    """
    with Cluster() as cluster:
        cluster.start()
        for host in cluster:
            host.daemon.kill()
        old = os.path.join(cluster.directory, "old")
        os.rename(os.path.join(cluster[3].state_directory, "kv"), old)
        for host in cluster.others(3):
            os.rename(
                os.path.join(host.state_directory, "kv"),
                os.path.join(cluster.directory, f"away{host.node}"),
            )
        for host in cluster:
            host.permit_bootstrap()
            host.daemon.start()
        cluster.wait_master()
        cluster[3].daemon.kill()
        os.rename(
            os.path.join(cluster[3].state_directory, "kv"), os.path.join(cluster.directory, "away3")
        )
        os.rename(old, os.path.join(cluster[3].state_directory, "kv"))
        cluster[3].daemon.start()
        reason = wait_for(
            lambda: reports_foreign_ledger(cluster[3]),
            30,
            "node 3 to report that its ledger belongs to another cluster",
        )
        print(f"# node 3 is excluded: {reason}")
        cluster.wait_master([1, 2])
        for number in range(10):
            assert cluster[1].put("mine", str(number)).rc == 0
            assert cluster[3].ctl("get", "--level", "local", "mine", timeout=1).rc != 0


def reports_foreign_ledger(host):
    """Returns a true value if the host has logged the foreign cluster ID, and has either exited
    with an error or refuses writes for that reason.
    """
    if "it has an unrelated history" not in "".join(host.daemon.log_tail(15)):
        return False
    if not host.daemon.alive:
        return host.daemon.exit_code not in (0, -6, -11)
    status = host.status()
    named = status and not status["can_write"] and "unrelated history" in status["reason"]
    return status["reason"] if named else False
