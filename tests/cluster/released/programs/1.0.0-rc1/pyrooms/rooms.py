import sys
import time
from dataclasses import dataclass, field

from assent.machine import Client, Context, Error, Refused, Replica, command, query


class Taken(Refused):
    pass


@dataclass
class Booking:
    guest: str
    since: int  # seconds since 1970


@dataclass
class Rooms:
    bookings: dict[str, Booking] = field(default_factory=dict)

    @command
    def book(self, context: Context, room: str, guest: str, seconds: int) -> None:
        if room in self.bookings:
            raise Taken(f"{room} is booked by {self.bookings[room].guest}")
        self.bookings[room] = Booking(guest, int(time.time()))
        context.set_timer(room, seconds, Rooms.release, room)

    @command
    def release(self, context: Context, room: str) -> None:
        self.bookings.pop(room, None)
        context.cancel_timer(room)

    @query
    def list_bookings(self) -> dict[str, Booking]:
        return self.bookings


def main() -> None:
    match sys.argv[1:]:
        case [socket, "serve", directory]:
            Replica(Rooms, "rooms", directory, address=socket).run()
        case [socket, "book", room, guest]:
            with Client(Rooms, "rooms", address=socket) as rooms:
                rooms.call(Rooms.book, room, guest, 3600)
                for room, booking in rooms.call(Rooms.list_bookings).items():
                    print(f"{room}: {booking.guest}")
        case _:
            sys.exit("usage: rooms.py SOCKET serve DIRECTORY | SOCKET book ROOM GUEST")


if __name__ == "__main__":
    try:
        main()
    except Error as error:
        print(f"rooms: {error}", file=sys.stderr)
        sys.exit(error.exit_code)
