// Runs a replica of the allocator in pool.hpp, or calls it. To try it on three local nodes:
//
//   assent-try --group pool -- allocator -s {socket} serve {dir}/pool
#include "pool.hpp"

#include <unistd.h>

#include <iostream>

static int print_usage() {
    std::cerr << "usage: allocator [-s SOCKET] [-g GROUP] serve DIRECTORY | allocate OWNER SECONDS"
                 " | release OWNER | list\n";
    return 64;
}

int main(int argc, char** argv) try {
    std::string address, group = "pool";
    for (int option; (option = getopt(argc, argv, "+s:g:")) != -1;) {
        if (option == '?') return print_usage();
        (option == 's' ? address : group) = optarg;
    }
    const std::vector<std::string> words(argv + optind, argv + argc);

    if (words.size() == 2 && words[0] == "serve") {
        assent::Replica<Pool> replica({.group = group, .directory = words[1], .address = address});
        replica.run_until_signal();
        return 0;
    }
    assent::Client<Pool> pool(group, {.address = address});
    if (words.size() == 3 && words[0] == "allocate") {
        std::cout << pool.call(&Pool::allocate, words[1], std::stoll(words[2])) << '\n';
    } else if (words.size() == 2 && words[0] == "release") {
        pool.call(&Pool::release, words[1]);
    } else if (words.size() == 1 && words[0] == "list") {
        for (const auto& [owner, lease] : pool.call(&Pool::list))
            std::cout << owner << ' ' << lease << '\n';
    } else {
        return print_usage();
    }
} catch (const assent::Error& error) {
    std::cerr << "allocator: " << error.what() << '\n';
    return error.exit_code();
} catch (const std::logic_error&) {  // An argument is not a number.
    return print_usage();
}
