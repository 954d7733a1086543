"""The command line, and the parts put together."""

import argparse
import asyncio
import getpass
import logging
import os
import signal
import socket
import sqlite3
import sys
from contextlib import AsyncExitStack, suppress
from typing import NoReturn

from assent import AssentError, Client

from .calls import Calls
from .config import PATH, Config, Unusable, endpoint, read_config
from .fencing import Fencing
from .group import Group
from .leases import Leases
from .replica import Replica
from .rights import Rights, add_user
from .server import Server, tls_context
from .watches import Watches

EXIT_USAGE, EXIT_CONFIG = 64, 78
log = logging.getLogger(__name__)


class Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        self.exit(EXIT_USAGE, f"assent-etcd: {message}\n{self.format_usage()}")


def options() -> argparse.Namespace:
    parser = Parser(prog="assent-etcd", description="etcd's JSON interface on a group of assent: see assent-etcd(8).")
    parser.add_argument("-c", "--config", default=PATH, metavar="FILE", help="default: %(default)s")
    parser.add_argument("-t", "--test", action="store_true", help="check the configuration, and end")
    parser.add_argument("-v", "--verbose", action="store_true", help="also log connections that fail")
    add = parser.add_subparsers(dest="command").add_parser("add-user", help="add a user with a password, or replace one")
    add.add_argument("name")
    add.add_argument("right", choices=("read", "write"))
    add.add_argument("prefix", help="of the keys that the right is for; '' for all")
    return parser.parse_args()


async def keep_telling_systemd() -> None:
    """That it listens, and from then on that its loop runs."""
    address = os.environ.pop("NOTIFY_SOCKET", "")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd:
        while True:
            with suppress(OSError):
                systemd.sendto(b"READY=1\nWATCHDOG=1", "\0" + address[1:] if address.startswith("@") else address)
            await asyncio.sleep(2)


def listener(text: str) -> socket.socket:
    host, port = endpoint(text)
    try:
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET, backlog=512)
    except OSError as error:
        raise OSError(f"cannot listen on {text}: {os.strerror(error.errno)}. Does an etcd run here?") from error


async def serve(config: Config) -> None:
    rights, tls = Rights(config), tls_context(config)
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    async with AsyncExitStack() as stack:
        listeners = [(stack.enter_context(listener(text)), context)
                     for texts, context in ((config.listen, None), (config.tls_listen, tls)) for text in texts]
        replica = await stack.enter_async_context(Replica(config))
        client = local = await stack.enter_async_context(Client(config.group, config.socket, program="assent-etcd"))
        if config.other_daemons:
            client = await stack.enter_async_context(Client(config.group, ",".join([config.socket, *config.other_daemons]),
                                                            key=config.other_daemons_key, program="assent-etcd"))
        replica.attach(replica.position.applied, replica.position.cluster)
        group = Group(client, local, replica, config.timeout_ms)
        leases, watches = Leases(replica, group), Watches(replica, group)
        server = Server(Calls(group, rights, leases, watches), rights, config.tls_urls)
        work = [stop.wait(), replica.wait_closed(), client.wait_closed(), replica.keep_saving(), leases.keep_expiring(),
                leases.keep_preferring(), watches.keep_checking(), rights.keep_reading(), keep_telling_systemd(),
                *(server.keep_accepting(*one) for one in listeners),
                *(Fencing(fence, replica, group, leases).keep_watching() for fence in config.fences)]
        if config.other_daemons:
            work.append(leases.keep_looking_for_corosync())
        log.info("listening on %s, for the group %s", " ".join(config.listen + config.tls_listen), config.group)
        tasks = [asyncio.create_task(one) for one in work]
        try:
            for ended in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                ended.result()
            await leases.end_abandoned("assent-etcd is stopped")
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


def main() -> int:
    given = options()
    logging.basicConfig(level=logging.DEBUG if given.verbose else logging.INFO,
                        format=("" if "JOURNAL_STREAM" in os.environ else "%(asctime)s ") + "%(levelname)s %(message)s")
    try:
        config = read_config(given.config)
        if given.command:
            password = getpass.getpass() if sys.stdin.isatty() else sys.stdin.readline().rstrip("\n")
            add_user(config.users, given.name, given.right, given.prefix, password)
            print(f"{given.name} is in {config.users}: copy that file to the other nodes")
        elif given.test:
            Rights(config)
            tls_context(config)
            print(f"{given.config} is right")
        else:
            asyncio.run(serve(config))
    except sqlite3.Error as error:
        print(f"assent-etcd: {config.store}, or a snapshot for it: {error}. See FILES in assent-etcd(8)", file=sys.stderr)
        return 1
    except (Unusable, OSError, AssentError) as error:
        print(f"assent-etcd: {error}", file=sys.stderr)
        return EXIT_CONFIG if isinstance(error, Unusable) else 1
    return 0
