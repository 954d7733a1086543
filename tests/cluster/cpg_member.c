/*
 * A member of a CPG group, which is built once with libcpg and once with libassent-cpg.
 *
 * It joins the group in its argument, prints one line of JSON per callback, and reads commands:
 *
 *   send TEXT             sends a message. Every member answers "ping X" with "pong X".
 *                         The callback for "nest" dispatches, and that for "close" finalizes.
 *   burst TEXT COUNT      sends "TEXT 0", "TEXT 1", ...
 *   stream MS             tries to send the next number every MS milliseconds and in every
 *                         configuration callback, and prints each result. 0 ends the stream.
 *   exit TEXT             sends a message, and exits at once
 *   crash-on TEXT         exits inside the callback for that message
 *   list-of GROUP         calls cpg_membership_get() for another group
 *   iterate TYPE [GROUP]  prints the items of an iteration, and the error codes at its end
 *   try TEXT              sends a message once, and prints the error code
 *   acked SCOPE MS TEXT   sends with assent_cpg_mcast_acked()
 *   leave, join, list     call cpg_leave(), cpg_join() and cpg_membership_get()
 *   finalize-on TEXT      finalizes and exits inside the callback for that message
 *   finish TOKEN RESULT   acknowledges a deferred message. Every message "job X" is deferred.
 *   rename NAME           sets the name for redelivery
 *   setuid UID, exec      drop root, and become another program
 *
 * If ASSENT_CPG_GAP_CALLBACK is set, the program prints gaps in a callback.
 */
#ifdef WITH_ASSENT
#include <assent/cpg.h>
#else
#include <corosync/cpg.h>
#endif
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <unistd.h>

static cpg_handle_t handle;
static char fatal_message[256], final_message[256];

static void report(const char* call, cs_error_t error) {
    if (error != CS_OK) printf("{\"error\": %d, \"call\": \"%s\"}\n", error, call);
}

/* The message has two parts, so that the library must join them. */
static cs_error_t try_send(char* text) {
    const struct iovec parts[] = {{text, 1}, {text + 1, strlen(text) - 1}};
    return cpg_mcast_joined(handle, CPG_TYPE_AGREED, parts, 2);
}

static void send_text(char* text) {
    cs_error_t error;
    while ((error = try_send(text)) == CS_ERR_TRY_AGAIN) usleep(1000);
    report("send", error);
}

static int stream_timer, stream_interval_ms;

static void continue_stream(void) {
    static int number;
    char text[16];
    const struct itimerspec next = {
        .it_value = {stream_interval_ms / 1000, stream_interval_ms % 1000 * 1000000L}};
    timerfd_settime(stream_timer, 0, &next, NULL);
    if (!stream_interval_ms) return;
    snprintf(text, sizeof text, "%d", number++);
    printf("{\"streamed\": %s, \"result\": %d}\n", text, try_send(text));
}

static void deliver(cpg_handle_t source, const struct cpg_name* group, uint32_t node, uint32_t pid,
                    void* message, size_t length) {
    char text[256];
    int may_be_repeated = 0;
#ifdef WITH_ASSENT
    assent_cpg_delivery_t delivery = {.size = sizeof delivery};
    report("delivery_get", assent_cpg_delivery_get(source, &delivery));
    may_be_repeated = delivery.may_be_repeated;
    uint64_t token = 0;
    if (length > 4 && memcmp(message, "job ", 4) == 0) {
        report("defer", assent_cpg_defer(source, &token));
        printf("{\"token\": %llu}\n", (unsigned long long)token);
    }
#endif
    (void)source, (void)group;
    snprintf(text, sizeof text, "%.*s", (int)length, (const char*)message);
    printf("{\"message\": \"%s\", \"sender\": [%u, %u], \"repeated\": %d}\n", text, node, pid,
           may_be_repeated);
    if (strcmp(text, fatal_message) == 0) _exit(1);
    if (strcmp(text, final_message) == 0) _exit(cpg_finalize(source) != CS_OK);
    if (strcmp(text, "nest") == 0) report("nested", cpg_dispatch(source, CS_DISPATCH_ONE));
    if (strcmp(text, "close") == 0) report("finalize", cpg_finalize(source));
    if (strncmp(text, "ping ", 5) != 0) return;
    text[1] = 'o';
    send_text(text);
}

