// Benchmark clients for the systems that assent is compared with. A successful write means:
// - etcd, ZooKeeper, libraft and floor (see floor.cc): a majority of the servers has synced it.
// - Redis (SET followed by WAIT 1): the master has synced it and one replica has received it.
#pragma once

#include <unistd.h>

#include <string>
#include <vector>

#include "bench/generator/target.h"

namespace assent::peers {

std::unique_ptr<bench::Target> make_etcd(lib::Reactor&, const std::string& endpoint,
                                         const bench::BenchOptions&);
std::unique_ptr<bench::Target> make_floor(lib::Reactor&, const std::string& endpoint,
                                          const bench::BenchOptions&);
// Runs a floor server until it is killed, and returns an exit code on failure. The arguments are an
// optional --store, the IP:PORT to listen on, the log file, and the IP:PORT of each follower.
int serve_floor(const std::vector<std::string>& arguments);
// Runs a libraft server until it is killed, and returns an exit code on failure. The arguments are
// its position among the members (from 1), an empty directory, the number of entries between
// snapshots (0 for the default), the IP:PORT for clients, and the IP:PORT of each member. Use the
// client of make_floor().
int serve_libraft(const std::vector<std::string>& arguments);
std::unique_ptr<bench::Target> make_redis(lib::Reactor&, const std::string& endpoint,
                                          const bench::BenchOptions&);
// A linearizable read is approximated by sync followed by getData. This is not strictly
// linearizable, because sync does not verify with a majority that the leader is still current.
std::unique_ptr<bench::Target> make_zookeeper(lib::Reactor&, const std::string& endpoint,
                                              const bench::BenchOptions&);

// A put completes when its event has reached 1,000 watchers. Use it with one connection.
std::unique_ptr<bench::Target> make_etcd_watch(lib::Reactor&, const std::string& endpoint,
                                               const bench::BenchOptions&);
// Like make_etcd_watch(), but with one watcher.
std::unique_ptr<bench::Target> make_etcd_event(lib::Reactor&, const std::string& endpoint,
                                               const bench::BenchOptions&);

// For the lock clients, a put acquires and then releases a lock. Each connection is one contender,
// so the options -c and -n must be equal.
std::unique_ptr<bench::Target> make_etcd_lock(lib::Reactor&, const std::string& endpoint,
                                              const bench::BenchOptions&);
std::unique_ptr<bench::Target> make_zookeeper_lock(lib::Reactor&, const std::string& endpoint,
                                                   const bench::BenchOptions&);
// Returns a lock name that is unique to this process, because the contenders of a previous run stay
// queued until their sessions expire.
inline const std::string& lock_name() {
    static const std::string name = "lock-" + std::to_string(::getpid());
    return name;
}

}  // namespace assent::peers
