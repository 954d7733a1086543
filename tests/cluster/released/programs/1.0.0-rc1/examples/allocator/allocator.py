#!/usr/bin/python3
"""A replicated allocator that leases the addresses 192.0.2.1 to 192.0.2.254."""

from dataclasses import dataclass, field

from assent.machine import Context, Refused, command, query


class PoolEmpty(Refused):
    pass


class NoLease(Refused):
    pass


@dataclass
class Pool:
    leases: dict[str, str] = field(default_factory=dict)  # owner -> address

    @command
    def allocate(self, context: Context, owner: str, seconds: int) -> str:
        used = {address for other, address in self.leases.items() if other != owner}
        for address in (f"192.0.2.{host}" for host in range(1, 255)):
            if address not in used:
                context.set_timer(owner, seconds, Pool.release, owner)
                return self.leases.setdefault(owner, address)
        raise PoolEmpty("all addresses are in use")

    @command
    def release(self, context: Context, owner: str) -> None:
        if self.leases.pop(owner, None) is None:
            raise NoLease(f"{owner} has no lease")
        context.cancel_timer(owner)

    @query
    def list(self) -> dict[str, str]:
        return self.leases


def main() -> None:
    """Runs a replica, or calls the allocator. To try it on three local nodes:

    assent-try --group pool -- ./allocator.py -s {socket} serve {dir}/pool
    """
    import argparse
    import logging

    from assent.machine import Client, Error, Replica

    parser = argparse.ArgumentParser(
        usage="%(prog)s [-s SOCKET] [-g GROUP] serve DIRECTORY | allocate OWNER SECONDS"
        " | release OWNER | list"
    )
    parser.add_argument("-s", dest="socket")
    parser.add_argument("-g", dest="group", default="pool")
    parser.add_argument("words", nargs="+", help=argparse.SUPPRESS)
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    try:
        if len(options.words) == 2 and options.words[0] == "serve":
            return Replica(Pool, options.group, options.words[1], address=options.socket).run()
        with Client(Pool, options.group, address=options.socket) as pool:
            match options.words:
                case ["allocate", owner, seconds]:
                    print(pool.call(Pool.allocate, owner, int(seconds)))
                case ["release", owner]:
                    pool.call(Pool.release, owner)
                case ["list"]:
                    for owner, address in sorted(pool.call(Pool.list).items()):
                        print(owner, address)
                case _:
                    parser.exit(64, parser.format_usage())
    except Error as error:
        parser.exit(error.exit_code, f"allocator: {error}\n")
    except ValueError as error:
        parser.exit(1, f"allocator: {error}\n")


if __name__ == "__main__":
    main()
