// Process-wide management of file descriptors: the limit, the standard streams and descriptor 0.
#pragma once

#include <cstddef>
#include <functional>

namespace assent {

// Raises the soft limit on open files to the hard limit. Returns the resulting soft limit, or 0 if
// the limit cannot be read.
size_t raise_descriptor_limit();

// Opens /dev/null in place of every closed standard stream, so that no file or socket receives
// descriptor 0, 1 or 2. /dev/null is opened write-only for input and read-only for output, so I/O
// on the stream still fails. Call this at the start of main(). Returns false if /dev/null cannot be
// opened.
bool reserve_standard_streams();

// Calls `connect`, which must open an IPC connection through libqb, and returns its result.
//
// This works around a bug in libqb 2.0.6, which closes descriptor 0 if a connection attempt runs
// out of descriptors. The next file to be opened would receive descriptor 0, and the next attempt
// would close that file. This function frees some spare descriptors for the call. If libqb still
// closes descriptor 0, the function reserves it again immediately. If another thread has already
// reused it, the process exits, because its descriptors can no longer be trusted.
//
// After the first call, standard input is at end of file. Not thread-safe.
int wrap_libqb_connect(const std::function<int()>& connect);

}  // namespace assent
