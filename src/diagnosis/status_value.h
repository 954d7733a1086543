// Accessors for the status JSON of a group, which tolerate missing fields.
#pragma once

#include <cstdint>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

namespace assent::diagnosis {

using Number = std::optional<double>;

// A reference to an element of the status JSON. A missing element or one of an unexpected type
// yields an empty result instead of an error, because assentd and its reader may be different
// versions. The JSON is immutable, so any thread may read it.
class StatusValue {
  public:
    StatusValue() = default;
    // Returns an empty value if `json` is not a valid JSON object.
    static StatusValue parse(const std::string& json);

    // Returns true if the element exists and is not null.
    explicit operator bool() const;
    StatusValue operator[](const char* name) const;
    std::vector<StatusValue> items() const;
    std::string as_string() const;
    // Returns the numeric value, or nothing for other types. A boolean converts to 0 or 1.
    Number as_number() const;
    // Returns the value of an unsigned integer or a boolean, and 0 for other types.
    uint64_t as_uint() const;
    bool is_true() const { return as_uint() != 0; }
    // Returns true only if the element exists and is false or 0.
    bool is_false() const { return as_number() == 0.0; }

  private:
    explicit StatusValue(std::shared_ptr<const nlohmann::json> json) : json_(std::move(json)) {}

    std::shared_ptr<const nlohmann::json> json_;
};

struct Member {
    uint64_t node = 0;
    bool is_voter = false;
    // The member's element in the "voters" or "observers" array of the status.
    StatusValue row;
};

// Returns the voters and observers, sorted by node ID. A node whose disk was replaced appears twice
// in the status; the result contains only the entry that is marked as present, which describes the
// new disk.
std::vector<Member> list_members(const StatusValue& status);
// Returns true if the JSON array `nodes` contains `node`.
bool has_node(const StatusValue& nodes, uint64_t node);

}  // namespace assent::diagnosis
