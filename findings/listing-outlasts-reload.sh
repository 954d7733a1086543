#!/bin/bash
# Host 2 is in the nodelist with "quorum_votes: 0". An administrator deletes that line on both hosts
# and reloads once. At that moment, a program on host 2 is listing the nodelist in cmap, as
# corosync-cmapctl does, and has just received that key. The program then finishes normally.
#
# Expected: host 2 has one vote.
# Actual: the listing keeps the deleted key alive, so votequorum reads the old value. The key
# disappears when the listing continues, but votequorum reads it once more during the notification
# of its deletion. The reload has succeeded and cmap matches corosync.conf, but host 2 has no vote.
# If a quorum device is configured, votequorum also disables that device.
# Workaround: compare votequorum's state with the configuration, and reload again if they differ.
#
# Seen with corosync 3.1.7-1+deb12u2 and libqb 2.0.6-2 (Debian 12) on 2027-01-03:
#   after the reload:
#   quorum_votes in cmap: none
#   host 2: nodes 2, votes 1
#   after another reload of the same file:
#   host 2: nodes 2, votes 2
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.

# shellcheck source=findings/hosts.bash
. "$(dirname "$(readlink -f "$0")")/hosts.bash"

command -v python3 >/dev/null || cannot_run "python3 is required to call libcmap"
key=nodelist.node.1.quorum_votes
cat >list.py <<'PYTHON'
import subprocess
import sys
from ctypes import CDLL, byref, c_uint64, create_string_buffer

CS_OK = 1
cmap = CDLL("libcmap.so.4")
handle, iterator, name = c_uint64(), c_uint64(), create_string_buffer(256)
assert cmap.cmap_initialize(byref(handle)) == CS_OK
assert cmap.cmap_iter_init(handle, b"nodelist.", byref(iterator)) == CS_OK
while cmap.cmap_iter_next(handle, iterator, name, None, None) == CS_OK:
    if name.value.decode() == sys.argv[1]:
        subprocess.run(["corosync-cfgtool", "-R"], check=True, stdout=subprocess.DEVNULL)
cmap.cmap_iter_finalize(handle, iterator)
PYTHON

show_key() { echo "quorum_votes in cmap: $(cmap 2 $key)"; }
count_votes() { quorum 2 | sed 's/ of .*//'; }

hosts 2
for host in 1 2; do
    configure "$host" "" 1=10.77.0.1 2=10.77.0.2=0
    start "$host"
done
require_state "host 2: nodes 2, votes 1" count_votes

echo "after the reload:"
sed -i '/quorum_votes: 0/d' corosync.conf.1 corosync.conf.2
on 2 python3 list.py $key || cannot_run "the listing failed"
expect_output "quorum_votes in cmap: none" show_key
expect_output "host 2: nodes 2, votes 1" count_votes

echo "after another reload of the same file:"
on 2 corosync-cfgtool -R >/dev/null
expect_output "host 2: nodes 2, votes 2" count_votes
