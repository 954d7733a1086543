// Records in memory how far a ledger has been synced, so that the next process of the same boot can
// verify that the disk has not changed in the meantime (rule R25).
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "common/base/failure.h"
#include "consensus/ledger/outline.h"

namespace assent::ledger {

// The last durable state of a ledger.
struct Watermark {
    LedgerId ledger;
    // The sequence number of the state files.
    uint64_t sequence = 0;
    // The location and checksum of the last synced record. The segment is 0 if there is no record.
    Location record;
    uint32_t record_crc = 0;
};

// Memory that outlives the process but not the boot. A page of zeros has no watermark. Only the
// holder of the ledger's lock may use the page.
class WatermarkPage {
  public:
    std::optional<Watermark> load() const {
        const uint32_t current = current_.load(std::memory_order_acquire);
        if (current != 1 && current != 2) return std::nullopt;
        return slots_[current - 1];
    }
    // Replaces the watermark atomically, because the process can be killed at any instruction.
    void store(const Watermark& watermark) {
        const uint32_t other = current_.load(std::memory_order_relaxed) == 1 ? 2 : 1;
        slots_[other - 1] = watermark;
        current_.store(other, std::memory_order_release);
    }
    void erase() { current_.store(0, std::memory_order_release); }

  private:
    // The number of the valid slot, counted from 1, or 0 if no slot is valid.
    std::atomic<uint32_t> current_ = 0;
    Watermark slots_[2];
};

// Maps the page in the file `path`, which is created if necessary. A watermark from another boot is
// erased, so the file does not have to be on a tmpfs. After an error, the caller must remove the
// file before it opens the ledger, because the watermark would no longer follow the ledger.
Result<std::shared_ptr<WatermarkPage>> map_watermark(const std::string& path);

}  // namespace assent::ledger
