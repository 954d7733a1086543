"""Who asks, and what they may do. On loopback the kernel names the unix user; anybody else gives a password, and gets a token."""

import asyncio
import hashlib
import hmac
import logging
import os
import pwd
import re
import secrets
import socket
import struct
from contextlib import suppress
from typing import NamedTuple

from .config import Config, Unusable
from .messages import DENIED, INVALID, NO_TOKEN, PRECONDITION, Message, Refused

NAME = r"[A-Za-z0-9_@.-]{1,64}"
LINE = re.compile(rf"({NAME}):(read|write):([0-9a-f]{{32}}):([0-9a-f]{{64}}):(.*)")
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, TCP_ESTABLISHED = 4, 20, 1, 1
log = logging.getLogger(__name__)


def peer_uid(connection: socket.socket) -> int | None:
    """The owner of the other end of a TCP connection on this host: sock_diag(7). None if that is not known."""
    try:
        ours, theirs = connection.getsockname(), connection.getpeername()
        ends = struct.pack("!HH16s16s", theirs[1], ours[1], *(socket.inet_pton(connection.family, end[0]) for end in (theirs, ours)))
        request = struct.pack("=BBxxI", connection.family, socket.IPPROTO_TCP, 1 << TCP_ESTABLISHED) + ends + bytes(4) + b"\xff" * 8
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, NETLINK_SOCK_DIAG) as kernel:
            kernel.send(struct.pack("=IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0) + request)
            kind, state, uid, inode = struct.unpack_from("=4xH10xxB62xII", kernel.recv(4096))
    except (OSError, struct.error):
        return None
    # A socket that its owner has closed is still found, and is said to be root's.
    return int(uid) if kind == SOCK_DIAG_BY_FAMILY and state == TCP_ESTABLISHED and inode else None


class User(NamedTuple):
    """A line of the file of users. The token is the scrypt of the password, and the file has only a hash of that: so a token
    outlives a restart, is good on every node with this line, ends with the password, and cannot be made from the file."""

    name: str = ""
    right: str = "write"
    salt: str = ""
    token_hash: str = ""
    prefix: str = ""

    def check(self, part: Message, writes: bool) -> None:
        """Refuses unless all keys that a part of a request names begin with the prefix."""
        prefix, end = self.prefix.encode(), part.get("range_end")
        inside = part.get("key", b"").startswith(prefix)
        if prefix and end:
            inside = inside and end != b"\0" and end <= prefix[:-1] + bytes([prefix[-1] + 1])  # UTF-8 has no byte 255
        if not inside or writes and self.right != "write":
            raise Refused(DENIED, "etcdserver: permission denied")


def _secret(password: str, salt: str) -> str:
    return hashlib.scrypt(password.encode(errors="replace"), salt=salt.encode(), n=1 << 14, r=8, p=1, dklen=32).hex()


def _hashed(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()


def read_users(path: str) -> dict[str, User]:
    users = {}
    try:
        with suppress(FileNotFoundError), open(path, encoding="utf-8") as file:
            for number, line in enumerate(file, 1):
                if found := LINE.fullmatch(line.rstrip("\n")):
                    users[found[1]] = User(*found.groups())
                elif line.strip() and not line.startswith("#"):
                    raise ValueError(f"line {number} is not as `assent-etcd add-user` writes it: delete it")
    except (OSError, ValueError) as error:
        raise Unusable(f"{path}: {error}") from error
    return users


def add_user(path: str, name: str, right: str, prefix: str, password: str) -> None:
    """In place of one with that name."""
    if not re.fullmatch(NAME, name) or not prefix.isprintable() or not password:
        raise Unusable("a name has up to 64 letters, digits and _@.-, a prefix is printable, and a password is not empty")
    salt = secrets.token_hex(16)
    users = {**read_users(path), name: User(name, right, salt, _hashed(_secret(password, salt)), prefix)}
    with open(os.open(path + ".new", os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "w", encoding="utf-8") as file:
        with suppress(KeyError, PermissionError):
            os.fchown(file.fileno(), -1, pwd.getpwnam("assent-etcd").pw_gid)
            os.fchmod(file.fileno(), 0o640)
        file.writelines(":".join(user) + "\n" for user in users.values())
        file.flush()
        os.fsync(file.fileno())
    os.replace(path + ".new", path)
    folder = os.open(os.path.dirname(path) or ".", os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(folder)  # else a power loss may bring the old password back
    finally:
        os.close(folder)


class Rights:
    def __init__(self, config: Config) -> None:
        self._config = config
        self._hashing = asyncio.Lock()  # who guesses passwords gets one core and 16 MiB
        self._users = read_users(config.users)
        self._uids = self._local_uids()
        if config.tls_listen and not self._users:
            raise Unusable(f"tls_listen needs a user with a password in {config.users}: see `assent-etcd add-user`")

    def _local_uids(self) -> set[int]:
        uids = set()
        for name in self._config.local_users:
            with suppress(KeyError):  # PostgreSQL may be installed later
                uids.add(int(name) if name.isdigit() else pwd.getpwnam(name).pw_uid)
        return uids

    async def keep_reading(self) -> None:
        complaint = ""
        while True:
            await asyncio.sleep(2)
            self._uids = await asyncio.to_thread(self._local_uids)
            try:
                self._users, complaint = await asyncio.to_thread(read_users, self._config.users), ""
            except Unusable as error:
                if complaint != str(error):
                    log.error("the users stay as they were: %s", complaint := str(error))

    def is_local_user(self, uid: int | None) -> bool:
        return uid in self._uids

    def user(self, uid: int | None, token: str) -> User:
        """Who gives a token has the rights of that, and no more."""
        if token and self._users:
            name, _, secret = token.rpartition(".")
            user = self._users.get(name)
            if not user or not hmac.compare_digest(user.token_hash, _hashed(secret)):
                raise Refused(NO_TOKEN, "etcdserver: invalid auth token")
            return user
        if self.is_local_user(uid):
            return User()
        if self._users:
            raise Refused(INVALID, "etcdserver: user name is empty")
        raise Refused(DENIED, f"assent-etcd: unix user {uid} is not among local_users: see RIGHTS in assent-etcd(8)")

    async def authenticate(self, name: str, password: str) -> str:
        if not self._users:
            raise Refused(PRECONDITION, "etcdserver: authentication is not enabled")
        user = self._users.get(name, User())  # a name that is not there takes as long
        async with self._hashing:
            secret = await asyncio.to_thread(_secret, password, user.salt)
        if not hmac.compare_digest(user.token_hash, _hashed(secret)):
            raise Refused(INVALID, "etcdserver: authentication failed, invalid user ID or password")
        return f"{name}.{secret}"
