#!/bin/bash
# etcd 3.4 writes a key 50 times, deletes it, and compacts its history. etcdutl then restores a
# snapshot with --bump-revision 20 --mark-compacted, as in a move to etcd 3.5.
#
# Expected: the restored server starts 20 revisions above the saved one.
# Actual: etcdutl takes the revision from the newest record, and ignores the compaction's revision.
# It reports success, but the revision is not raised at all, so clients keep their stale caches.
#
# Seen with etcd 3.4.23 (Debian 12), and etcdutl and etcd 3.5.30 (Debian testing) on 2027-01-02:
#   saved 53, status 2, restored 53
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.
set -u
mirror=$("$(dirname "$(readlink -f "$0")")/../tools/debian-mirror") || exit 2
work=$(mktemp -d) || exit 2
server=
trap '[ -z "$server" ] || { kill "$server"; wait; }; rm -rf "$work"' EXIT
cd "$work" || exit 2
for package in etcd-server_3.4.23-4%2bb4 etcd-{server,client}_3.5.30-2; do
    curl -fsSo package.deb "${mirror%/}/pool/main/e/etcd/${package}_amd64.deb" || exit 2
    dpkg -x package.deb "${package:12:3}" || exit 2
done

url=http://127.0.0.1:42379
start() {
    "$1/usr/bin/etcd" --data-dir "data-$1" --listen-client-urls $url --advertise-client-urls $url \
        --listen-peer-urls http://127.0.0.1:42380 2>>log &
    server=$!
}
ctl() { 3.5/usr/bin/etcdctl --endpoints $url --command-timeout 30s "$@" 2>>log; }
etcdutl() { 3.5/usr/bin/etcdutl "$@" 2>>log; }
print_revision() { "$@" -w fields | sed -n 's/^"Revision" : //p'; }

start 3.4
ctl put kept value >>log || exit 2
for number in {1..50}; do ctl put temporary "$number" >>log; done
ctl del temporary >>log
saved=$(print_revision ctl get kept)
{ ctl compact --physical "$saved" && ctl snapshot save saved.db; } >>log || exit 2
kill "$server"
wait
status=$(print_revision etcdutl snapshot status saved.db)
etcdutl snapshot restore saved.db --data-dir data-3.5 --bump-revision 20 --mark-compacted || exit 2
start 3.5
echo "saved $saved, status $status, restored $(print_revision ctl get kept)" | tee seen
grep -qx 'saved 53, status 2, restored 53' seen
