// Tests near.h directly. `reader race SECONDS [FAULT]` reads during concurrent writes and checks each result. `reader
// rubbish READS` reads corrupt regions. Exit code 1 means a wrong result, and a signal means a crash.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "near.h"
#include "toy_region.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

static uint64_t draw(uint64_t *state) {
    *state = *state * 6364136223846793005u + 1442695040888963407u;
    return *state >> 33;
}

static uint64_t load(const uint64_t *at) { return __atomic_load_n(at, __ATOMIC_SEQ_CST); }
static void store(uint64_t *at, uint64_t value) { __atomic_store_n(at, value, __ATOMIC_SEQ_CST); }

// MARK: Race

enum { KEYS = 512, READERS = 2, CELL = 1, WORDS = 60 };
/// Deliberate writer bugs, which show that the test detects wrong results.
enum { NO_FAULT, ANSWERS_BEFORE_VOIDING };

/// The last acknowledged version of each key.
static uint64_t answered[KEYS], stop, hits, old, torn;
static struct near_view view;

static size_t name(char *key, uint64_t number) { return (size_t)sprintf(key, "key-%04u", (unsigned)number); }

static void *read_all(void *seed) {
    uint64_t state = (uint64_t)(uintptr_t)seed, value[WORDS];
    while (!load(&stop)) {
        char key[16];
        uint64_t const number = draw(&state) % (state >> 62 ? 16 : KEYS), need = load(&answered[number]);
        size_t const bytes = name(key, number);
        struct near_item item;
        if (near_read(&view, XXH3_64bits(key, bytes), key, bytes, value, sizeof value, &item) != NEAR_HIT) continue;
        __atomic_add_fetch(&hits, 1, __ATOMIC_RELAXED);
        int is_torn = item.flags != number || item.bytes < 8;
        for (uint32_t word = 0; word < item.bytes / 8; word++) is_torn |= value[word] != item.cas;
        if (is_torn) __atomic_add_fetch(&torn, 1, __ATOMIC_RELAXED);
        if (item.cas < need) __atomic_add_fetch(&old, 1, __ATOMIC_RELAXED);
    }
    return NULL;
}

/// Once the lease has expired, all keys change without an invalidation.
static void end_session(toy_region *toy, uint64_t *session, uint64_t version, uint64_t far) {
    char *const cell = toy_region_memory(toy) + NEAR_HEADER_BYTES + CELL * NEAR_CELL_BYTES;
    near_store_relaxed(cell + NEAR_CELL_END, 0);
    near_fence_full();
    for (int number = 0; number < KEYS; number++) store(&answered[number], version);
    *session += 1;
    toy_lease(toy, CELL, *session, far);
}

static int race(double seconds, int fault) {
    // A segment holds about 24 items, so memory is reused constantly.
    toy_region *const toy = toy_open(2, 64, 32768);
    if (toy == NULL) return 2;
    view = (struct near_view){.region = toy_region_memory(toy), .counts = toy_counts_memory(toy)};
    if (!near_view(&view, view.region, toy_region_bytes(toy), toy_counts_bytes(toy))) return 2;
    uint64_t const end = toy_now() + (uint64_t)(seconds * 1e9), far = end + (uint64_t)1e12;
    uint64_t state = 7, session = 1, version = 0, value[WORDS];
    toy_lease(toy, CELL, session, far);
    pthread_t readers[READERS];
    for (uintptr_t number = 0; number < READERS; number++) {
        if (pthread_create(&readers[number], NULL, read_all, (void *)(number + 1)) != 0) return 2;
    }
    while (toy_now() < end && !(fault && __atomic_load_n(&old, __ATOMIC_RELAXED))) {
        char key[16];
        uint64_t const number = draw(&state) % (state >> 62 ? 16 : KEYS);
        size_t const bytes = name(key, number);
        version++;
        if (draw(&state) % 2000 == 0) {
            end_session(toy, &session, version, far);
            continue;
        }
        if (fault == ANSWERS_BEFORE_VOIDING) store(&answered[number], version);
        toy_void(toy, key, bytes);
        store(&answered[number], version);
        uint64_t const words = 1 + draw(&state) % WORDS;
        for (uint64_t word = 0; word < words; word++) value[word] = version;
        toy_put(toy, key, bytes, value, 8 * words, (uint32_t)number, 0, version, CELL, session, far);
    }
    store(&stop, 1);
    for (int number = 0; number < READERS; number++) pthread_join(readers[number], NULL);
    printf("%lu writes, %lu hits, %lu old, %lu torn\n", version, hits, old, torn);
    return old || torn || !hits;
}

