#!/bin/bash
# An operator adds a quorum device to a cluster of two hosts, forgets to remove two_node, and tests
# the file with "corosync -t" before a restart.
#
# Expected: the test fails, because corosync does not start with both options.
# Actual: the test succeeds. It covers the syntax and the section totem, but exits before votequorum
# reads its section.
# Workaround: also check the section quorum for the combinations that votequorum(5) excludes.
#
# Seen with corosync 3.1.7-1+deb12u2 (Debian 12) on 2027-01-05:
#   corosync -t: exit code 0
#   at the start: two_node and quorum device cannot be configured at the same time
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.

# shellcheck source=findings/hosts.bash
. "$(dirname "$(readlink -f "$0")")/hosts.bash"

test_file() {
    on 1 corosync -t -c "$PWD/corosync.conf.1" 2>/dev/null
    echo "corosync -t: exit code $?"
}

read_error() {
    echo "at the start: $(grep -m 1 -o 'two_node and quorum device[a-z ]*' log.1)"
}

hosts 1
configure 1 "two_node: 1
    device {
        model: net
    }" 1=10.77.0.1 2=10.77.0.2
expect_output "corosync -t: exit code 0" test_file
start 1
expect_output "at the start: two_node and quorum device cannot be configured at the same time" \
    read_error