static void print_list(const char* name, const struct cpg_address* list, size_t count,
                       int has_reasons, const char* end) {
    if (!list) abort();
    printf("\"%s\": [", name);
    for (size_t i = 0; i < count; i++) {
        printf("%s[%u, %u", i ? ", " : "", list[i].nodeid, list[i].pid);
        printf(has_reasons ? ", %u]" : "]", list[i].reason);
    }
    printf("]%s", end);
}

static void change(cpg_handle_t source, const struct cpg_name* group,
                   const struct cpg_address* members, size_t member_count,
                   const struct cpg_address* left, size_t left_count,
                   const struct cpg_address* joined, size_t joined_count) {
    (void)source, (void)group;
    printf("{");
    print_list("members", members, member_count, 0, ", ");
    print_list("left", left, left_count, 1, ", ");
    print_list("joined", joined, joined_count, 1, "}\n");
    continue_stream();
}

static void print_ring(cpg_handle_t source, struct cpg_ring_id ring, uint32_t count,
                       const uint32_t* nodes) {
    (void)source;
    printf("{\"ring\": [%u, %llu], \"nodes\": [", ring.nodeid, (unsigned long long)ring.seq);
    for (uint32_t i = 0; i < count; i++) printf("%s%u", i ? ", " : "", nodes[i]);
    printf("]}\n");
}

#ifdef WITH_ASSENT
static void print_gap(cpg_handle_t source) { printf("{\"gap\": %d}\n", source == handle); }

static void print_receipts(cpg_handle_t source, const assent_reply_t* reply, void* user) {
    (void)source, (void)user;
    printf("{\"outcome\": %d, \"code\": %d, \"receipts\": [", reply->outcome, reply->exit_code);
    for (size_t i = 0; i < reply->receipt_count; i++) {
        const assent_receipt_t* receipt = &reply->receipts[i];
        printf("%s[%u, %u, %d]", i ? ", " : "", receipt->node, receipt->pid,
               receipt->has_acknowledged);
    }
    printf("]}\n");
}
#endif

static void run_query(const char* line) {
    struct cpg_name name = {0};
    struct cpg_address members[CPG_MEMBERS_MAX];
    struct cpg_iteration_description_t item;
    cpg_iteration_handle_t iteration = 0;
    int count = 0, type = 0;
    const int is_list = sscanf(line, "list-of %127s", name.value) == 1;
    if (!is_list && sscanf(line, "iterate %d %127s", &type, name.value) < 1) return;
    name.length = (uint32_t)strlen(name.value);
    cs_error_t error;
    if (is_list) {
        while ((error = cpg_membership_get(handle, &name, members, &count)) == CS_ERR_TRY_AGAIN)
            usleep(1000);
        report("list", error);
        printf("{");
        print_list("listed", members, (size_t)count, 0, "}\n");
        return;
    }
    error = cpg_iteration_initialize(handle, (cpg_iteration_type_t)type, name.length ? &name : NULL,
                                     &iteration);
    printf("{\"items\": [");
    while (error == CS_OK && (error = cpg_iteration_next(iteration, &item)) == CS_OK) {
        printf("%s[\"%.*s\", %u, %u]", count++ ? ", " : "", (int)item.group.length,
               item.group.value, item.nodeid, item.pid);
    }
    printf("], \"codes\": [%d", error);
    for (int i = 0; iteration && i < 2; i++) printf(", %d", cpg_iteration_finalize(iteration));
    printf("]}\n");
}

static void join(const struct cpg_name* group) {
    cs_error_t error;
    for (int attempt = 0; attempt < 1000; attempt++, usleep(10000)) {
        error = cpg_join(handle, group);
        if (error != CS_ERR_TRY_AGAIN && error != CS_ERR_BUSY) break;
    }
    report("join", error);
}

