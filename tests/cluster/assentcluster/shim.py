"""Injects disk and clock faults into a process by controlling the preloaded shim/shim.cc."""

import errno
import mmap
import os
import struct
import time

LAYOUT = struct.Struct("<IIIiIIqqqqq")  # struct Control of shim/shim.h
UNDO = struct.Struct("<QQQ")  # struct Undo
SYNC_NORMAL, SYNC_FAILS, SYNC_SKIPPED = 0, 1, 2
STATE = "/var/lib/assent"
PPM = 1_000_000


class Shim:
    """Controls the shim of one process, by default the host's daemon.

    Create the Shim before the process starts for the first time. Disk faults affect the files whose
    paths start with `state`. Clock changes persist across restarts.
    """

    def __init__(self, host, process=None, state=STATE + "/", name=""):
        self._state = host.namespaces.path(state)
        self._undo = host.namespaces.path(f"/run/undo{name}")
        control = host.namespaces.path(f"/run/shim{name}")
        os.mkdir(self._undo, 0o700)
        with open(control, "w+b") as file:
            file.truncate(LAYOUT.size)
            self._control = mmap.mmap(file.fileno(), LAYOUT.size)
        raw, boot = self._clocks()
        self._disk = [SYNC_NORMAL, 0, 0]
        self._read_delay_us = 0
        self._clock = [0, raw, raw, boot, boot, 0]
        self._version = 2
        self._write()
        process = process or host.daemon
        process.env = dict(
            process.env or {},
            LD_PRELOAD=host.build.program("assent-test-shim.so"),
            ASSENT_SHIM_CONTROL=f"/run/shim{name}",
            ASSENT_SHIM_STATE=state,
            ASSENT_SHIM_UNDO=f"/run/undo{name}",
        )

    @staticmethod
    def _clocks():
        return time.clock_gettime_ns(time.CLOCK_MONOTONIC_RAW), time.clock_gettime_ns(
            time.CLOCK_BOOTTIME
        )

    def _write(self):
        rate, *rest = self._clock
        fields = self._disk + [rate, self._version, self._read_delay_us] + rest
        self._control[:] = LAYOUT.pack(*fields)

    def _write_clock(self):
        self._version += 1
        # An odd version makes readers retry until the update is complete.
        struct.pack_into("<I", self._control, 16, self._version)
        self._version += 1
        self._write()

    # Disk faults
    def sync(self, mode):
        """Sets the sync mode: SYNC_NORMAL, SYNC_FAILS (EIO) or SYNC_SKIPPED (false success)."""
        self._disk[0] = mode
        self._write()

    def sync_delay(self, seconds):
        self._disk[1] = int(seconds * 1e6)
        self._write()

    def block_syncs(self):
        """Makes every later sync outlast the test, so the process can only be killed."""
        self.sync_delay(3600)

    def read_delay(self, seconds):
        """Delays every read of a ledger segment."""
        self._read_delay_us = int(seconds * 1e6)
        self._write()

    def disk_full(self, full=True):
        self._disk[2] = errno.ENOSPC if full else 0
        self._write()

    def roll_back(self, rng):
        """Simulates a power failure and returns the number of discarded writes.

        For each file, some or all of the latest unsynced writes are undone, and one of them may be
        torn. The process must not be running.
        """
        files = {}
        for directory, _, names in os.walk(os.path.dirname(self._state)):
            paths = (os.path.join(directory, name) for name in names)
            files.update(
                {str(os.lstat(path).st_ino): path for path in paths if path.startswith(self._state)}
            )
        dropped = 0
        for name in sorted(os.listdir(self._undo)):
            writes = self._read_undo_file(os.path.join(self._undo, name))
            if name in files and writes:
                kept = rng.choice((0, rng.randrange(len(writes) + 1)))
                torn = kept < len(writes) and rng.random() < 0.5
                self._undo_writes(files[name], writes, kept, rng.random() if torn else 0)
                dropped += len(writes) - kept
            os.unlink(os.path.join(self._undo, name))
        return dropped

    @staticmethod
    def _read_undo_file(path):
        """Parses an undo file into a list of (offset, previous file size, previous bytes)."""
        with open(path, "rb") as file:
            data = file.read()
        writes, position = [], 0
        while position + UNDO.size <= len(data):
            offset, old_size, size = UNDO.unpack_from(data, position)
            position += UNDO.size
            writes.append((offset, old_size, data[position : position + size]))
            position += size
        return writes

    @staticmethod
    def _undo_writes(path, writes, kept, torn):
        """Undoes all writes except the first `kept`.

        The fraction `torn` (0 to 1, rounded down to sectors) of the first undone write stays on
        disk.
        """
        with open(path, "r+b") as file:
            for number in range(len(writes) - 1, kept - 1, -1):
                offset, old_size, old = writes[number]
                end = os.fstat(file.fileno()).st_size
                keep = 0
                if number == kept and torn and end > offset:
                    keep = max(0, (offset + int(torn * (end - offset))) // 512 * 512 - offset)
                file.seek(offset + min(keep, len(old)))
                file.write(old[min(keep, len(old)) :])
                file.flush()
                os.ftruncate(
                    file.fileno(), max(old_size, offset + keep) if end > old_size else old_size
                )
            os.fsync(file.fileno())

    # Clock faults
    def rate(self, ppm):
        """Makes CLOCK_MONOTONIC_RAW and CLOCK_BOOTTIME run faster by `ppm` parts per million.

        The clocks never jump backwards when the rate changes.
        """
        rate, raw_from, raw_simulated, boot_from, boot_simulated, wall = self._clock
        raw, boot = self._clocks()
        # Step forward by 1 ms, because a reader may still use the old rate for a moment.
        step = 1_000_000
        raw_now = raw_simulated + (raw - raw_from) + (raw - raw_from) * rate // PPM + step
        boot_now = boot_simulated + (boot - boot_from) + (boot - boot_from) * rate // PPM + step
        self._clock = [ppm, raw, raw_now, boot, boot_now, wall]
        self._write_clock()

    def wall_clock(self, seconds):
        """Sets the offset of the wall clock in seconds."""
        self._clock[5] = int(seconds * 1e9)
        self._write_clock()
