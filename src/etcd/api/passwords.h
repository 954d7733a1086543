// Hashes and checks passwords with bcrypt, as etcd does, outside the event loop.
#pragma once

#include <functional>
#include <string>
#include <unordered_map>

#include "etcd/api/fair_queue.h"
#include "etcd/rpc/call.h"
#include "etcd/rpc/worker.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// Returns whether `hash` is a bcrypt hash whose cost is acceptable.
bool is_valid_password_hash(const std::string& hash);
// Returns whether bcrypt uses every byte of the password.
bool is_hashable_password(const std::string& password);
std::string make_random_key();
// Returns a BLAKE2b hash of `size` bytes, which is keyed unless `key` is empty.
std::string hash_secret(std::string_view secret, size_t size, std::string_view key = {});
// Compares in constant time.
bool are_equal_secrets(std::string_view a, std::string_view b);
// Gives each user a new token key. Fails if a password hash is not acceptable.
Status prepare_imported_users(pb::AuthState& state);

// One hash takes about 50 ms. Addresses take turns, so that a client that guesses passwords delays
// others only slightly. If the queue is full or a call has waited for 30 seconds, the call fails
// and `done` is not called. Use this class only on the loop's thread.
class Passwords {
  public:
    explicit Passwords(Loop& loop) : worker_(loop) {}

    // Passes the hash of a hashable password to `done`.
    void hash(const CallPtr& call, std::string password, std::function<void(std::string)> done);
    // Passes to `done` whether the password is the user's. `user` may be null.
    void check(const CallPtr& call, const pb::AuthUser* user, std::string password,
               std::function<void(bool)> done);

  private:
    struct Job {
        CallPtr call;
        std::string password;
        // The hash to compare with, or the salt and the cost of a new one.
        std::string setting;
        std::function<void(std::string)> done;
        int64_t deadline_us = 0;
    };

    void submit(Job job);
    void start_next_job();
    std::string make_fingerprint(const Job& job) const;
    bool is_known_match(const Job& job) const;

    FairQueue<std::string, Job> jobs_{16'384};
    // The fingerprints of the passwords that have matched, by hash. etcd's clients authenticate for
    // every new stream.
    std::unordered_map<std::string, std::string> matches_;
    const std::string fingerprint_key_ = make_random_key();
    Worker worker_;
};

}  // namespace assent::etcd