// MARK: Rubbish

/// Returns memory with an inaccessible page on each side.
static char *fenced(uint64_t bytes) {
    uint64_t const page = 4096, size = (bytes + page - 1) / page * page;
    char *const all = mmap(NULL, size + 2 * page, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (all == MAP_FAILED || mprotect(all + page, size, PROT_READ | PROT_WRITE) != 0) exit(2);
    return all + page + size - bytes;
}

/// Returns a number that is correct, almost correct or far off.
static uint64_t wild(uint64_t *state, uint64_t right) {
    switch (draw(state) % 8) {
    case 0: return right + 8 * (draw(state) % 16);
    case 1: return right - 8 * (draw(state) % 16);
    case 2: return draw(state) << 33 | draw(state);
    case 3: return UINT64_MAX - draw(state) % 64;
    case 4: return (uint64_t)1 << draw(state) % 64;
    default: return right;
    }
}

static int rubbish(long reads) {
    toy_region *const toy = toy_open(2, 8, 4096);
    if (toy == NULL) return 2;
    uint64_t const bytes = toy_region_bytes(toy), counts_bytes = toy_counts_bytes(toy), far = UINT64_MAX;
    char *const region = fenced(bytes), *const counts = fenced(counts_bytes), *const value = fenced(64);
    uint64_t state = 3;
    long accepted = 0, answers[4] = {0};
    toy_lease(toy, CELL, 1, far);
    for (long number = 0; number < reads; number++) {
        char key[16];
        size_t const length = name(key, draw(&state) % 8);
        toy_put(toy, key, length, "0123456789", 10, 0, 0, 1, CELL, 1, far);
        memcpy(region, toy_region_memory(toy), bytes);
        // Corrupt a header field in one of eight reads, then the bucket's words and their items.
        if (draw(&state) % 8 == 0) {
            uint64_t const at = NEAR_AT_BYTES + 8 * (draw(&state) % 8);
            near_store_relaxed(region + at, wild(&state, near_load_relaxed(region + at)));
        }
        struct near_view view = {.region = region, .counts = counts};
        if (!near_view(&view, region, bytes, counts_bytes)) continue;
        accepted++;
        uint64_t const hash = XXH3_64bits(key, length), mixed = near_mixed(hash, view.secret);
        char *const part = region + view.first_part + near_part_of(mixed, view.parts) * view.part_bytes;
        char *const bucket = part + near_bucket_of(mixed, view.buckets) * NEAR_BUCKET_BYTES;
        for (int word = 1; word <= NEAR_BUCKET_WORDS; word++) {
            uint64_t const place = near_word_place(near_load_relaxed(bucket + 8 * word));
            uint64_t const led = draw(&state) % 4 ? place : view.log_bytes - 8 * (draw(&state) % 16);
            near_store_relaxed(bucket + 8 * word, near_word(near_tag_of(mixed), wild(&state, led)));
            if (led > view.log_bytes - NEAR_ITEM_BYTES) continue;
            char *const item = part + view.log + led;
            near_store_relaxed(item + NEAR_ITEM_HASH, hash);
            near_store_relaxed(item + NEAR_ITEM_ABOUT, wild(&state, near_about(0, CELL, draw(&state) % 4 == 0, (uint32_t)length)));
            near_store_relaxed(item + NEAR_ITEM_VALUE_BYTES, wild(&state, 16));
        }
        near_store_relaxed(counts + NEAR_COUNTS_PERIOD, wild(&state, 1));
        near_store_relaxed(counts + NEAR_COUNTS_TAIL, wild(&state, 0));
        struct near_item about;
        answers[near_read(&view, hash, key, length, value, 64, &about)]++;
    }
    printf("%ld regions read: %ld hits, %ld known misses, %ld to ask, %ld too large\n", accepted, answers[NEAR_HIT],
        answers[NEAR_KNOWN_MISS], answers[NEAR_ASK], answers[NEAR_SMALL]);
    // Every kind of result must have occurred.
    return !(answers[NEAR_HIT] && answers[NEAR_KNOWN_MISS] && answers[NEAR_ASK] && answers[NEAR_SMALL]);
}

int main(int count, char **words) {
    if (count >= 3 && strcmp(words[1], "race") == 0) return race(atof(words[2]), count > 3 ? atoi(words[3]) : NO_FAULT);
    if (count == 3 && strcmp(words[1], "rubbish") == 0) return rubbish(atol(words[2]));
    fprintf(stderr, "usage: reader race SECONDS [FAULT] | reader rubbish READS\n");
    return 64;
}
