// The JSON dialect of etcd 3.4's gateway. The functions are thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "etcd/http/routes.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

// The result of a conversion. `data` is valid only if `status` is ok.
struct Converted {
    Status status;
    std::string data;
};

// Converts a request to protobuf's binary encoding. Empty text stands for an empty message.
Converted decode_json_request(const Route& route, std::string_view json,
                              const RequestLimits& limits = {});
// Converts a binary response to JSON. That of a streaming method is wrapped and ends in a newline.
Converted encode_json_response(const Route& route, const std::string& response);

// Joins the converted parts of Call::send_range_part() into one JSON object.
class JsonRangeJoiner {
  public:
    // Returns the text that continues the object.
    std::string add_part(std::string json);
    // Returns the text that ends the object.
    static std::string_view finish() { return "]}"; }

  private:
    size_t part_count_ = 0;
};

int http_status_for(Code code);
std::string_view http_reason_for(int http_status);
// Returns the body of a response that consists only of an error.
std::string format_json_error(const Status& status);
// Returns the message that ends a stream with an error.
std::string format_json_stream_error(const Status& status);

// Finds the boundaries in a sequence of JSON objects that arrives in pieces. It does not validate.
class JsonSplitter {
  public:
    // Returns the length of the first value in `text`, or 0 if it is incomplete. After a result of
    // 0, the next `text` must begin with the same bytes.
    size_t find_end(std::string_view text);

  private:
    size_t scanned_ = 0;
    int depth_ = 0;
    bool is_in_string_ = false;
    bool is_escaped_ = false;
};

inline bool is_json_blank(std::string_view text) {
    return text.find_first_not_of(" \t\r\n") == std::string_view::npos;
}

}  // namespace assent::etcd
