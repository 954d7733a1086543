#include "etcd/api/snapshot_response.h"

#include <gnutls/crypto.h>

#include "common/base/crc32c.h"
#include "etcd/store/snapshot_encoder.h"

namespace assent::etcd {
namespace {

constexpr size_t kSha256Bytes = 32;
// The first pass reads this much for each response, so that a cancelled call ends soon.
constexpr uint64_t kMeasuredBytesPerResponse = 64 << 20;

class SnapshotDownload {
  public:
    SnapshotDownload(pb::ResponseHeader header, SnapshotHeader file_header, FrozenStore store)
        : file_header_(std::move(file_header)), store_(std::move(store)) {
        *response_.mutable_header() = std::move(header);
    }
    ~SnapshotDownload() {
        if (hash_) gnutls_hash_deinit(hash_, nullptr);
    }

    ResponsePart produce() {
        if (store_) {
            image_ = std::exchange(store_, std::nullopt)->make_image();
            encoder_.emplace(image_);
        }
        if (!hash_) return measure();
        if (std::string part = encoder_->encode_part(); !part.empty()) return send(std::move(part));
        if (remaining_bytes_ > 0) return send(std::string(remaining_bytes_, '\0'));
        // As in etcd, the hash has its own response and does not count as remaining.
        response_.mutable_blob()->resize(kSha256Bytes);
        gnutls_hash_output(hash_, response_.mutable_blob()->data());
        return {response_.SerializeAsString()};
    }

  private:
    // Continues the first pass, and sends the file's header at its end.
    ResponsePart measure() {
        const uint64_t end = file_header_.bytes + kMeasuredBytesPerResponse;
        for (std::string part; !(part = encoder_->encode_part()).empty();) {
            file_header_.checksum = crc32c(part, file_header_.checksum);
            file_header_.bytes += part.size();
            // The size is not known yet, but a client may take 0 for the end.
            response_.set_remaining_bytes(file_header_.bytes);
            if (file_header_.bytes >= end) return {response_.SerializeAsString(), 0, false};
        }
        if (gnutls_hash_init(&hash_, GNUTLS_DIG_SHA256) < 0)
            throw Failure("SHA-256 is unavailable");
        encoder_.emplace(image_);
        remaining_bytes_ =
            measure_etcd_snapshot_file(encoded_header_size(file_header_) + file_header_.bytes) -
            kSha256Bytes;
        return send(encode_snapshot_header(file_header_));
    }

    ResponsePart send(std::string blob) {
        gnutls_hash(hash_, blob.data(), blob.size());
        remaining_bytes_ -= blob.size();
        response_.set_remaining_bytes(remaining_bytes_);
        response_.set_blob(std::move(blob));
        return {response_.SerializeAsString(), 0, false};
    }

    pb::SnapshotResponse response_;
    SnapshotHeader file_header_;
    std::optional<FrozenStore> store_;
    StoreImage image_;
    std::optional<SnapshotEncoder> encoder_;
    // Null during the first pass.
    gnutls_hash_hd_t hash_ = nullptr;
    uint64_t remaining_bytes_ = 0;
};

}  // namespace

Producer make_snapshot_producer(pb::ResponseHeader header, SnapshotHeader file_header,
                                FrozenStore store) {
    return [download = std::make_shared<SnapshotDownload>(std::move(header), std::move(file_header),
                                                          std::move(store))] {
        return download->produce();
    };
}

}  // namespace assent::etcd
