#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "toy_region.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "near.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

/// Since Linux 5.1; glibc's headers are older.
#ifndef F_SEAL_FUTURE_WRITE
#define F_SEAL_FUTURE_WRITE 0x0010
#endif

/// A log is reclaimed in this many segments.
enum { SEGMENTS = 4 };

struct toy_region {
    int files[2];
    char *memory[2];
    uint64_t bytes[2];
    struct near_view view;
    /// The offset of the next item in each part's log.
    uint64_t *heads;
    int listener;
};

static char *make(int *file, uint64_t bytes, int more_seals) {
    *file = memfd_create("toy", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (*file < 0 || fallocate(*file, 0, 0, (off_t)bytes) != 0) return NULL;
    char *const memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, *file, 0);
    if (memory == MAP_FAILED) return NULL;
    return fcntl(*file, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL | more_seals) == 0 ? memory : NULL;
}

toy_region *toy_open(uint64_t parts, uint64_t buckets, uint64_t log_bytes) {
    toy_region *const toy = calloc(1, sizeof *toy);
    uint64_t const first = NEAR_HEADER_BYTES + NEAR_CELLS * NEAR_CELL_BYTES, log = buckets * NEAR_BUCKET_BYTES;
    if (toy == NULL || (toy->heads = calloc(parts, sizeof *toy->heads)) == NULL) return NULL;
    toy->bytes[0] = first + parts * (log + log_bytes);
    toy->bytes[1] = NEAR_COUNTS_SEEN + 8 * parts * buckets;
    toy->memory[0] = make(&toy->files[0], toy->bytes[0], F_SEAL_FUTURE_WRITE);
    toy->memory[1] = make(&toy->files[1], toy->bytes[1], 0);
    if (toy->memory[0] == NULL || toy->memory[1] == NULL) return NULL;
    char *const at = toy->memory[0];
    struct stat about;
    uint64_t const space = stat("/proc/self/ns/time", &about) == 0 ? (uint32_t)about.st_ino : 0;
    memcpy(at, "KILNNEAR", 8);
    near_store_relaxed(at + NEAR_AT_LAYOUT, (uint64_t)NEAR_CLOCK << 32 | NEAR_LAYOUT);
    near_store_relaxed(at + NEAR_AT_LIFE, toy_now());
    near_store_relaxed(at + NEAR_AT_BYTES, toy->bytes[0]);
    near_store_relaxed(at + NEAR_AT_SECRET, toy_now() * 0x9E3779B97F4A7C15u);
    near_store_relaxed(at + NEAR_AT_TIME_NAMESPACE, parts << 32 | space);
    near_store_relaxed(at + NEAR_AT_FIRST_PART, first);
    near_store_relaxed(at + NEAR_AT_PART_BYTES, log + log_bytes);
    near_store_relaxed(at + NEAR_AT_BUCKETS, buckets);
    near_store_relaxed(at + NEAR_AT_LOG, log);
    near_store_relaxed(at + NEAR_AT_LOG_BYTES, log_bytes);
    near_store_release(at + NEAR_AT_STATE, NEAR_OPEN);
    near_store_relaxed(toy->memory[1] + NEAR_COUNTS_PERIOD, 64);
    toy->view = (struct near_view){.region = at, .counts = toy->memory[1]};
    return near_view(&toy->view, at, toy->bytes[0], toy->bytes[1]) ? toy : NULL;
}

void toy_free(toy_region *toy) {
    for (int number = 0; number < 2; number++) {
        munmap(toy->memory[number], toy->bytes[number]);
        close(toy->files[number]);
    }
    free(toy->heads);
    free(toy);
}

int toy_region_file(const toy_region *toy) { return toy->files[0]; }
int toy_counts_file(const toy_region *toy) { return toy->files[1]; }
uint64_t toy_region_bytes(const toy_region *toy) { return toy->bytes[0]; }
uint64_t toy_counts_bytes(const toy_region *toy) { return toy->bytes[1]; }
char *toy_region_memory(toy_region *toy) { return toy->memory[0]; }
char *toy_counts_memory(toy_region *toy) { return toy->memory[1]; }
uint64_t toy_now(void) { return near_now(); }

void toy_lease(toy_region *toy, uint32_t cell, uint64_t session, uint64_t end) {
    char *const at = toy->memory[0] + NEAR_HEADER_BYTES + cell * NEAR_CELL_BYTES;
    if (near_load_relaxed(at + NEAR_CELL_SESSION) != session) {
        near_store_relaxed(at + NEAR_CELL_END, 0);
        near_fence_release();
        near_store_release(at + NEAR_CELL_SESSION, session);
    }
    near_store_release(at + NEAR_CELL_END, end);
}

/// The location of a key in the region.
struct home {
    uint64_t hash, tag, part;
    char *bucket, *log;
};

static struct home home_of(toy_region *toy, const void *key, uint64_t key_bytes) {
    struct home home = {.hash = XXH3_64bits(key, key_bytes)};
    uint64_t const mixed = near_mixed(home.hash, toy->view.secret);
    home.tag = near_tag_of(mixed);
    home.part = near_part_of(mixed, toy->view.parts);
    char *const part = toy->memory[0] + toy->view.first_part + home.part * toy->view.part_bytes;
    home.bucket = part + near_bucket_of(mixed, toy->view.buckets) * NEAR_BUCKET_BYTES;
    home.log = part + toy->view.log;
    return home;
}

/// Changes a word, then the counter. In the opposite order a reader could miss the change.
static void change(char *bucket, int word, uint64_t value) {
    near_store_release(bucket + 8 + 8 * word, value);
    near_store_release(bucket, near_load_relaxed(bucket) + 1);
}

