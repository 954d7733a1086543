// The application's side of the progress page. See "The progress page" in
// doc/reference/application-protocol.md.
#pragma once

#include <sys/mman.h>
#include <sys/stat.h>

#include <cstring>
#include <mutex>

#include "common/base/fd.h"
#include "common/base/owned.h"
#include "common/base/progress_page.h"

namespace assent::lib {

// All methods are thread-safe, and do nothing while there is no page. The class has its own lock,
// because callbacks run without the handle's lock.
class ProgressWriter {
  public:
    // Starts using the page of a new session, unless `descriptor` cannot be mapped.
    void open_page(const Fd& descriptor) {
        struct stat status {};
        if (::fstat(descriptor.get(), &status) != 0 || status.st_size < off_t(sizeof *page_))
            return;
        void* memory =
            ::mmap(nullptr, sizeof *page_, PROT_WRITE | PROT_READ, MAP_SHARED, descriptor.get(), 0);
        if (memory != MAP_FAILED) replace_page(static_cast<SharedProgress*>(memory));
    }
    // Stops using the page, and leaves its contents for the daemon.
    void close_page() { replace_page(nullptr); }

    // Records the start of a write or of one of its steps. A long `name` is truncated.
    void begin_step(uint64_t index, uint32_t step, const char* name) {
        const std::lock_guard lock(mutex_);
        if (!page_) return;
        page_->step = step;
        page_->index = index;
        ::memccpy(page_->name, name, 0, sizeof page_->name);
    }
    // Records the daemon's ID of the query that is running, or 0 after the query.
    void set_query(uint64_t id) {
        const std::lock_guard lock(mutex_);
        if (page_) page_->query = id;
    }
    // Records that the application is no longer processing any write up to `index`.
    void finish_write(uint64_t index) {
        const std::lock_guard lock(mutex_);
        if (page_ && page_->index <= index) page_->index = 0;
    }

  private:
    static void unmap_page(SharedProgress* page) { ::munmap(page, sizeof *page); }

    void replace_page(SharedProgress* page) {
        const std::lock_guard lock(mutex_);
        page_.reset(page);
    }

    std::mutex mutex_;
    Owned<SharedProgress*, unmap_page> page_;
};

}  // namespace assent::lib
