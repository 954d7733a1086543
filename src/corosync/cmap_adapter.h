// A wrapper for libcmap, which provides access to corosync's configuration and status keys. The
// calls block, so assentd makes them only on the control thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "corosync/cluster.h"

namespace assent {

// The prefix of assentd's status keys. It is not a std::string, because a detached thread may still
// use it after static destructors have run.
constexpr char kStatusPrefix[] = "runtime.assent.";

class Cmap {
  public:
    Cmap() = default;
    ~Cmap() { close(); }
    Cmap(const Cmap&) = delete;
    Cmap& operator=(const Cmap&) = delete;

    // Connects to corosync and starts tracking reloads and changes to the nodelist. Like all
    // methods that return int, it returns a cs_error_t value, which is CS_OK (1) on success.
    int open();
    void close();
    // Runs the callbacks for all pending notifications. Call it when fd() is readable.
    int dispatch();
    // Returns the connection's descriptor, or -1 if the connection is closed.
    int fd() const { return fd_; }

    // Reads the nodelist, including the configured votes but not the resolved addresses. Does not
    // set `local`, because cmap loses the local node's position when a configuration reload fails.
    int read_cluster(Cluster& cluster);
    // Sets `present` to whether votequorum is configured as the quorum provider. Otherwise corosync
    // does not run the votequorum service.
    int read_votequorum(bool& present);
    // Reads all fields of `device` except `node_votes`.
    int read_device(DeviceSettings& device);

    // Returns true once after a successful reload, or after a change to the nodelist. Returns false
    // while a reload is in progress.
    bool take_change_flag();

    int set(const std::string& key, const StatusValue& value);
    // Deletes a key. A missing key is not an error.
    int remove(const std::string& key);
    int remove_all(const std::string& prefix);
    int list(const std::string& prefix, std::vector<std::string>& keys);
    // Reads a value of any type as text. A binary value is read as an empty string.
    int read(const std::string& key, std::string& value);
    // Reads all keys that start with `prefix` as text. The keys in `values` do not include the
    // prefix.
    int read_all(const std::string& prefix, Section& values);

    // These two methods are public only because libcmap's C callback calls them.
    void on_reload(bool in_progress);
    void on_key_changed() { keys_changed_ = true; }

  private:
    uint64_t handle_ = 0;
    int fd_ = -1;
    bool reloading_ = false;
    bool reloaded_ = false;
    bool keys_changed_ = false;
};

// Parses the keys below "nodelist.". `totem` supplies the link priorities and the settings for
// generating node IDs. Does not resolve names and leaves Node::addresses empty.
Cluster parse_nodelist(const Section& nodelist, const Section& totem = {});

// Extracts the address of a link from the value of runtime.members.NODE.ip, which has the form
// "r(0) ip(192.0.2.1) r(1) ip(198.51.100.1) ".
std::optional<std::string> member_address(std::string_view member, size_t link);

// Removes the status keys from cmap if they were written by process `pid` or by a process that no
// longer exists. The keys of a newer, running assentd are kept. This can block indefinitely, so the
// caller should set an alarm().
void remove_stale_status_keys(pid_t pid);

}  // namespace assent
