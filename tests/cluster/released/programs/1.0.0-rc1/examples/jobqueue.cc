// A replicated job queue that shows members, events, timers and watches. A job returns to the queue
// when its worker leaves the group, for example because it was killed, or when its time limit has
// passed.
//
//   jobqueue [-s SOCKET] [-g GROUP] serve DIRECTORY  run a replica
//   jobqueue [-s SOCKET] [-g GROUP] add TEXT         add a job and print its number
//   jobqueue [-s SOCKET] [-g GROUP] work SECONDS     wait for a job, take it for at most SECONDS,
//                                                    print it, and finish it after a line of input
//   jobqueue [-s SOCKET] [-g GROUP] list             print the number, state and text of each job
#include <assent/machine.hpp>

#include <unistd.h>

#include <algorithm>
#include <iostream>
#include <map>

struct Job {
    uint64_t number = 0;
    std::string text;
    // The client that is working on the job, or 0.
    uint64_t worker = 0;
    ASSENT_FIELDS(number, text, worker)
};

class Queue {
  public:
    uint64_t add(std::string text) {
        if (text.empty() || text.size() > 255)
            throw assent::Refused("BadText", "the text of a job must have 1 to 255 bytes");
        ++last_number_;
        jobs_[last_number_] = {last_number_, std::move(text)};
        return last_number_;
    }

    // Assigns the oldest waiting job to the caller.
    Job take(assent::Context& context, std::chrono::seconds limit) {
        if (!context.is_sender_member())
            throw assent::Refused("NotJoined", "a worker must join before it takes a job");
        for (auto& [number, job] : jobs_) {
            if (job.worker) continue;
            job.worker = context.sender();
            context.set_timer(std::to_string(number), limit, &Queue::requeue, number);
            return job;
        }
        throw assent::Refused("NoJob", "no job is waiting");
    }

    void finish(assent::Context& context, uint64_t number) {
        const auto found = jobs_.find(number);
        if (found == jobs_.end() || found->second.worker != context.sender())
            throw assent::Refused("NotAssigned", "the job is no longer assigned to this worker");
        jobs_.erase(found);
        context.cancel_timer(std::to_string(number));
    }

    bool has_waiting_job() const {
        return std::ranges::any_of(jobs_, [](const auto& entry) { return !entry.second.worker; });
    }
    const std::map<uint64_t, Job>& list() const { return jobs_; }

    static void describe(assent::Methods<Queue>& methods) {
        methods.add("add", &Queue::add, "text");
        methods.add("take", &Queue::take, "limit");
        methods.add("finish", &Queue::finish, "number");
        methods.add("has_waiting_job", &Queue::has_waiting_job);
        methods.add("list", &Queue::list);
        methods.add("requeue", &Queue::requeue, "number").internal();
        methods.on_client_left(&Queue::requeue_jobs_of);
    }

  private:
    void requeue(assent::Context& context, uint64_t number) {
        jobs_.at(number).worker = 0;
        context.cancel_timer(std::to_string(number));
    }

    void requeue_jobs_of(assent::Context& context, assent::Member worker) {
        for (const auto& [number, job] : jobs_)
            if (job.worker == worker.id) requeue(context, number);
    }

    std::map<uint64_t, Job> jobs_;
    uint64_t last_number_ = 0;
    ASSENT_FIELDS(jobs_, last_number_)
};

// Another worker may take the job first, so the worker then waits again.
static Job wait_for_job(assent::Client<Queue>& queue, std::chrono::seconds limit) {
    for (;;) {
        queue.wait_until(std::identity(), std::chrono::milliseconds::max(),
                         &Queue::has_waiting_job);
        try {
            return queue.call(&Queue::take, limit);
        } catch (const assent::Refused& refusal) {
            if (refusal.name() != "NoJob") throw;
        }
    }
}

static int print_usage() {
    std::cerr << "usage: jobqueue [-s SOCKET] [-g GROUP] serve DIRECTORY | add TEXT | work SECONDS"
                 " | list\n";
    return 64;
}

int main(int argc, char** argv) try {
    std::string address, group = "jobs";
    for (int option; (option = getopt(argc, argv, "+s:g:")) != -1;) {
        if (option == '?') return print_usage();
        (option == 's' ? address : group) = optarg;
    }
    const std::vector<std::string> words(argv + optind, argv + argc);

    if (words.size() == 2 && words[0] == "serve") {
        assent::Replica<Queue> replica({.group = group, .directory = words[1], .address = address});
        replica.run_until_signal();
        return 0;
    }
    assent::Client<Queue> queue(group, {.address = address});
    if (words.size() == 2 && words[0] == "add") {
        std::cout << queue.call(&Queue::add, words[1]) << '\n';
    } else if (words.size() == 2 && words[0] == "work") {
        const std::chrono::seconds limit(std::stoi(words[1]));
        queue.join();
        const Job job = wait_for_job(queue, limit);
        std::cout << job.number << ' ' << job.text << std::endl;
        if (std::string line; std::getline(std::cin, line)) queue.call(&Queue::finish, job.number);
    } else if (words.size() == 1 && words[0] == "list") {
        for (const auto& [number, job] : queue.call(&Queue::list))
            std::cout << number << (job.worker ? " taken " : " waiting ") << job.text << '\n';
    } else {
        return print_usage();
    }
} catch (const assent::Error& error) {
    std::cerr << "jobqueue: " << error.what() << '\n';
    return error.exit_code();
} catch (const std::logic_error&) {  // An argument is not a number.
    return print_usage();
}
