// peer-load runs assent-bench's load generator against other systems, so that all systems are
// measured and reported in the same way.
#include <cstdio>
#include <map>

#include "bench/generator/run.h"
#include "peers.h"

int main(int argc, char** argv) {
    using namespace assent;
    static const std::map<std::string, bench::MakeTarget> peers{
        {"etcd", peers::make_etcd},           {"etcd-event", peers::make_etcd_event},
        {"etcd-lock", peers::make_etcd_lock}, {"etcd-watch", peers::make_etcd_watch},
        {"floor", peers::make_floor},         {"redis", peers::make_redis},
        {"zookeeper", peers::make_zookeeper}, {"zookeeper-lock", peers::make_zookeeper_lock}};
    const std::string name = argc > 1 ? argv[1] : "";
    if (name == "serve-floor") return peers::serve_floor({argv + 2, argv + argc});
    if (name == "serve-libraft") return peers::serve_libraft({argv + 2, argv + argc});
    const auto peer = peers.find(name);
    if (peer == peers.end()) {
        std::fputs(
            "usage: peer-load SYSTEM -s IP:PORT [ASSENT-BENCH ARGUMENTS]\n"
            "       peer-load serve-floor [--store] IP:PORT FILE [FOLLOWER_IP:PORT…]\n"
            "       peer-load serve-libraft ID DIRECTORY THRESHOLD IP:PORT MEMBER_IP:PORT…\n"
            "SYSTEM is etcd, etcd-event, etcd-lock, etcd-watch, floor, redis, zookeeper or\n"
            "zookeeper-lock.\n"
            "For etcd, --key-file FILE enables TLS. FILE holds a PEM certificate and its key.\n",
            stderr);
        return 64;
    }
    return bench::run({argv + 2, argv + argc}, peer->second);
}
