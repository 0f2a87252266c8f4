// A program that reads keys from a node's memory and judges each answer: `near_reader SOCKET BOARD READERS NUMBER`.
//
// The board is memory that it shares with those who write (near_board.py), in pages of 512 numbers: one that says when to
// end, one for each reader, one for each key. A read must return the last write that was answered or seen by anybody
// before it began, a later one, or nothing.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "kiln_near.h"

enum {
    PAGE = 512,
    KEYS = 1024,
    /// The first keys are pinned and written often. The others are never hot, so only being read gets them copied.
    PINNED = 24,
    // Of a key's page: versions below the higher of the first two are old.
    ANSWERED = 0,
    SEEN = 8,
    /// The last version that was acknowledged as stored, and the time at which its write was sent.
    STORED = 1,
    STORED_AT = 2,
    /// A version that shared memory reported as absent just after it was stored, and when it first did.
    /// The writer later checks whether the item still existed.
    MISSED = 9,
    MISSED_AT = 10,
    /// Only misses within this time after a write was sent are noted.
    FRESH_NS = 1000000000,
    /// Versions that may still come although they are old, as nobody knows whether they were stored: how many, and the last.
    LATE = 16,
    LATE_LIMIT = 256,
    // Of a reader's page: what it has done, and the first wrong answers, each of `WRONG_WORDS` numbers.
    HITS = 0,
    ASKED = 1,
    ANSWERS = 2,
    WRONG = 3,
    UNPINNED_HITS = 4,
    KNOWN_MISSES = 5,
    FIRST_WRONG = 8,
    WRONG_LIMIT = 32,
    WRONG_WORDS = 6,
    /// Reads between two pauses; the node and others need the processor, too.
    BURST = 256,
    PAUSE_NS = 2000 * 1000,
    /// How long it waits for a node that hangs, and until it calls again.
    PATIENCE_NS = 2000 * 1000 * 1000,
    CALL_NS = 20 * 1000 * 1000,
    VALUE_BYTES = 4096,
};

static uint64_t *board, *mine, *keys;

static uint64_t load(const uint64_t *at) { return __atomic_load_n(at, __ATOMIC_SEQ_CST); }