static int void_words(struct home home) {
    int voided = 0;
    for (int word = 0; word < NEAR_BUCKET_WORDS; word++) {
        uint64_t const found = near_load_relaxed(home.bucket + 8 + 8 * word);
        if (near_word_tag(found) != home.tag) continue;
        if (near_load_relaxed(home.log + near_word_place(found) + NEAR_ITEM_HASH) != home.hash) continue;
        change(home.bucket, word, 0);
        voided++;
    }
    return voided;
}

int toy_void(toy_region *toy, const void *key, uint64_t key_bytes) {
    int const voided = void_words(home_of(toy, key, key_bytes));
    near_fence_full();
    return voided;
}

/// Clears all words that point into a segment that is about to be reused.
static void reclaim(toy_region *toy, struct home home, uint64_t start, uint64_t end) {
    char *const part = home.log - toy->view.log;
    for (uint64_t number = 0; number < toy->view.buckets; number++) {
        char *const bucket = part + number * NEAR_BUCKET_BYTES;
        for (int word = 0; word < NEAR_BUCKET_WORDS; word++) {
            uint64_t const found = near_load_relaxed(bucket + 8 + 8 * word), place = near_word_place(found);
            if (found != 0 && place >= start && place < end) change(bucket, word, 0);
        }
    }
    near_fence_release();
}

/// Writes with atomic stores, because readers in the same process may be reading.
static void write_bytes(char *to, const void *from, uint64_t count) {
    for (uint64_t done = 0; done < count; done += 8) {
        uint64_t word = 0;
        memcpy(&word, (const char *)from + done, count - done < 8 ? count - done : 8);
        near_store_relaxed(to + done, word);
    }
}

int toy_put(
    toy_region *toy, const void *key, uint64_t key_bytes, const void *value, uint64_t value_bytes, uint32_t flags,
    uint32_t kind, uint64_t cas, uint32_t cell, uint64_t session, uint64_t expiry) {
    struct home const home = home_of(toy, key, key_bytes);
    uint64_t const segment = toy->view.log_bytes / SEGMENTS & ~(uint64_t)7;
    uint64_t const bytes = NEAR_ITEM_BYTES + near_padded(key_bytes) + near_padded(value_bytes);
    uint64_t place = toy->heads[home.part];
    if (bytes > segment) return 0;
    if (place % segment + bytes > segment) place = (place / segment + 1) * segment;
    if (place >= segment * SEGMENTS) place = 0;
    if (place % segment == 0) reclaim(toy, home, place, place + segment);
    toy->heads[home.part] = place + bytes;
    char *const at = home.log + place;
    near_store_relaxed(at + NEAR_ITEM_HASH, home.hash);
    near_store_relaxed(at + NEAR_ITEM_SESSION, session);
    near_store_relaxed(at + NEAR_ITEM_EXPIRY, expiry);
    near_store_relaxed(at + NEAR_ITEM_CAS, cas);
    near_store_relaxed(at + NEAR_ITEM_ABOUT, near_about(flags, cell, kind, (uint32_t)key_bytes));
    near_store_relaxed(at + NEAR_ITEM_VALUE_BYTES, value_bytes);
    write_bytes(at + NEAR_ITEM_BYTES, key, key_bytes);
    write_bytes(at + NEAR_ITEM_BYTES + near_padded(key_bytes), value, value_bytes);
    void_words(home);
    int word = 0;
    while (word < NEAR_BUCKET_WORDS && near_load_relaxed(home.bucket + 8 + 8 * word) != 0) word++;
    if (word == NEAR_BUCKET_WORDS) word = (int)(cas % NEAR_BUCKET_WORDS);
    change(home.bucket, word, near_word(home.tag, place));
    return 1;
}

void toy_close(toy_region *toy) { near_store_release(toy->memory[0] + NEAR_AT_STATE, NEAR_CLOSED); }

static void hand_over(const toy_region *toy, int connection) {
    char line[100];
    union {
        struct cmsghdr head;
        char bytes[CMSG_SPACE(sizeof toy->files)];
    } control = {{0}};
    int const written = snprintf(
        line, sizeof line, "REGION %d %llu %llu\r\n", NEAR_LAYOUT, (unsigned long long)toy->bytes[0],
        (unsigned long long)toy->bytes[1]);
    struct iovec from = {line, (size_t)written};
    struct msghdr message = {
        .msg_iov = &from, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    struct cmsghdr *const head = CMSG_FIRSTHDR(&message);
    head->cmsg_level = SOL_SOCKET;
    head->cmsg_type = SCM_RIGHTS;
    head->cmsg_len = CMSG_LEN(sizeof toy->files);
    memcpy(CMSG_DATA(head), toy->files, sizeof toy->files);
    sendmsg(connection, &message, MSG_NOSIGNAL);
}

/// Keeps its connections open, as a node does.
static void *serve(void *argument) {
    const toy_region *const toy = argument;
    for (;;) {
        char line[13];
        int const connection = accept(toy->listener, NULL, NULL);
        if (connection < 0) return NULL;
        if (recv(connection, line, sizeof line, MSG_WAITALL) == sizeof line) hand_over(toy, connection);
    }
}

int toy_serve(toy_region *toy, const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    pthread_t thread;
    if (strlen(path) >= sizeof address.sun_path) return 0;
    strcpy(address.sun_path, path);
    toy->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    return bind(toy->listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(toy->listener, 8) == 0
        && pthread_create(&thread, NULL, serve, toy) == 0 && pthread_detach(thread) == 0;
}
