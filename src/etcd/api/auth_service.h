// The Auth service. The store applies its changes, and checks who may make them.
#pragma once

#include "etcd/api/call_runner.h"
#include "etcd/api/passwords.h"

namespace assent::etcd {

// Use the service only on the loop's thread.
class AuthService {
  public:
    AuthService(Loop& loop, CallRunner& runner) : runner_(runner), passwords_(loop) {}

    // Starts an Authenticate call, which needs no credentials.
    void authenticate(const CallPtr& call, std::string_view request);
    // Starts any other call of the service.
    void start_call(const CallPtr& call, std::string_view request, const pb::Caller& caller);

  private:
    void check_password(const CallPtr& call, const pb::AuthenticateRequest& request);
    // Writes a command that adds a user or changes a password, after it has hashed the password.
    void set_password(const CallPtr& call, pb::Command command, const std::string& password,
                      const std::string& encoded_hash);
    // Passes the user's current hash to `done` if the password matches it, so that the tokens stay
    // valid, and otherwise a new hash.
    void rehash_password(const CallPtr& call, const std::string& name, const std::string& password,
                         const std::function<void(std::string)>& done);
    void answer_query(Call& call, const std::string& name);

    CallRunner& runner_;
    Passwords passwords_;
};

}  // namespace assent::etcd
