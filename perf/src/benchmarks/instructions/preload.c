/*
 * Preloaded into a daemon that runs under callgrind. It is written in C for valgrind's client requests and because
 * syscall(2) is variadic.
 *
 * - Valgrind 3.19 holds its global lock during io_uring_enter(2), so a waiting core would stop all other threads.
 *   Such waits are turned into ppoll(2).
 * - While instructions are counted, a core holds a file lock except when it waits. The other daemon and the load
 *   generator take the same lock, so the scheduler does not decide how much of a batch a core finds.
 * - While instructions are counted, the monotonic clock is simulated. It advances by fixed steps when a core reads it
 *   or waits, so polling loops have a fixed length and few timers expire, however slow the machine is.
 * - A thread executes one-byte commands from standard input, and echoes each when it is done.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

enum { READING_NS = 1000, WAIT_NS = 200000, SECOND_NS = 1000000000 };

static long (*real_syscall)(long, ...);
/* Zero until counting starts. */
static _Atomic long simulated_ns;
static __thread int is_core;
/* Until it is open, flock fails and has no effect. */
static _Atomic int lock = -1;

int clock_gettime(clockid_t clock, struct timespec *time)
{
    if (clock != CLOCK_MONOTONIC || !simulated_ns)
        return syscall(SYS_clock_gettime, clock, time);
    long now = simulated_ns += is_core ? READING_NS : 0;
    *time = (struct timespec){ now / SECOND_NS, now % SECOND_NS };
    return 0;
}

/* Sleeps follow the simulated clock, or the daemon's watchdog would find the cores stuck. */
int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left)
{
    long end = (flags & TIMER_ABSTIME ? 0 : simulated_ns) + time->tv_sec * SECOND_NS + time->tv_nsec;
    if (!simulated_ns || is_core)
        return syscall(SYS_clock_nanosleep, clock, flags, time, left) < 0 ? errno : 0;
    while (simulated_ns < end)
        poll(NULL, 0, 50);
    return 0;
}

int nanosleep(const struct timespec *time, struct timespec *left)
{
    return clock_nanosleep(CLOCK_MONOTONIC, 0, time, left) ? -1 : 0;
}

static long submit_and_wait(int ring, long count, unsigned flags, const struct io_uring_getevents_arg *arg)
{
    struct pollfd completions = { .fd = ring, .events = POLLIN };
    const struct timespec *timeout = flags & IORING_ENTER_EXT_ARG ? (void *)arg->ts : NULL;
    long submitted = real_syscall(SYS_io_uring_enter, ring, count, 0, IORING_ENTER_GETEVENTS, NULL, 0L);
    if (submitted < 0 || poll(&completions, 1, 0) > 0)
        return submitted;

    is_core = 1;
    if (simulated_ns)
        simulated_ns += WAIT_NS;
    flock(lock, LOCK_UN);
    int ready = ppoll(&completions, 1, timeout, NULL);
    int error = ready == 0 ? ETIME : errno;
    while (flock(lock, LOCK_EX) < 0 && errno == EINTR) {}

    /* Posts deferred completions. */
    real_syscall(SYS_io_uring_enter, ring, 0, 0, IORING_ENTER_GETEVENTS, NULL, 0L);
    errno = error;
    return submitted > 0 || ready > 0 ? submitted : -1;
}

long syscall(long number, ...)
{
    long a[6];
    va_list arguments;
    va_start(arguments, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(arguments, long);
    va_end(arguments);

    if (!real_syscall)
        real_syscall = dlsym(RTLD_NEXT, "syscall");
    if (number == SYS_io_uring_enter && (unsigned)a[2] > 0 && a[3] & IORING_ENTER_GETEVENTS)
        return submit_and_wait(a[0], a[1], a[3], (void *)a[4]);
    return real_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

static void *serve_commands(void *lock_path)
{
    char command;
    struct timespec now;
    while (TEMP_FAILURE_RETRY(read(STDIN_FILENO, &command, 1)) == 1) {
        if (command == 's') {
            if ((lock = open(lock_path, O_RDONLY)) < 0)
                break;
            clock_gettime(CLOCK_MONOTONIC, &now);
            simulated_ns = now.tv_sec * SECOND_NS + now.tv_nsec;
            CALLGRIND_START_INSTRUMENTATION;
        } else if (command == 'd') {
            CALLGRIND_DUMP_STATS;
        }
        if (write(STDOUT_FILENO, &command, 1) != 1)
            break;
    }
    /* The daemon must not outlive the benchmark. */
    _exit(1);
}

__attribute__((constructor)) static void start(void)
{
    pthread_t thread;
    /* Valgrind's launcher loads this library too. */
    if (RUNNING_ON_VALGRIND && pthread_create(&thread, NULL, serve_commands, getenv("LEVEE_BENCH_LOCK")) != 0)
        abort();
}