static void run_command(char* line, struct cpg_name* group) {
    char word[200], text[256];
    struct cpg_address members[CPG_MEMBERS_MAX];
    int count = 0;
    if (sscanf(line, "burst %199s %d", word, &count) == 2) {
        for (int i = 0; i < count; i++)
            snprintf(text, sizeof text, "%s %d", word, i), send_text(text);
    }
    if (sscanf(line, "stream %d", &stream_interval_ms) == 1) continue_stream();
    if (sscanf(line, "send %255[^\n]", text) == 1) send_text(text);
    if (sscanf(line, "exit %255[^\n]", text) == 1) send_text(text), exit(0);
    if (sscanf(line, "try %255[^\n]", text) == 1) printf("{\"tried\": %d}\n", try_send(text));
    if (sscanf(line, "crash-on %255[^\n]", fatal_message) == 1) printf("{\"armed\": 1}\n");
    if (sscanf(line, "finalize-on %255[^\n]", final_message) == 1) printf("{\"armed\": 1}\n");
    if (sscanf(line, "setuid %d", &count) == 1)
        printf("{\"setuid\": %d}\n", setgid((gid_t)count) || setuid((uid_t)count));
    if (strcmp(line, "exec\n") == 0) execlp("cat", "cat", (char*)NULL);
    if (strcmp(line, "leave\n") == 0) report("leave", cpg_leave(handle, group));
    if (strcmp(line, "join\n") == 0) join(group);
    if (strcmp(line, "list\n") == 0) {
        report("list", cpg_membership_get(handle, group, members, &count));
        printf("{");
        print_list("listed", members, (size_t)count, 0, "}\n");
    }
#ifdef WITH_ASSENT
    unsigned scope, timeout_ms, token;
    if (sscanf(line, "rename %199s", word) == 1)
        report("rename", assent_cpg_redelivery_enable(handle, word));
    if (sscanf(line, "finish %u %255[^\n]", &token, text) == 2)
        printf("{\"finished\": %d}\n", assent_cpg_acknowledge(handle, token, text, strlen(text)));
    if (sscanf(line, "acked %u %u %255[^\n]", &scope, &timeout_ms, text) == 3) {
        const assent_acks_t acks = {.scope = (assent_ack_scope_t)scope};
        const struct iovec part = {text, strlen(text)};
        report("acked",
               assent_cpg_mcast_acked(handle, &part, 1, &acks, timeout_ms, print_receipts, NULL));
    }
#endif
}

int main(int argc, char** argv) {
    cpg_model_v1_data_t model = {CPG_MODEL_V1, deliver, change, print_ring,
                                 CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF};
    struct cpg_name group = {0};
    stream_timer = timerfd_create(CLOCK_MONOTONIC, 0);
    struct pollfd fds[] = {{-1, POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}, {stream_timer, POLLIN, 0}};
    char line[512];
    if (argc != 2) return 64;
    setvbuf(stdin, NULL, _IONBF, 0);
    setvbuf(stdout, NULL, _IOLBF, 0);
    group.length = (uint32_t)snprintf(group.value, sizeof group.value, "%s", argv[1]);
    const cs_error_t error =
        cpg_model_initialize(&handle, CPG_MODEL_V1, (cpg_model_data_t*)&model, NULL);
    report("initialize", error);
    if (error != CS_OK || cpg_fd_get(handle, &fds[0].fd) != CS_OK) return 1;
#ifdef WITH_ASSENT
    if (getenv("ASSENT_CPG_GAP_CALLBACK"))
        report("gap_callback_set", assent_cpg_gap_callback_set(handle, print_gap));
#endif
    join(&group);
    while (poll(fds, 3, -1) > 0) {
        const cs_error_t result = fds[0].revents ? cpg_dispatch(handle, CS_DISPATCH_ALL) : CS_OK;
        report("dispatch", result);
        if (result == CS_ERR_LIBRARY || result == CS_ERR_BAD_HANDLE) return 1;
        if (fds[2].revents) continue_stream();
        if (!fds[1].revents) continue;
        if (!fgets(line, sizeof line, stdin)) break;
        run_query(line);
        run_command(line, &group);
    }
    return cpg_finalize(handle) != CS_OK;
}
