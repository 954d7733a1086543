#!/bin/bash
# A script changes a node's address in corosync.conf, which corosync cannot apply while it runs. The
# script then runs "corosync-cfgtool -R" and checks the exit code.
#
# Expected: a nonzero exit code, as with corosync 3.1.7.
# Actual: corosync-cfgtool prints the error but exits with 0, so the script continues as if the new
# configuration were in effect.
#
# Seen with corosync 3.1.10-5 (Debian testing) on 2026-12-28:
#   Could not reload configuration. Error CS_ERR_INVALID_PARAM
#   exit code 0
#
# Requires root and mmdebstrap.
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.
set -u
version=3.1.10-5
tools=$(dirname "$(readlink -f "$0")")/../tools
work=$(mktemp -d) || exit 2
trap 'rm -rf "$work"' EXIT

{
    "$tools/create-root" forky "$work/root" && "$tools/run-in-root" "$work/root" sh -c \
        "apt-get update && apt-get install -y --no-install-recommends corosync=$version iproute2"
} >"$work/log" 2>&1 || { tail "$work/log" && exit 2; }

# Debian's default corosync.conf describes one node at 127.0.0.1.
timeout 60 unshare --net "$tools/run-in-root" "$work/root" bash -e >"$work/seen" 2>&1 <<'END' ||
ip link set lo up
mkdir -p /var/lib/corosync /var/log/corosync
corosync -f 2>/dev/null &
until corosync-cfgtool -R 2>&1 | grep -q '^Done'; do sleep 0.2; done
sed -i 's/127.0.0.1/127.0.0.2/' /etc/corosync/corosync.conf
set +e
corosync-cfgtool -R
echo "exit code $?"
END
    { cat "$work/seen" && exit 2; }

cat "$work/seen"
grep -q 'Could not reload' "$work/seen" && grep -qx 'exit code 0' "$work/seen"
