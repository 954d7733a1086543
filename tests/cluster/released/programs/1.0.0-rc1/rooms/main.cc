#include "rooms.hpp"

#include <iostream>
#include <vector>

int main(int argc, char** argv) try {
    const std::vector<std::string> words(argv + 1, argv + argc);
    if (words.size() == 3 && words[1] == "serve") {
        assent::Replica<Rooms> replica(
            {.group = "rooms", .directory = words[2], .address = words[0]});
        replica.run_until_signal();
    } else if (words.size() == 4 && words[1] == "book") {
        assent::Client<Rooms> rooms("rooms", {.address = words[0]});
        rooms.call(&Rooms::book, words[2], words[3], 3600);
        for (const auto& [room, booking] : rooms.call(&Rooms::list_bookings))
            std::cout << room << ": " << booking.guest << '\n';
    } else {
        std::cerr << "usage: rooms SOCKET serve DIRECTORY | SOCKET book ROOM GUEST\n";
        return 64;
    }
} catch (const assent::Error& error) {
    std::cerr << "rooms: " << error.what() << '\n';
    return error.exit_code();
}
