#!/bin/bash
# A program joins a CPG group, calls cpg_leave(), and waits until its configuration callback has
# reported the departure. Another process then joins the group and sends a message.
#
# Expected: the first handle receives nothing more, and may join the group again.
# Actual: corosync keeps delivering the group's messages and changes to the handle, although no
# member list contains its process. cpg_join() on that handle returns CS_ERR_EXIST (14).
# Workaround: call cpg_finalize() after cpg_leave(), and open a new handle.
#
# Seen with corosync 3.1.7-1+deb12u2 (Debian 12) on 2026-12-31:
#   members after leaving: 0
#   messages after leaving: 1
#   second cpg_join: 14
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.

# shellcheck source=findings/hosts.bash
. "$(dirname "$(readlink -f "$0")")/hosts.bash"

packages+=" libcpg4=3.1.7-1+deb12u2 libcpg-dev=3.1.7-1+deb12u2 libcorosync-common-dev=3.1.7-1+deb12u2"
hosts 1
cat >leave.c <<'EOF'
#include <corosync/cpg.h>
#include <stdio.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

static size_t members, messages;

static void count_message(cpg_handle_t h, const struct cpg_name *g, uint32_t n, uint32_t p, void *m, size_t l) {
    messages++;
}

static void count_members(cpg_handle_t h, const struct cpg_name *g, const struct cpg_address *m, size_t count,
                          const struct cpg_address *l, size_t lc, const struct cpg_address *j, size_t jc) {
    members = count;
}

int main(void) {
    cpg_callbacks_t callbacks = {count_message, count_members};
    struct cpg_name group = {4, "demo"};
    struct iovec message = {"hello", 5};
    cpg_handle_t handle;
    if (cpg_initialize(&handle, &callbacks) != CS_OK || cpg_join(handle, &group) != CS_OK) return 1;
    while (!members) cpg_dispatch(handle, CS_DISPATCH_ONE);
    if (cpg_leave(handle, &group) != CS_OK) return 1;
    while (members) cpg_dispatch(handle, CS_DISPATCH_ONE);
    printf("members after leaving: %zu\n", members);
    if (fork() == 0) {
        if (cpg_initialize(&handle, &callbacks) != CS_OK || cpg_join(handle, &group) != CS_OK) _exit(1);
        while (!members) cpg_dispatch(handle, CS_DISPATCH_ONE);
        if (cpg_mcast_joined(handle, CPG_TYPE_AGREED, &message, 1) != CS_OK) _exit(1);
        while (!messages) cpg_dispatch(handle, CS_DISPATCH_ONE);
        _exit(0);
    }
    wait(NULL);
    int error = cpg_join(handle, &group);
    cpg_dispatch(handle, CS_DISPATCH_ALL);
    printf("messages after leaving: %zu\nsecond cpg_join: %d\n", messages, error);
}
EOF
cc -Iroot/usr/include leave.c -o leave root/usr/lib/*/libcpg.so.4 || cannot_run "cc has failed"
configure 1 "" 1=10.77.0.1
start 1
require_state "host 1: nodes 1, votes 1 of 1, quorum 1, quorate: Yes" quorum 1 >/dev/null
expect_output "members after leaving: 0
messages after leaving: 1
second cpg_join: 14" on 1 ./leave
