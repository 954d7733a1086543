// corosync's configuration and status keys: libcmap. Control thread only: its calls block.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/failure.h"
#include "corosync/cluster.h"

namespace assent {

// No std::string: a thread that is left behind may outlive it.
constexpr char kStatusPrefix[] = "runtime.assent.";

class Cmap {
  public:
    Cmap() = default;
    ~Cmap() { close(); }
    Cmap(const Cmap&) = delete;
    Cmap& operator=(const Cmap&) = delete;

    // All int returned are numbers of cs_error_t, 1 for success. open() also starts to track reloads.
    int open();
    void close();
    int dispatch();
    int fd() const { return fd_; }  // -1: closed

    // Reads the nodelist with the configured votes and without the resolved addresses. Does not set
    // `local`, because cmap loses the local node's position when corosync refuses a reload.
    int read_cluster(Cluster& cluster);
    int read_encrypted(bool& encrypted);
    // Is a provider of quorum configured? Without one corosync runs no votequorum.
    int read_votequorum(bool& present);
    // But for `node_votes`.
    int read_device(DeviceSettings& device);
    // Everything below "assent.".
    int read_section(Section& section);

    // True once after a reload was carried out, or nodelist or section changed without one.
    bool take_changed();

    int set(const std::string& key, const StatusValue& value);
    // A key that is not there counts as success.
    int remove(const std::string& key);
    int remove_all(const std::string& prefix);
    int list(const std::string& prefix, std::vector<std::string>& keys);
    // The value as text, whatever its type; of a binary value nothing.
    int read(const std::string& key, std::string& value);
    // Every key that begins so, without that; all values as text.
    int read_all(const std::string& prefix, Section& values);

    // For the C callback.
    void on_reload(bool in_progress);
    void on_key() { keys_changed_ = true; }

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

// The address of a link in the value of runtime.members.NODE.ip: "r(0) ip(192.0.2.1) r(1) ip(198.51.100.1) ".
std::optional<std::string> member_address(std::string_view member, size_t link);

// The section "assent" of a running corosync, asked once; blocks. For start-up and `assentd -t`.
Result<Section> read_running_section();

// Removes the status keys of an assentd that is gone: process `pid`, or another that there is no more. Not those of one that
// was started since and has written its own pid. Blocks, until an alarm() that the caller has set ends the process.
void remove_status_of(pid_t pid);

}  // namespace assent
