#include "etcd/api/passwords.h"

#include <crypt.h>
#include <sodium.h>

#include "common/base/clock.h"
#include "common/base/failure.h"

namespace assent::etcd {
namespace {

// The base-2 logarithm of bcrypt's rounds. The default equals etcd's.
constexpr unsigned long kBcryptCost = 10;
constexpr std::string_view kMaxBcryptCost = "14";
constexpr size_t kBcryptHashBytes = 60;
constexpr size_t kMaxPasswordBytes = 72;
constexpr int64_t kMaxPasswordWaitUs = 30'000'000;
constexpr size_t kMaxKnownMatches = 65'536;

// Returns a new salt and the cost.
std::string make_bcrypt_setting() {
    const std::string random = make_random_key();
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    const char* result = crypt_gensalt_rn("$2b$", kBcryptCost, random.data(), int(random.size()),
                                          setting, sizeof setting);
    return result ? result : "";
}

// Returns an empty string if the setting is invalid.
std::string run_bcrypt(const std::string& password, const std::string& setting) {
    const auto state = std::make_unique<crypt_data>();
    const char* hash = crypt_rn(password.c_str(), setting.c_str(), state.get(), sizeof *state);
    return hash ? hash : "";
}

}  // namespace

bool is_valid_password_hash(const std::string& hash) {
    return hash.size() == kBcryptHashBytes && hash.starts_with("$2") && hash[3] == '$' &&
           hash.substr(4, 2) <= kMaxBcryptCost &&
           crypt_checksalt(hash.c_str()) != CRYPT_SALT_INVALID;
}

bool is_hashable_password(const std::string& password) {
    return password.size() <= kMaxPasswordBytes && password.find('\0') == password.npos;
}

std::string make_random_key() {
    if (sodium_init() < 0) throw Failure("cannot initialize libsodium");
    std::string key(crypto_generichash_KEYBYTES, '\0');
    randombytes_buf(key.data(), key.size());
    return key;
}

std::string hash_secret(std::string_view secret, size_t size, std::string_view key) {
    std::string hash(size, '\0');
    crypto_generichash(reinterpret_cast<unsigned char*>(hash.data()), hash.size(),
                       reinterpret_cast<const unsigned char*>(secret.data()), secret.size(),
                       reinterpret_cast<const unsigned char*>(key.data()), key.size());
    return hash;
}

bool are_equal_secrets(std::string_view a, std::string_view b) {
    return a.size() == b.size() && sodium_memcmp(a.data(), b.data(), a.size()) == 0;
}

Status prepare_imported_users(pb::AuthState& state) {
    for (pb::AuthUser& user : *state.mutable_users()) {
        if (!user.password_hash().empty() && !is_valid_password_hash(user.password_hash())) {
            return {Code::invalid_argument,
                    "assent-etcd: the password of the user '" + user.name() +
                        "' is not a bcrypt hash with a cost of at most 14; lower etcd's "
                        "--bcrypt-cost, and set that password again"};
        }
        user.set_token_key(make_random_key());
    }
    return {};
}

void Passwords::hash(const CallPtr& call, std::string password,
                     std::function<void(std::string)> done) {
    submit({call, std::move(password), make_bcrypt_setting(), std::move(done)});
}

void Passwords::check(const CallPtr& call, const pb::AuthUser* user, std::string password,
                      std::function<void(bool)> done) {
    if (!is_hashable_password(password)) return done(false);
    // The password is hashed even for an unknown user, so that timing does not reveal the users.
    const std::string expected = user ? user->password_hash() : "";
    submit({call, std::move(password), expected.empty() ? make_bcrypt_setting() : expected,
            [expected, done = std::move(done)](const std::string& hash) {
                done(!expected.empty() && are_equal_secrets(hash, expected));
            }});
}

std::string Passwords::make_fingerprint(const Job& job) const {
    return hash_secret(job.password, crypto_generichash_BYTES, fingerprint_key_);
}

bool Passwords::is_known_match(const Job& job) const {
    const auto found = matches_.find(job.setting);
    return found != matches_.end() && are_equal_secrets(found->second, make_fingerprint(job));
}

void Passwords::submit(Job job) {
    if (is_known_match(job)) return job.done(job.setting);
    job.deadline_us = raw_now_us() + kMaxPasswordWaitUs;
    const CallPtr call = job.call;
    if (!jobs_.push(call->peer().address, std::move(job))) return call->finish(kTooManyRequests);
    start_next_job();
}

void Passwords::start_next_job() {
    while (worker_.pending() == 0 && !jobs_.is_empty()) {
        Job job = jobs_.pop();
        if (raw_now_us() > job.deadline_us) job.call->finish(kTimedOut);
        if (!job.call->is_open()) continue;
        if (is_known_match(job)) {
            job.done(job.setting);
            continue;
        }
        worker_.compute([password = job.password,
                         setting = job.setting] { return run_bcrypt(password, setting); },
                        [this, job](const std::string& hash) {
                            if (matches_.size() >= kMaxKnownMatches) matches_.clear();
                            if (are_equal_secrets(hash, job.setting))
                                matches_[hash] = make_fingerprint(job);
                            job.done(hash);
                            start_next_job();
                        });
    }
}

}  // namespace assent::etcd
