// Runs the writer between each pair of a read's loads in turn, and checks every result.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <stdint.h>
#include <stdio.h>

static void step(void);
static uint64_t now_is;

#define NEAR_LOAD(order, at) (step(), near_load_##order(at))
#define NEAR_NOW() now_is
#define WORD_COPY
#include "near.h"
#include "toy_region.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

enum { WORDS = 8, FAR = 1000 };

static toy_region *toy;
static struct near_view view;
static void (*act)(void);
/// The number of loads before the writer runs; negative if it has run or never will.
static int left;

static void step(void) {
    if (left-- == 0) act();
}

static void put(const char *key, uint64_t version, uint64_t session) {
    uint64_t value[WORDS];
    for (int word = 0; word < WORDS; word++) value[word] = version;
    toy_put(toy, key, strlen(key), value, sizeof value, 0, 0, version, 0, session, FAR);
}

/// Returns the version read, 0 if the node must be asked, or -1 for a torn value.
static int64_t read_key(void) {
    uint64_t value[WORDS];
    struct near_item item;
    if (near_read(&view, XXH3_64bits("key", 3), "key", 3, value, sizeof value, &item) != NEAR_HIT) return 0;
    for (int word = 0; word < WORDS; word++) {
        if (value[word] != item.cas) return -1;
    }
    return (int64_t)item.cas;
}

static void replace(void) {
    toy_void(toy, "key", 3);
    put("key", 2, 1);
}

/// Overwrites the whole log.
static void reuse(void) {
    for (int number = 0; number < 100; number++) {
        char key[16];
        sprintf(key, "other%d", number);
        put(key, 3, 1);
    }
}

static void begin_session(void) { toy_lease(toy, 0, 2, FAR); }
static void let_time_pass(void) { now_is = FAR; }

/// The writer's actions before and during the read, and the versions that the read may return.
static const struct {
    const char *name;
    void (*act)(void);
    /// The key changed earlier without an invalidation, because the lease had expired.
    int is_old;
    int64_t may[2];
} CASES[] = {
    {"the value is replaced", replace, 0, {1, 2}},
    {"memory is written again", reuse, 0, {1, 0}},
    {"a new session begins", begin_session, 1, {0, 0}},
    {"time passes", let_time_pass, 0, {1, 0}},
};

int main(void) {
    int places = 0, wrong = 0;
    for (size_t number = 0; number < sizeof CASES / sizeof *CASES; number++) {
        for (int place = 0, is_reached = 1; is_reached; place++) {
            now_is = 1;
            left = -1;
            toy = toy_open(1, 8, 4096);
            if (toy == NULL) return 2;
            view = (struct near_view){.region = toy_region_memory(toy), .counts = toy_counts_memory(toy)};
            if (!near_view(&view, view.region, toy_region_bytes(toy), toy_counts_bytes(toy))) return 2;
            toy_lease(toy, 0, 1, CASES[number].is_old ? 0 : FAR);
            put("key", 1, 1);
            act = CASES[number].act;
            left = place;
            int64_t const found = read_key();
            is_reached = left < 0;
            places += is_reached;
            if (found != CASES[number].may[0] && found != CASES[number].may[1]) {
                printf("%s at load %d: %ld\n", CASES[number].name, place, (long)found);
                wrong++;
            }
            toy_free(toy);
        }
    }
    printf("%d places, %d wrong\n", places, wrong);
    return wrong || places < 60;
}
