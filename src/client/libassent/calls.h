// Helpers for the functions of the C interface. They look up the handle, validate requests and copy
// replies.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <new>
#include <span>
#include <string>

#include "client/libassent/errors.h"
#include "client/libassent/handle.h"

namespace assent::lib::calls {

constexpr uint32_t kMaxTimeoutMs = 3'600'000;

// Returns the open handle with this number, or null.
std::shared_ptr<Handle> find_handle(assent_handle_t handle);

inline const char* describe_error(cs_error_t error) {
    switch (error) {
        case CS_OK: return "no error";
        case CS_ERR_BAD_HANDLE: return "the handle does not exist or has been finalized";
        case CS_ERR_TRY_AGAIN:
            return "the queue is full or no callback is pending; try again later";
        case CS_ERR_BUSY:
            return "the handle is already being dispatched, either by another thread or further up "
                   "the call stack";
        case CS_ERR_EXIST: return "the handle is already attached";
        case CS_ERR_NOT_EXIST:
            return "the ID is unknown, or the request has already been completed or withdrawn";
        case CS_ERR_BAD_OPERATION: return "the handle is not attached";
        case CS_ERR_NOT_SUPPORTED:
            return "an application can attach only through the path of the daemon's Unix socket";
        case CS_ERR_TOO_BIG: return "the write result or query response exceeds 1 MiB";
        case CS_ERR_INVALID_PARAM: return "an argument is out of range";
        default: return "the call failed";
    }
}

// Returns whether `input` is too new for this version, because it sets a field beyond `Struct`.
template <typename Struct> bool has_unknown_fields(const Struct& input) {
    const char* bytes = reinterpret_cast<const char*>(&input);
    return input.size > sizeof input && std::any_of(bytes + sizeof input, bytes + input.size,
                                                    [](char byte) { return byte != 0; });
}

// Calls `fn` with the Handle that `handle` identifies, and records a description of any error.
template <typename Fn> cs_error_t with_handle(assent_handle_t handle, Fn&& fn) {
    return catch_exceptions([&] {
        get_error_detail().clear();
        const std::shared_ptr<Handle> found = find_handle(handle);
        const cs_error_t error = found ? fn(*found) : CS_ERR_BAD_HANDLE;
        if (error != CS_OK && get_error_detail().empty())
            get_error_detail() = describe_error(error);
        return error;
    });
}

// Like with_handle(), but calls `fn` with the handle's ApplicationRole while holding its lock.
template <typename Fn> cs_error_t with_application(assent_handle_t handle, const Fn& fn) {
    return with_handle(handle, [&fn](Handle& self) { return self.with_application(fn); });
}

inline bool is_valid_buffer(const void* data, size_t length) { return data || length == 0; }

inline cs_error_t check_request(const void* data, size_t length, uint32_t timeout_ms) {
    if (!is_valid_buffer(data, length))
        return invalid_argument("'data' is NULL, but 'length' is not 0");
    if (timeout_ms > kMaxTimeoutMs)
        return invalid_argument("'timeout_ms' exceeds the maximum of one hour");
    if (length > kMaxRequest)
        return set_error(CS_ERR_TOO_BIG,
                         fmt::format("the request is {} bytes long, but the maximum is {}", length,
                                     kMaxRequest));
    return CS_OK;
}

// Copies a reply and all that it points to into one allocation, which assent_reply_free() releases.
inline assent_reply_t* copy_reply(const assent_reply_t& source) {
    const std::span receipts(source.receipts, source.receipt_count);
    size_t size = sizeof source + source.length + std::strlen(source.reason) + 1;
    for (const assent_receipt_t& receipt : receipts)
        size += sizeof receipt + receipt.result_length + std::strlen(receipt.name) + 1;
    auto* end = static_cast<char*>(std::malloc(size));
    if (!end) throw std::bad_alloc();
    const auto append = [&end](const void* data, size_t length) {
        return length ? std::memcpy(std::exchange(end, end + length), data, length) : nullptr;
    };
    const auto append_text = [&append](const char* text) {
        return static_cast<const char*>(append(text, std::strlen(text) + 1));
    };
    auto* reply = static_cast<assent_reply_t*>(append(&source, sizeof source));
    auto* copies = static_cast<assent_receipt_t*>(append(receipts.data(), receipts.size_bytes()));
    reply->receipts = copies;
    reply->data = append(source.data, source.length);
    reply->reason = append_text(source.reason);
    for (assent_receipt_t& receipt : std::span(copies, receipts.size())) {
        receipt.result = append(receipt.result, receipt.result_length);
        receipt.name = append_text(receipt.name);
    }
    return reply;
}

// The arguments in which a function with a callback differs from its variant that ends in "_wait".
struct ReplyMode {
    static ReplyMode with_callback(uint32_t timeout_ms, assent_reply_fn_t done, void* user) {
        return {.timeout_ms = timeout_ms, .done = done, .user = user};
    }
    // If `out` is not null, it is cleared now, and receives a copy of the reply later.
    static ReplyMode blocking(uint32_t timeout_ms, assent_reply_t** out) {
        if (out) *out = nullptr;
        return {.timeout_ms = timeout_ms, .is_blocking = true, .out = out};
    }

    uint32_t timeout_ms = 0;
    assent_reply_fn_t done = nullptr;
    void* user = nullptr;
    bool is_blocking = false;
    assent_reply_t** out = nullptr;
};

// Checks the timeout and submits a request. If `mode` is blocking, also waits for the reply.
inline cs_error_t send_request(Handle& handle, pb::Request&& request, const ReplyMode& mode,
                               const Exchange& exchange = nullptr) {
    cs_error_t error = check_request(nullptr, 0, mode.timeout_ms);
    if (error != CS_OK) return error;
    if (!mode.is_blocking)
        return handle.submit(std::move(request), mode.timeout_ms, mode.done, mode.user, exchange);
    const pb::Request::WhatCase request_type = request.what_case();
    pb::Reply reply;
    error = handle.call(std::move(request), mode.timeout_ms, reply, exchange);
    if (error != CS_OK) return error;
    const ReplyView view(reply, request_type);
    if (mode.out) *mode.out = copy_reply(view);
    if (view.error != CS_OK) get_error_detail() = view.reason;
    return view.error;
}

}  // namespace assent::lib::calls
