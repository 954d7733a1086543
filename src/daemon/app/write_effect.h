// The effects of a write to the key-value store that its ledger entry does not show.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace assent {

// A list of keys in one allocation, so that the event loop can free a long list quickly.
class PackedKeys {
  public:
    // Each key must be shorter than 64 KiB.
    explicit PackedKeys(const std::vector<std::string>& keys) {
        for (const std::string& key : keys) {
            data_ += char(key.size() >> 8);
            data_ += char(key.size() & 0xff);
            data_ += key;
        }
    }
    // Returns the list whose data() is `data`, or null if there is no such list.
    static std::shared_ptr<const PackedKeys> parse(std::string_view data) {
        const auto keys = std::make_shared<PackedKeys>(std::vector<std::string>());
        keys->data_ = data;
        size_t offset = 0;
        while (offset + kLengthBytes <= data.size()) keys->read(offset);
        return offset == data.size() ? keys : nullptr;
    }

    const std::string& data() const { return data_; }
    // Returns the key at `offset`, which must be within data(), and moves `offset` to the next key.
    std::string_view read(size_t& offset) const {
        const size_t length = size_t(uint8_t(data_[offset])) << 8 | uint8_t(data_[offset + 1]);
        offset += kLengthBytes + length;
        return std::string_view(data_).substr(offset - length, length);
    }

  private:
    static constexpr size_t kLengthBytes = 2;
    std::string data_;
};

struct WriteEffect {
    enum class Kind : uint8_t {
        // The write has performed all of its puts and deletes.
        performed,
        // A condition has failed, so the write has changed nothing.
        refused,
        // The write has not been applied yet.
        pending,
        // The store no longer has the record of the write.
        forgotten,
    };
    Kind kind = Kind::performed;
    // The keys that the write has deleted by ending their leases, or null if there are none.
    std::shared_ptr<const PackedKeys> expired_keys{};
};

}  // namespace assent
