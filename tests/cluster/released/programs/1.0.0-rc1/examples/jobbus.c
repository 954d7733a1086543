/*
 * jobbus: a job bus on plain libcpg, which the tutorial porting.md ports to libassent-cpg. Each
 * input line is a job, such as "reload nginx", that the process on every node runs. The program
 * keeps no data.
 *
 * A process never receives the jobs that were sent while it was down, or while its predecessor hung
 * before being killed. The sender gets no error, because CS_OK only means that the job is queued.
 */
#include <corosync/cpg.h>
#include <err.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

static void check(const char* call, cs_error_t error) {
    if (error != CS_OK) errx(1, "%s failed with error %d", call, (int)error);
}

static void run_job(cpg_handle_t handle, const struct cpg_name* group, uint32_t node, uint32_t pid,
                    void* job, size_t length) {
    printf("ran %.*s\n", (int)length, (const char*)job);
}

static void print_members(cpg_handle_t handle, const struct cpg_name* group,
                          const struct cpg_address* members, size_t count,
                          const struct cpg_address* left, size_t left_count,
                          const struct cpg_address* joined, size_t joined_count) {
    printf("%zu members\n", count);
}

static void send_job(cpg_handle_t handle, char* line) {
    struct iovec job = {line, strcspn(line, "\n")};
    cs_error_t error;
    while ((error = cpg_mcast_joined(handle, CPG_TYPE_AGREED, &job, 1)) == CS_ERR_TRY_AGAIN)
        usleep(1000);
    check("cpg_mcast_joined", error);
    printf("sent\n");
}

int main(void) {
    cpg_callbacks_t callbacks = {.cpg_deliver_fn = run_job, .cpg_confchg_fn = print_members};
    struct cpg_name group = {.length = 4, .value = "jobs"};
    struct pollfd fds[2] = {{.events = POLLIN}, {.fd = STDIN_FILENO, .events = POLLIN}};
    cpg_handle_t handle;
    char line[256];
    setbuf(stdin, NULL); /* A buffer would hide lines from poll(). */
    setlinebuf(stdout);
    check("cpg_initialize", cpg_initialize(&handle, &callbacks));
    check("cpg_join", cpg_join(handle, &group));
    check("cpg_fd_get", cpg_fd_get(handle, &fds[0].fd));
    while (poll(fds, 2, -1) > 0) {
        if (fds[0].revents) check("cpg_dispatch", cpg_dispatch(handle, CS_DISPATCH_ALL));
        if (!fds[1].revents) continue;
        if (fgets(line, sizeof line, stdin))
            send_job(handle, line);
        else
            fds[1].fd = -1;
    }
    err(1, "poll");
}
