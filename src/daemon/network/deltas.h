// Encodes a short message as its differences from the previous message on the same topic. Two
// heartbeats of an idle group differ in about 5 of 110 bytes.
//
// A delta consists of the topic's number, the message's size, and pairs of an offset and the new
// value at that offset. Each of these is one byte. Both sides of a connection start without topics.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

namespace assent::net {

class DeltaEncoder {
  public:
    // Returns whether `message` is short enough, and a number is available for the topic.
    bool can_encode(const std::string& topic, std::string_view message) const {
        return !topic.empty() && message.size() <= UINT8_MAX &&
               (topics_.size() <= UINT8_MAX || topics_.contains(topic));
    }

    // Passes the delta to `send`, and returns its result. `send` returns false if it has dropped
    // the delta. Requires can_encode().
    template <typename Send>
    bool encode(const std::string& topic, std::string_view message, const Send& send) {
        auto& [number, previous] =
            topics_.try_emplace(topic, char(topics_.size()), "").first->second;
        std::string delta{number, char(message.size())};
        for (size_t i = 0; i < message.size(); ++i) {
            if (i >= previous.size() || message[i] != previous[i]) delta += {char(i), message[i]};
        }
        if (!send(std::move(delta))) return false;
        previous = message;
        return true;
    }

  private:
    // The number and the last message of each topic.
    std::map<std::string, std::pair<char, std::string>> topics_;
};

class DeltaDecoder {
  public:
    // Returns the message. Returns nothing if `delta` is malformed, in which case the connection
    // must be closed.
    std::optional<std::string> decode(std::string_view delta) {
        if (delta.empty() || delta.size() % 2 != 0) return std::nullopt;
        std::string& message = messages_[delta[0]];
        message.resize(uint8_t(delta[1]));
        for (size_t i = 2; i < delta.size(); i += 2) {
            if (uint8_t(delta[i]) >= message.size()) return std::nullopt;
            message[uint8_t(delta[i])] = delta[i + 1];
        }
        return message;
    }

  private:
    // The last message of each topic.
    std::map<char, std::string> messages_;
};

}  // namespace assent::net