static uint64_t now(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

/// The version from which on an answer is not old.
static uint64_t least(int key) {
    uint64_t const answered = load(keys + key * PAGE + ANSWERED), seen = load(keys + key * PAGE + SEEN);
    return answered > seen ? answered : seen;
}

static int is_late(int key, uint64_t version) {
    const uint64_t *const late = keys + key * PAGE + LATE;
    for (int number = 0; number < LATE_LIMIT; number++) {
        if (load(late + 1 + number) == version) return 1;
    }
    return 0;
}

/// Judges a value, all of whose words are alike: the key's number and the version.
static void judge(int key, uint64_t wanted, const char *value, uint64_t bytes, uint64_t by_socket) {
    uint64_t first = 0, other = 0;
    if (bytes >= 8) memcpy(&first, value, 8);
    for (uint64_t at = 8; at < bytes && other == 0; at += 8) {
        uint64_t word = 0;
        memcpy(&word, value + at, bytes - at < 8 ? bytes - at : 8);
        if (word != first) other = word ? word : 1;
    }
    uint64_t const version = first & 0xffffffffffffu;
    if (first >> 48 == (uint64_t)key + 1 && other == 0 && (version >= wanted || is_late(key, version))) {
        uint64_t *const seen = keys + key * PAGE + SEEN;
        uint64_t former = load(seen);
        while (former < version && !__atomic_compare_exchange_n(seen, &former, version, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {}
        return;
    }
    uint64_t const number = mine[WRONG];
    if (number < WRONG_LIMIT) {
        uint64_t const about[WRONG_WORDS] = {(uint64_t)key, wanted, first, other, by_socket, now()};
        memcpy(mine + FIRST_WRONG + number * WRONG_WORDS, about, sizeof about);
    }
    __atomic_store_n(mine + WRONG, number + 1, __ATOMIC_SEQ_CST);
}

// MARK: The node's socket, which brings copies back

static int connection = -1, asked_key = -1;
static uint64_t asked_at, asked_least, call_at;
static char reply[VALUE_BYTES + 200];
static size_t reply_bytes;

static void hang_up(void) {
    close(connection);
    connection = asked_key = -1;
    call_at = now() + CALL_NS;
}

static void ask(const char *path, int key) {
    char line[32];
    if (connection < 0) {
        struct sockaddr_un address = {.sun_family = AF_UNIX};
        if (now() < call_at) return;
        strcpy(address.sun_path, path);
        connection = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        if (connect(connection, (struct sockaddr *)&address, sizeof address) != 0) return hang_up();
    }
    asked_least = least(key);
    int const length = sprintf(line, "get near-%d\r\n", key);
    if (send(connection, line, (size_t)length, MSG_NOSIGNAL) != length) return hang_up();
    asked_key = key;
    asked_at = now();
    reply_bytes = 0;
    mine[ASKED]++;
}

/// Takes what has come of the answer. A miss is always right, and an error, too.
static void hear(void) {
    ssize_t const got = recv(connection, reply + reply_bytes, sizeof reply - 1 - reply_bytes, 0);
    if (got <= 0) {
        if (got == 0 || errno != EAGAIN || now() > asked_at + PATIENCE_NS) hang_up();
        return;
    }
    reply_bytes += (size_t)got;
    reply[reply_bytes] = 0;
    const char *const end = memchr(reply, '\n', reply_bytes);
    if (end == NULL) return;
    unsigned long bytes;
    if (sscanf(reply, "VALUE near-%*d %*u %lu", &bytes) == 1) {
        if (bytes > VALUE_BYTES) return hang_up();
        if (reply_bytes < (size_t)(end + 1 - reply) + bytes + 7) return;
        judge(asked_key, asked_least, end + 1, bytes, 1);
    } else if (strncmp(reply, "END\r\n", 5) != 0) {
        return hang_up();
    }
    mine[ANSWERS]++;
    asked_key = -1;
}

// MARK: Reading

/// Returns 1 if the node has to be asked.
static int read_near(kiln_near *near, int key) {
    static _Alignas(8) char value[VALUE_BYTES];
    char name[16];
    kiln_near_item item;
    size_t const length = (size_t)sprintf(name, "near-%d", key);
    uint64_t const wanted = least(key);
    uint64_t *const page = keys + key * PAGE;
    uint64_t const stored = load(page + STORED), stored_at = load(page + STORED_AT);
    int const answer = kiln_near_get(near, name, length, value, sizeof value, &item);
    if (answer == KILN_NEAR_KNOWN_MISS) {
        uint64_t const moment = now();
        if (moment < stored_at + FRESH_NS && load(page + MISSED) != stored) {
            __atomic_store_n(page + MISSED_AT, moment, __ATOMIC_SEQ_CST);
            __atomic_store_n(page + MISSED, stored, __ATOMIC_SEQ_CST);
        }
        mine[KNOWN_MISSES]++;
        return 0;
    }
    if (answer != KILN_NEAR_HIT) return 1;
    judge(key, wanted, value, item.size, 0);
    if (key >= PINNED) mine[UNPINNED_HITS]++;
    __atomic_store_n(mine + HITS, mine[HITS] + 1, __ATOMIC_RELAXED);
    return 0;
}

int main(int count, char **words) {
    if (count != 5) return 64;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    int const file = open(words[2], O_RDWR), readers = atoi(words[3]), number = atoi(words[4]);
    size_t const bytes = (size_t)(1 + readers + KEYS) * PAGE * 8;
    board = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    kiln_near *const near = kiln_near_open(words[1], NULL, NULL);
    if (board == MAP_FAILED || near == NULL) return 2;
    mine = board + (1 + number) * PAGE;
    keys = board + (1 + readers) * PAGE;
    uint64_t state = (uint64_t)number + 1;
    for (int burst = 0; !load(board); burst++) {
        int const first = burst % 2 ? PINNED : 0, choices = burst % 2 ? KEYS - PINNED : PINNED;
        int missing = -1;
        for (int read = 0; read < BURST; read++) {
            state = state * 6364136223846793005u + 1442695040888963407u;
            int const key = first + (int)(state >> 33) % choices;
            if (read_near(near, key)) missing = key;
        }
        if (asked_key >= 0) hear();
        if (asked_key < 0 && missing >= 0) ask(words[1], missing);
        nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
    }
    kiln_near_close(near);
    return 0;
}
