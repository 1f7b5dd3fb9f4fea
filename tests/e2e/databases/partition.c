// One partition of a table: a RocksDB with consecutive numbers as keys, and values that follow from their keys.
//
// partition DIRECTORY check            only verifies
// partition DIRECTORY fill COUNT       appends keys in batches
// partition DIRECTORY write            appends single keys until it fails, and prints "acknowledged KEY" after each
// partition DIRECTORY delete FROM TO   deletes the keys from FROM up to, but excluding, TO
//
// Each command first verifies all keys and values, and prints their range as "found FROM TO". Writes are synchronous.

#include <endian.h>
#include <inttypes.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

enum { VALUE_WORDS = 128, BATCH_KEYS = 1024, MEMTABLE_BYTES = 128 << 10 };

static rocksdb_t *db;
static rocksdb_writeoptions_t *synchronous;
static char *error;

// Exit handlers would race with RocksDB's background threads.
static void require(int condition, const char *message) {
    if (!condition) {
        fprintf(stderr, "failed: %s\n", message);
        _exit(1);
    }
}

static void require_success(void) { require(error == NULL, error); }

// SplitMix64, so that values cannot be compressed.
static void value_of(uint64_t number, uint64_t value[VALUE_WORDS]) {
    for (int at = 0; at < VALUE_WORDS; at++) {
        uint64_t word = (number * VALUE_WORDS + at + 1) * 0x9e3779b97f4a7c15;
        word = (word ^ word >> 30) * 0xbf58476d1ce4e5b9;
        word = (word ^ word >> 27) * 0x94d049bb133111eb;
        value[at] = word ^ word >> 31;
    }
}

// Returns the next free key.
static uint64_t verify(void) {
    uint64_t first = 0, count = 0, key, expected[VALUE_WORDS];
    size_t length;
    rocksdb_iterator_t *entry = rocksdb_create_iterator(db, rocksdb_readoptions_create());
    for (rocksdb_iter_seek_to_first(entry); rocksdb_iter_valid(entry); rocksdb_iter_next(entry), count++) {
        const char *bytes = rocksdb_iter_key(entry, &length);
        require(length == sizeof key, "a key has the wrong length");
        memcpy(&key, bytes, sizeof key);
        if (count == 0) {
            first = be64toh(key);
        }
        require(be64toh(key) == first + count, "a key is missing");
        value_of(first + count, expected);
        bytes = rocksdb_iter_value(entry, &length);
        require(length == sizeof expected && memcmp(bytes, expected, length) == 0, "a value is wrong");
    }
    rocksdb_iter_get_error(entry, &error);
    require_success();
    rocksdb_iter_destroy(entry);
    printf("found %" PRIu64 " %" PRIu64 "\n", first, first + count);
    return first + count;
}

static void commit(rocksdb_writebatch_t *batch) {
    rocksdb_write(db, synchronous, batch, &error);
    require_success();
    rocksdb_writebatch_destroy(batch);
}

static void append(uint64_t from, uint64_t to) {
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    for (uint64_t number = from; number < to; number++) {
        uint64_t key = htobe64(number), value[VALUE_WORDS];
        value_of(number, value);
        rocksdb_writebatch_put(batch, (char *)&key, sizeof key, (char *)value, sizeof value);
    }
    commit(batch);
}

static void delete_range(uint64_t from, uint64_t to) {
    uint64_t keys[] = {htobe64(from), htobe64(to)};
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    rocksdb_writebatch_delete_range(batch, (char *)&keys[0], sizeof *keys, (char *)&keys[1], sizeof *keys);
    commit(batch);
}

static void open_database(const char *directory, int may_create) {
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, may_create);
    // A small memtable, so that kills also interrupt flushes.
    rocksdb_options_set_write_buffer_size(options, MEMTABLE_BYTES);
    db = rocksdb_open(options, directory, &error);
    require_success();
    synchronous = rocksdb_writeoptions_create();
    rocksdb_writeoptions_set_sync(synchronous, 1);
}

int main(int count, char **arguments) {
    require(count >= 3, "usage: partition DIRECTORY COMMAND [NUMBER...]");
    const char *command = arguments[2];
    // Debian's build of RocksDB has assertions, which an I/O error can trigger.
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    setvbuf(stdout, NULL, _IOLBF, 0);
    open_database(arguments[1], strcmp(command, "fill") == 0);
    uint64_t next = verify();
    if (strcmp(command, "write") == 0) {
        for (;; next++) {
            append(next, next + 1);
            printf("acknowledged %" PRIu64 "\n", next);
        }
    } else if (strcmp(command, "fill") == 0 && count == 4) {
        for (uint64_t end = next + atoll(arguments[3]); next < end; next += BATCH_KEYS) {
            append(next, end - next < BATCH_KEYS ? end : next + BATCH_KEYS);
        }
    } else if (strcmp(command, "delete") == 0 && count == 5) {
        delete_range(atoll(arguments[3]), atoll(arguments[4]));
    } else {
        require(strcmp(command, "check") == 0, "unknown command");
    }
    rocksdb_close(db);
    return 0;
}
