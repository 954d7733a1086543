#!/bin/bash
# A daemon sets QB_LOG_CONF_THREADED on its log target and starts libqb's log thread, so that a slow
# syslog or disk does not delay its event loop. In this script, the target needs one second for a
# line, and the daemon logs a second line in the meantime.
#
# Expected: the second line is queued, and the call returns at once.
# Actual: the call returns only when the first line has been written, and uses a whole core until
# then. The log thread holds the spinlock of the queue while it writes.
# Workaround: queue the lines yourself, and write them from your own thread.
#
# Seen with libqb 2.0.6-2 (Debian 12) on 2027-01-09:
#   the first line was written before the second call returned: True
#   the caller used more than 0.1 s of CPU time: True
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.

# shellcheck source=findings/hosts.bash
. "$(dirname "$(readlink -f "$0")")/hosts.bash"

command -v python3 >/dev/null || cannot_run "python3 is required to call libqb"
hosts 0
cat >log.py <<'PYTHON'
import ctypes
import syslog
import threading
import time

# The constants of qblog.h.
SYSLOG, ENABLED, THREADED, FILTER_ADD, FILTER_FILE = 0, 0, 4, 0, 0
qb = ctypes.CDLL("libqb.so.100")
started, written = threading.Event(), threading.Event()


@ctypes.CFUNCTYPE(None)
def write_slowly():
    started.set()
    time.sleep(1)
    written.set()


def log(text):
    qb.qb_log_from_external_source(b"main", b"daemon.c", text, syslog.LOG_INFO, 1, 0)


qb.qb_log_init(b"daemon", syslog.LOG_DAEMON, syslog.LOG_INFO)
qb.qb_log_ctl(SYSLOG, ENABLED, 0)
target = qb.qb_log_custom_open(write_slowly, None, None, None)
qb.qb_log_filter_ctl(target, FILTER_ADD, FILTER_FILE, b"*", syslog.LOG_INFO)
qb.qb_log_ctl(target, ENABLED, 1)
qb.qb_log_ctl(target, THREADED, 1)
qb.qb_log_thread_start()

log(b"first")
started.wait(10)
before = time.thread_time()
log(b"second")
print("the first line was written before the second call returned:", written.is_set())
print("the caller used more than 0.1 s of CPU time:", time.thread_time() - before > 0.1)
qb.qb_log_fini()
PYTHON
expect_output "the first line was written before the second call returned: True
the caller used more than 0.1 s of CPU time: True" python3 log.py
