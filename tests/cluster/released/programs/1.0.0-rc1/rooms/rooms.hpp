#pragma once

#include <assent/machine.hpp>

#include <ctime>
#include <map>
#include <string>

struct Booking {
    std::string guest;
    int64_t since = 0;  // seconds since 1970
    ASSENT_FIELDS(guest, since)
};

struct Rooms {
    std::map<std::string, Booking> bookings;
    ASSENT_FIELDS(bookings)

    void book(assent::Context& context, std::string room, std::string guest, unsigned seconds) {
        if (bookings.contains(room))
            throw assent::Refused("Taken", room + " is booked by " + bookings.at(room).guest);
        bookings[room] = {guest, std::chrono::system_clock::to_time_t(context.now())};
        context.set_timer(room, std::chrono::seconds(seconds), &Rooms::release, room);
    }

    void release(assent::Context& context, std::string room) {
        bookings.erase(room);
        context.cancel_timer(room);
    }

    std::map<std::string, Booking> list_bookings() const { return bookings; }

    static void describe(assent::Methods<Rooms>& methods) {
        methods.add("book", &Rooms::book, "room", "guest", "seconds");
        methods.add("list_bookings", &Rooms::list_bookings);
        methods.add("release", &Rooms::release, "room");
    }
};
