// Forwards RocksDB's warnings to the program's log, because RocksDB's own log file would hide them
// and cannot be written on a full disk. Only code that links RocksDB includes this file.
#pragma once

#include <rocksdb/env.h>

#include <array>
#include <cstdio>

#include "base/log.h"

namespace assent {

// Any thread may log through this class.
class RocksdbLog : public rocksdb::Logger {
  public:
    // `prefix` begins each message, and must outlive this object.
    explicit RocksdbLog(const char* prefix) : Logger(rocksdb::WARN_LEVEL), prefix_(prefix) {}

    using Logger::Logv;
    // The header lists RocksDB's version and options, which are not warnings.
    void LogHeader(const char*, va_list) override {}
    void Logv(const char* format, va_list arguments) override {
        std::array<char, 480> line;
        std::vsnprintf(line.data(), line.size(), format, arguments);
        ASSENT_WARNING("{}: {}", prefix_, line.data());
    }

  private:
    const char* const prefix_;
};

}  // namespace assent
