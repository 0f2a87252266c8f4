// Reads items from the memory that near_layout.h describes while the node writes to it. The code is C11, does not
// allocate, and makes no system call unless the clock requires one. It checks every offset that it reads, so a corrupt
// region gives wrong answers but no crash.
//
// A file may define these macros before it includes this header:
//   NEAR_LOAD(order, at)   loads from the region; `order` is relaxed or acquire. A simulator runs the writer here
//   NEAR_NOW()             the time on the region's clock in nanoseconds
//   WORD_COPY              copies values with atomic loads, for the thread sanitizer; slower from 4 KB up
#ifndef KILN_NEAR_READER_H
#define KILN_NEAR_READER_H

#include <stddef.h>
#include <string.h>

#include "near_layout.h"

#ifndef NEAR_LOAD
#define NEAR_LOAD(order, at) near_load_##order(at)
#endif

#ifndef NEAR_NOW
#include <time.h>
#define NEAR_NOW() near_now()
static inline uint64_t near_now(void) {
    struct timespec now;
    clock_gettime(NEAR_CLOCK, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}
#endif

/// The results of a read.
enum {
    NEAR_HIT = 0,
    NEAR_KNOWN_MISS = 1,  // the key is known to be absent
    NEAR_ASK = 2,         // there is no valid copy: ask the node
    NEAR_SMALL = 3,       // the value is larger than the buffer
};

/// A mapped region and its counts. `near_view` has validated the sizes, so later reads stay in bounds.
struct near_view {
    const char *region;
    char *counts;
    uint64_t secret, parts, first_part, part_bytes, buckets, log, log_bytes;
};

/// An item's metadata.
struct near_item {
    uint64_t cas;
    uint32_t flags, bytes;
};

/// Reads the geometry from `header`, which is a region's header or a copy of it. `bytes` and `counts_bytes` are the
/// sizes of the two files. Returns 0 if the geometry does not fit them or the layout is unknown.
static inline int near_view(struct near_view *view, const void *header, uint64_t bytes, uint64_t counts_bytes) {
    const char *at = header;
    uint64_t const kind = NEAR_LOAD(relaxed, at + NEAR_AT_LAYOUT), cells = NEAR_CELLS * NEAR_CELL_BYTES;
    uint64_t const magic = NEAR_LOAD(relaxed, at + NEAR_AT_MAGIC);
    if (memcmp(&magic, "KILNNEAR", 8) != 0 || kind != ((uint64_t)NEAR_CLOCK << 32 | NEAR_LAYOUT)) return 0;
    view->secret = NEAR_LOAD(relaxed, at + NEAR_AT_SECRET);
    view->parts = NEAR_LOAD(relaxed, at + NEAR_AT_TIME_NAMESPACE) >> 32;
    view->first_part = NEAR_LOAD(relaxed, at + NEAR_AT_FIRST_PART);
    view->part_bytes = NEAR_LOAD(relaxed, at + NEAR_AT_PART_BYTES);
    view->buckets = NEAR_LOAD(relaxed, at + NEAR_AT_BUCKETS);
    view->log = NEAR_LOAD(relaxed, at + NEAR_AT_LOG);
    view->log_bytes = NEAR_LOAD(relaxed, at + NEAR_AT_LOG_BYTES);
    // Every number is bounded before it is used in a sum or a product, so that none can overflow.
    if (NEAR_LOAD(relaxed, at + NEAR_AT_BYTES) != bytes || bytes >> 47) return 0;
    if (view->parts == 0 || view->parts & (view->parts - 1) || view->parts >> 17) return 0;
    if (view->buckets == 0 || view->buckets & (view->buckets - 1) || view->buckets >> 33) return 0;
    if ((view->first_part | view->part_bytes | view->log | view->log_bytes) & 7) return 0;
    if (view->first_part < NEAR_HEADER_BYTES + cells || view->first_part > bytes) return 0;
    if (view->part_bytes > (bytes - view->first_part) / view->parts) return 0;
    if (view->log < view->buckets * NEAR_BUCKET_BYTES || view->log > view->part_bytes) return 0;
    if (view->log_bytes < NEAR_ITEM_BYTES || view->log_bytes > view->part_bytes - view->log) return 0;
    return counts_bytes >= NEAR_COUNTS_SEEN + 8 * view->parts * view->buckets;
}

/// Copies `count` bytes that the node may be overwriting. The caller validates the copy afterwards.
static inline void near_copy(void *to, const char *from, uint64_t count) {
#ifdef WORD_COPY
    for (; count > 0; from += 8) {
        uint64_t const word = NEAR_LOAD(relaxed, from), next = count < 8 ? count : 8;
        memcpy(to, &word, next);
        to = (char *)to + next;
        count -= next;
    }
#else
    // These barriers keep the compiler from reordering the copy.
    __asm__ volatile("" ::: "memory");
    memcpy(to, from, count);
    __asm__ volatile("" ::: "memory");
#endif
}

/// Compares a key with the one that begins at `at`.
static inline int near_same(const char *at, const char *key, uint64_t count) {
    for (; count >= 8; count -= 8, at += 8, key += 8) {
        uint64_t word;
        memcpy(&word, key, 8);
        if (word != NEAR_LOAD(relaxed, at)) return 0;
    }
    if (count == 0) return 1;
    uint64_t word = 0;
    memcpy(&word, key, count);
    return (word ^ NEAR_LOAD(relaxed, at)) << (64 - 8 * count) == 0;
}

/// Reports a read of a copy to the node. `word` is the index of the copy's word among all buckets.
static inline void near_count(const struct near_view *view, uint64_t word, uint64_t hash, uint64_t now) {
    char *seen = view->counts + NEAR_COUNTS_SEEN + word;
    // A saturated counter is no longer written, so every CPU can keep its cache line.
    uint8_t const times = near_load_byte(seen);
    if (times < NEAR_SEEN_MOST) near_store_byte(seen, times + 1);
    // The low bits of the clock serve as a random number, so sampling needs no state.
    uint64_t const period = near_load_relaxed(view->counts + NEAR_COUNTS_PERIOD);
    if (near_mixed(now, hash) & (period - 1)) return;
    uint64_t const entry = near_add_relaxed(view->counts + NEAR_COUNTS_TAIL, 1) % NEAR_RING_ENTRIES;
    near_store_relaxed(view->counts + NEAR_COUNTS_RING + 8 * entry, hash);
    near_add_relaxed(view->counts + NEAR_COUNTS_READS, period);
}

/// The number of attempts to read a bucket that keeps changing. After that the caller must ask the node.
enum { NEAR_TRIES = 16 };

/// Reads the key with this XXH3-64 hash (seed 0) into `value`, which holds `capacity` bytes. The content of `value` is
/// valid only for `NEAR_HIT`. `item` is set for `NEAR_HIT` and `NEAR_SMALL`.
static inline int near_read(
    const struct near_view *view, uint64_t hash, const void *key, uint64_t key_bytes, void *value, uint64_t capacity,
    struct near_item *item) {
    uint64_t const mixed = near_mixed(hash, near_load_relaxed(&view->secret)), tag = near_tag_of(mixed);
    uint64_t const part = near_part_of(mixed, view->parts), number = near_bucket_of(mixed, view->buckets);
    const char *const bucket = view->region + view->first_part + part * view->part_bytes + number * NEAR_BUCKET_BYTES;
    const char *const log = bucket - number * NEAR_BUCKET_BYTES + view->log;
    uint64_t const key_span = near_padded(key_bytes);
    for (int tries = 0; tries < NEAR_TRIES; tries++) {
        uint64_t const count = NEAR_LOAD(acquire, bucket);
        uint64_t session = 0, expiry = 0, cas = 0, about = 0, bytes = 0;
        int word = 0;
        for (; word < NEAR_BUCKET_WORDS; word++) {
            uint64_t const found = NEAR_LOAD(acquire, bucket + 8 + 8 * word), place = near_word_place(found);
            if (near_word_tag(found) != tag || place > view->log_bytes - NEAR_ITEM_BYTES) continue;
            const char *const at = log + place;
            if (NEAR_LOAD(relaxed, at + NEAR_ITEM_HASH) != hash) continue;
            about = NEAR_LOAD(relaxed, at + NEAR_ITEM_ABOUT);
            bytes = NEAR_LOAD(relaxed, at + NEAR_ITEM_VALUE_BYTES);
            uint64_t const rest = view->log_bytes - NEAR_ITEM_BYTES - place;
            if (near_about_key_bytes(about) != key_bytes || key_span > rest || bytes > rest - key_span) continue;
            if (bytes > NEAR_VALUE_LIMIT || !near_same(at + NEAR_ITEM_BYTES, key, key_bytes)) continue;
            session = NEAR_LOAD(relaxed, at + NEAR_ITEM_SESSION);
            expiry = NEAR_LOAD(relaxed, at + NEAR_ITEM_EXPIRY);
            cas = NEAR_LOAD(relaxed, at + NEAR_ITEM_CAS);
            if (bytes <= capacity) near_copy(value, at + NEAR_ITEM_BYTES + key_span, bytes);
            break;
        }
        // The data read above is consistent and valid if the bucket has not changed in the meantime.
        near_fence_acquire();
        if (NEAR_LOAD(relaxed, bucket) != count) continue;
        if (word == NEAR_BUCKET_WORDS || near_about_cell(about) >= NEAR_CELLS) return NEAR_ASK;
        // Read the clock last, so that a program that was paused notices it. Read the lease's end before its session,
        // because the node expires a session, then stores the next one, and only then extends the lease.
        const char *const cell = view->region + NEAR_HEADER_BYTES + near_about_cell(about) * NEAR_CELL_BYTES;
        uint64_t const now = NEAR_NOW(), end = NEAR_LOAD(acquire, cell + NEAR_CELL_END);
        if (now >= end || now >= expiry || NEAR_LOAD(relaxed, cell + NEAR_CELL_SESSION) != session) return NEAR_ASK;
        *item = (struct near_item){.cas = cas, .flags = near_about_flags(about), .bytes = (uint32_t)bytes};
        if (bytes > capacity) return NEAR_SMALL;
        near_count(view, 8 * (part * view->buckets + number) + (uint64_t)word, hash, now);
        return near_about_kind(about) & NEAR_KIND_MISS ? NEAR_KNOWN_MISS : NEAR_HIT;
    }
    return NEAR_ASK;
}

#endif
