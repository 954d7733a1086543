// Replicated balances that never go below zero. The example shows refusals, asynchronous calls, and
// work that only the master does: it sends each withdrawal to a bank, which standard output stands
// in for.
//
//   accounts [-s SOCKET] [-g GROUP] serve DIRECTORY       run a replica
//   accounts [-s SOCKET] [-g GROUP] deposit NAME AMOUNT   add AMOUNT and print the new balance
//   accounts [-s SOCKET] [-g GROUP] withdraw NAME AMOUNT  pay AMOUNT out and print the new balance
//   accounts [-s SOCKET] [-g GROUP] drain NAME COUNT      withdraw 1, COUNT times at once, and
//                                                         print the number of successes
//   accounts [-s SOCKET] [-g GROUP] list                  print all balances
#include <assent/machine.hpp>

#include <unistd.h>

#include <deque>
#include <iostream>
#include <map>

struct InsufficientFunds : assent::Refused {
    InsufficientFunds() : Refused("InsufficientFunds", "the balance is too low") {}
};

struct Payout {
    uint64_t number = 0;
    std::string name;
    int64_t amount = 0;
    ASSENT_FIELDS(number, name, amount)
};

struct Accounts {
    std::map<std::string, int64_t> balances;
    // The withdrawals that the bank may not have received yet.
    std::deque<Payout> payouts;
    uint64_t last_payout = 0;
    ASSENT_FIELDS(balances, payouts, last_payout)

    static void check_transfer(const std::string& name, int64_t amount) {
        if (name.empty()) throw assent::Refused("BadTransfer", "the name of the account is empty");
        if (amount <= 0) throw assent::Refused("BadTransfer", "the amount must be positive");
    }

    int64_t deposit(std::string name, int64_t amount) {
        check_transfer(name, amount);
        if (amount > INT64_MAX - get_balance(name))
            throw assent::Refused("Overflow", "the balance would be too high");
        return balances[name] += amount;
    }

    int64_t withdraw(std::string name, int64_t amount) {
        check_transfer(name, amount);
        if (amount > get_balance(name)) throw InsufficientFunds();
        payouts.push_back({++last_payout, name, amount});
        return balances[name] -= amount;
    }

    void mark_sent(uint64_t through_number) {
        while (!payouts.empty() && payouts.front().number <= through_number) payouts.pop_front();
    }

    int64_t get_balance(const std::string& name) const {
        return balances.contains(name) ? balances.at(name) : 0;
    }
    std::map<std::string, int64_t> list() const { return balances; }
    std::vector<Payout> list_unsent() const {
        return {payouts.begin(), payouts.begin() + std::min<ptrdiff_t>(std::ssize(payouts), 1000)};
    }

    static void describe(assent::Methods<Accounts>& methods) {
        methods.doc("Accounts that cannot be overdrawn.");
        methods.add("deposit", &Accounts::deposit, "name", "amount")
            .doc("Returns the new balance.");
        methods.add("withdraw", &Accounts::withdraw, "name", "amount");
        methods.add("mark_sent", &Accounts::mark_sent, "through_number");
        methods.add("list", &Accounts::list);
        methods.add("list_unsent", &Accounts::list_unsent);
        methods.add_refusal<InsufficientFunds>().http_status(402).doc("The balance is too low.");
        methods.add_refusal("BadTransfer").http_status(422);
        methods.add_refusal("Overflow").http_status(422);
    }
};

// A command must not contact the bank, because it runs on every replica and again after a restart.
// If the master fails before mark_sent, the next master sends the same payouts again, so the bank
// must ignore a number that it has seen.
static void send_payouts(assent::Mastership<Accounts>& master) {
    do {
        const std::vector<Payout> unsent = master.client().call(&Accounts::list_unsent);
        for (const Payout& payout : unsent)
            std::cout << "payout " << payout.number << ": " << payout.amount << " to "
                      << payout.name << " (fencing number " << master.fencing_number() << ')'
                      << std::endl;
        if (!unsent.empty()) master.client().call(&Accounts::mark_sent, unsent.back().number);
    } while (master.wait_for(std::chrono::milliseconds(200)));
}

static int drain(assent::Client<Accounts>& accounts, const std::string& name, int count) {
    int successes = 0;
    const auto count_success = [&successes](const assent::Result<int64_t>& result) {
        try {
            result.value();
            ++successes;
        } catch (const InsufficientFunds&) {
            // This outcome is expected. Any other error propagates from wait().
        }
    };
    for (int i = 0; i < count; ++i)
        accounts.call_async(count_success, &Accounts::withdraw, name, 1);
    accounts.wait();
    return successes;
}

static int print_usage() {
    std::cerr << "usage: accounts [-s SOCKET] [-g GROUP] serve DIRECTORY | deposit NAME AMOUNT"
                 " | withdraw NAME AMOUNT | drain NAME COUNT | list\n";
    return 64;
}

int main(int argc, char** argv) try {
    std::string address, group = "accounts";
    for (int option; (option = getopt(argc, argv, "+s:g:")) != -1;) {
        if (option == '?') return print_usage();
        (option == 's' ? address : group) = optarg;
    }
    const std::vector<std::string> words(argv + optind, argv + argc);

    if (words.size() == 2 && words[0] == "serve") {
        assent::Replica<Accounts> replica(
            {.group = group, .directory = words[1], .address = address});
        replica.while_master(send_payouts);
        replica.run_until_signal();
        return 0;
    }
    assent::Client<Accounts> accounts(group, {.address = address});
    if (words.size() == 3 && words[0] == "deposit") {
        std::cout << accounts.call(&Accounts::deposit, words[1], std::stoll(words[2])) << '\n';
    } else if (words.size() == 3 && words[0] == "withdraw") {
        std::cout << accounts.call(&Accounts::withdraw, words[1], std::stoll(words[2])) << '\n';
    } else if (words.size() == 3 && words[0] == "drain") {
        std::cout << drain(accounts, words[1], std::stoi(words[2])) << '\n';
    } else if (words.size() == 1 && words[0] == "list") {
        for (const auto& [name, balance] : accounts.call(&Accounts::list))
            std::cout << name << ' ' << balance << '\n';
    } else {
        return print_usage();
    }
} catch (const assent::Error& error) {
    std::cerr << "accounts: " << error.what() << '\n';
    return error.exit_code();
} catch (const std::logic_error&) {  // An argument is not a number.
    return print_usage();
}
