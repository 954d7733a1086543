#include "etcd/http/gzip.h"

#define ZLIB_CONST
#include <zlib.h>

#include <algorithm>

namespace assent::etcd {

std::optional<std::string> decompress_gzip(std::string_view data, size_t max_bytes) {
    constexpr int kGzipWindowBits = 16 + MAX_WBITS;
    z_stream stream{};
    if (inflateInit2(&stream, kGzipWindowBits) != Z_OK) return std::nullopt;
    stream.next_in = reinterpret_cast<const Bytef*>(data.data());
    stream.avail_in = static_cast<uInt>(data.size());
    std::string result;
    int status = Z_OK;
    while (status == Z_OK && stream.total_out <= max_bytes) {
        result.resize(std::min<size_t>(2 * stream.total_out + 4096, max_bytes + 1));
        stream.next_out = reinterpret_cast<Bytef*>(result.data()) + stream.total_out;
        stream.avail_out = static_cast<uInt>(result.size() - stream.total_out);
        status = inflate(&stream, Z_NO_FLUSH);
    }
    result.resize(stream.total_out);
    const bool is_valid = status == Z_OK || (status == Z_STREAM_END && stream.avail_in == 0);
    inflateEnd(&stream);
    if (!is_valid) return std::nullopt;
    return result;
}

}  // namespace assent::etcd
