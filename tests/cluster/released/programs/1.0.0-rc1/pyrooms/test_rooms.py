import pytest
from assent.machine.testing import TestCluster

from rooms import Rooms, Taken


def test_room_is_taken_until_booking_expires() -> None:
    rooms = TestCluster(Rooms)
    rooms.call(Rooms.book, "attic", "alice", 60)
    with pytest.raises(Taken):
        rooms.call(Rooms.book, "attic", "bob", 60)
    assert rooms.call(Rooms.list_bookings)["attic"].guest == "alice"

    rooms.advance(60)
    assert rooms.call(Rooms.list_bookings) == {}
