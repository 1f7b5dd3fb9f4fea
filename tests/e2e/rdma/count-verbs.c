// Counts what links over RDMA cost, in all processes of a guest.
//
// As a preloaded library, it counts verbs calls, the system calls that they make, and copies. Built with -DMAIN,
// `count-verbs THREADS COMMAND...` prints the counts of the command's duration, with all system calls of the threads
// whose names match a pattern. Reading the clock is left out: it is a system call only in an emulated guest.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <fcntl.h>
#include <infiniband/verbs.h>
#include <linux/perf_event.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define COUNTERS(X) \
    X(post_send) X(post_recv) X(poll_cq) X(notify) X(events) X(empty_polls) X(messages) X(completions) \
    X(provider_calls) X(copied_bytes)
#define AS_INDEX(name) name,
#define AS_NAME(name) #name,
enum { COUNTERS(AS_INDEX) COUNTER_COUNT };

static _Atomic unsigned long *counts;

__attribute__((constructor)) static void map_counts(void) {
    size_t size = COUNTER_COUNT * sizeof *counts;
    int file = open("/tmp/verb-counts", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0 || ftruncate(file, size) < 0) err(1, "/tmp/verb-counts");
    counts = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counts == MAP_FAILED) err(1, "mmap");
    close(file);
}

#ifdef MAIN

enum { MAX_CPUS = 64 };

static int count_system_calls(int cpu, const char *threads) {
    struct perf_event_attr event = {.type = PERF_TYPE_TRACEPOINT, .size = sizeof event};
    char filter[128];
    FILE *id = fopen("/sys/kernel/tracing/events/raw_syscalls/sys_enter/id", "r");
    if (!id || fscanf(id, "%llu", &event.config) != 1) err(1, "the tracepoint of system calls");
    fclose(id);
    snprintf(filter, sizeof filter, "id != %d && comm ~ \"%s\"", SYS_clock_gettime, threads);
    int counter = syscall(SYS_perf_event_open, &event, -1, cpu, -1, PERF_FLAG_FD_CLOEXEC);
    if (counter < 0 || ioctl(counter, PERF_EVENT_IOC_SET_FILTER, filter) < 0) err(1, "perf_event_open");
    if (ioctl(counter, PERF_EVENT_IOC_RESET, 0) < 0) err(1, "resetting a counter");
    return counter;
}

int main(int argc, char **argv) {
    static const char *names[] = {COUNTERS(AS_NAME)};
    int cpus = sysconf(_SC_NPROCESSORS_ONLN), counters[MAX_CPUS], status;
    unsigned long calls = 0, part;
    if (argc < 3 || cpus > MAX_CPUS) errx(2, "usage: count-verbs THREADS COMMAND...");
    for (int cpu = 0; cpu < cpus; cpu++) counters[cpu] = count_system_calls(cpu, argv[1]);
    for (int i = 0; i < COUNTER_COUNT; i++) counts[i] = 0;
    if (fork() == 0) execvp(argv[2], argv + 2), err(1, "%s", argv[2]);
    if (wait(&status) < 0 || status != 0) errx(1, "%s failed", argv[2]);
    for (int cpu = 0; cpu < cpus; cpu++) {
        if (read(counters[cpu], &part, sizeof part) != sizeof part) err(1, "reading a counter");
        calls += part;
    }
    for (int i = 0; i < COUNTER_COUNT; i++) printf("count %s %lu\n", names[i], counts[i]);
    printf("count system_calls %lu\n", calls);
}

#else

// Shorter copies are of headers and structs.
enum { LEAST_COPY = 2048 };

#define REAL(name) ({ \
    static typeof(&name) found; \
    found ? found : (found = dlsym(RTLD_NEXT, #name)); \
})
#define IN_PROVIDER(call) ({ \
    is_in_provider = 1; \
    typeof(call) result = call; \
    is_in_provider = 0; \
    result; \
})

static __thread __attribute__((tls_model("initial-exec"))) int is_in_provider, uses_verbs;
static struct ibv_context_ops real;

ssize_t write(int fd, const void *data, size_t len) {
    if (is_in_provider) counts[provider_calls]++;
    return REAL(write)(fd, data, len);
}

ssize_t read(int fd, void *data, size_t len) {
    if (is_in_provider) counts[provider_calls]++;
    return REAL(read)(fd, data, len);
}

int ioctl(int fd, unsigned long request, ...) {
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (is_in_provider) counts[provider_calls]++;
    return REAL(ioctl)(fd, request, argument);
}

void *memmove(void *to, const void *from, size_t len) {
    if (len >= LEAST_COPY && uses_verbs) counts[copied_bytes] += len;
    return REAL(memmove)(to, from, len);
}

void *memcpy(void *to, const void *from, size_t len) { return memmove(to, from, len); }

static int count_send(struct ibv_qp *pair, struct ibv_send_wr *first, struct ibv_send_wr **bad) {
    counts[post_send]++;
    for (struct ibv_send_wr *request = first; request; request = request->next) counts[messages]++;
    return IN_PROVIDER(real.post_send(pair, first, bad));
}

static int count_receive(struct ibv_srq *queue, struct ibv_recv_wr *first, struct ibv_recv_wr **bad) {
    counts[post_recv]++;
    return IN_PROVIDER(real.post_srq_recv(queue, first, bad));
}

static int count_poll(struct ibv_cq *queue, int room, struct ibv_wc *done) {
    int found = IN_PROVIDER(real.poll_cq(queue, room, done));
    uses_verbs = 1;
    counts[found > 0 ? poll_cq : empty_polls]++;
    if (found > 0) counts[completions] += found;
    return found;
}

static int count_notify(struct ibv_cq *queue, int solicited) {
    counts[notify]++;
    return IN_PROVIDER(real.req_notify_cq(queue, solicited));
}

int ibv_get_cq_event(struct ibv_comp_channel *channel, struct ibv_cq **queue, void **context) {
    counts[events]++;
    return IN_PROVIDER(REAL(ibv_get_cq_event)(channel, queue, context));
}

void ibv_ack_cq_events(struct ibv_cq *queue, unsigned count) {
    counts[events]++;
    REAL(ibv_ack_cq_events)(queue, count);
}

struct ibv_comp_channel *ibv_create_comp_channel(struct ibv_context *context) {
    if (context->ops.post_send != count_send) {
        real = context->ops;
        context->ops.post_send = count_send, context->ops.post_srq_recv = count_receive;
        context->ops.poll_cq = count_poll, context->ops.req_notify_cq = count_notify;
    }
    return REAL(ibv_create_comp_channel)(context);
}

#endif
