"""Tests hosts whose directory service for users and Unix groups never responds."""

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.installation import NOBODY, hang_user_directory

pytestmark = pytest.mark.time_limit(180)


def add_client(host, name):
    """Adds a key, and returns the options with which assentctl uses it."""
    added = host.ctl("key", "add", name, "--write", "kv", timeout=30)
    host.write_secret(f"{name}.key", added.json["key"].encode() + b"\n")
    return ("-s", f"{host.address}:5408", "--key-file", f"/etc/corosync/{name}.key")


def can_write(host, *options, launcher=()):
    command = (*launcher, host.build.program("assentctl"), *options, "-t", "10", "put", "k", "v")
    return host.run(*command, check=False, timeout=30).returncode == 0


@pytest.mark.parametrize("remote_names", ["", ",remote,@remote"])
def test_revocations_and_starts_do_not_wait_for_the_directory(remote_names):
    settings = f"client_port: 5408\nkv.read: games{remote_names}\nkv.write: nobody"
    if remote_names:
        settings += "\ngroups: kv,app\napp.application: attached\napp.user: remote"
    with Cluster(1, assent=settings) as cluster:
        host = cluster.start()
        revoked, kept = add_client(host, "revoked"), add_client(host, "kept")
        hang_user_directory(host)

        assert host.ctl("key", "revoke", "revoked", "--yes", timeout=20).rc == 0
        assert not can_write(host, *revoked)
        assert can_write(host, *kept) and can_write(host, launcher=NOBODY)

        host.daemon.stop()
        host.daemon.start()
        wait_for(lambda: can_write(host, *kept), 40, "the restarted node to accept the key")
        assert can_write(host, launcher=NOBODY)
        assert host.ctl("config", "set", "--yes", "kv.write=key:kept", timeout=20).rc == 0
        assert can_write(host, *kept) and not can_write(host, launcher=NOBODY)
