#!/bin/bash
# etcd saves a checkpoint of a lease, and is then restarted without the options for checkpoints.
#
# Expected: after a renewal, the lease has the TTL that the renewal reports.
# Actual: the renewal reports the whole TTL, but grants only the time that remained at the
# checkpoint. The lease therefore ends earlier than its holder expects.
#
# Seen with etcd 3.4.23 (Debian 12) on 2026-12-31:
#   lease 694da2cd59cf3805 keepalived with TTL(360)
#   lease 694da2cd59cf3805 granted with TTL(360s), remaining(59s)
#
# Takes just over five minutes, which is the interval between checkpoints.
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.
set -u
work=$(mktemp -d) || exit 2
server=
trap '[ -z "$server" ] || { kill "$server"; wait; }; rm -rf "$work"' EXIT
cd "$work" || exit 2
apt-get -qq -o APT::Sandbox::User=root download etcd-{server,client}=3.4.23-4+b4 || exit 2
for package in ./*.deb; do dpkg -x "$package" root || exit 2; done

url=http://127.0.0.1:42379
start() {
    root/usr/bin/etcd --listen-client-urls $url --advertise-client-urls $url \
        --listen-peer-urls http://127.0.0.1:42380 "$@" 2>>log &
    server=$!
}
ctl() { root/usr/bin/etcdctl --endpoints $url --command-timeout 30s "$@"; }

start --experimental-enable-lease-checkpoint --experimental-enable-lease-checkpoint-persist
lease=$(ctl lease grant 360 | cut -d ' ' -f 2)
[ -n "$lease" ] || exit 2
sleep 310
kill "$server"
wait
start
ctl put ready yes >/dev/null || exit 2
{ ctl lease keep-alive --once "$lease" && ctl lease timetolive "$lease"; } | tee seen
grep -q 'keepalived with TTL(360)' seen && grep -q 'remaining([0-9][0-9]s)' seen
