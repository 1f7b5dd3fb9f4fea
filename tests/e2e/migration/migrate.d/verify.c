// verify DEVICE [COUNT]: writes and checks the first 16 MiB of a device, for ever or COUNT times in each thread.
//
// Write number N of a thread goes to its block N % BLOCKS, so the content of every block follows from the thread's
// count. A new run finds the counts on the device and checks all blocks. Lines "@ COUNT..." tell what was acknowledged.
//
// Only the device writes to the buffers of reads. Each is checked again before its next use, which finds pages that a
// migration has left behind.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { THREADS = 8, BLOCKS = 512, BLOCK = 4096, WORDS = BLOCK / 8, KEPT = 64, PAUSE_US = 5000 };

static struct worker {
    _Alignas(BLOCK) uint64_t data[BLOCKS][WORDS];
    uint64_t out[WORDS], kept[KEPT];
    _Atomic uint64_t count;
    pthread_t thread;
} workers[THREADS];
static int device;
static uint64_t rounds = UINT64_MAX;

static void fail(const char *what, struct worker *w, uint64_t number) {
    printf("FAILED: %s: thread %td, write %lu\n", what, w - workers, number);
    exit(1);
}

static uint64_t word(struct worker *w, uint64_t number, int at) {
    return number * (1 + at * 0x9e3779b97f4a7c15 * (w - workers + 1));
}

static off_t place(struct worker *w, uint64_t number) { return ((w - workers) * BLOCKS + number % BLOCKS) * BLOCK; }

// The number of the last write to a block; 0 if there was none.
static uint64_t newest(struct worker *w, uint64_t block) {
    return w->count < block ? 0 : w->count - (w->count - block) % BLOCKS;
}

static void check(const char *what, struct worker *w, const uint64_t *data, uint64_t number) {
    for (int at = 0; at < WORDS; at++)
        if (data[at] != word(w, number, at)) fail(what, w, number);
}

static void scan(struct worker *w) {
    if (pread(device, w->data, sizeof w->data, place(w, 0)) != sizeof w->data) fail("I/O error", w, 0);
    for (int block = 0; block < BLOCKS; block++)
        if (w->data[block][0] > w->count) w->count = w->data[block][0];
    for (int block = 0; block < BLOCKS; block++) check("wrong data at rest", w, w->data[block], newest(w, block));
    for (int slot = 0; slot < KEPT; slot++) w->kept[slot] = newest(w, slot);
}

static void *work(void *worker) {
    struct worker *w = worker;
    for (uint64_t round = 0; round < rounds; round++) {
        // Every write is read back just before it is overwritten.
        uint64_t number = w->count + 1, slot = number % KEPT;
        check("guest memory has changed", w, w->data[slot], w->kept[slot]);
        if (pread(device, w->data[slot], BLOCK, place(w, number)) != BLOCK) fail("I/O error", w, number);
        w->kept[slot] = newest(w, number % BLOCKS);
        check("wrong data", w, w->data[slot], w->kept[slot]);
        for (int at = 0; at < WORDS; at++) w->out[at] = word(w, number, at);
        if (pwrite(device, w->out, BLOCK, place(w, number)) != BLOCK) fail("I/O error", w, number);
        w->count = number;
        usleep(random() % (2 * PAUSE_US));
    }
    return NULL;
}

static void report(void) {
    printf("@");
    for (int n = 0; n < THREADS; n++) printf(" %lu", workers[n].count);
    printf(" .\n");
    fflush(stdout);
}

int main(int argc, char **argv) {
    if (argc < 2 || (device = open(argv[1], O_RDWR | O_DIRECT)) < 0) fail("cannot open the device", workers, 0);
    if (argc > 2) rounds = atoll(argv[2]);
    for (int n = 0; n < THREADS; n++) scan(&workers[n]);
    report();
    for (int n = 0; n < THREADS; n++) pthread_create(&workers[n].thread, NULL, work, &workers[n]);
    for (int n = 0; n < THREADS; n++) {
        while (pthread_tryjoin_np(workers[n].thread, NULL)) {
            usleep(50000);
            report();
        }
    }
    report();
}
