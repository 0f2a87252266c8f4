// Attaches to the memory that a node shares, and reattaches when necessary. near.h does the reading.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "kiln_near.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "near.h"

// The hash is inlined, so a short key costs no call and programs need no other library.
#define XXH_INLINE_ALL
#include <xxhash.h>

_Static_assert(
    (int)NEAR_HIT == KILN_NEAR_HIT && (int)NEAR_KNOWN_MISS == KILN_NEAR_KNOWN_MISS && (int)NEAR_ASK == KILN_NEAR_ASK
        && (int)NEAR_SMALL == KILN_NEAR_SMALL,
    "the results of near_read are returned unchanged");

enum {
    /// The interval between connection checks, and between attempts to attach.
    CHECK_NS = 100 * 1000 * 1000,
    /// The delay before a node that refused is asked again.
    REFUSED_NS = 1000 * 1000 * 1000,
    /// The interval between polls for a pending reply.
    ANSWER_NS = 1000 * 1000,
    /// The most region geometries that one handle supports. Each keeps its address range.
    PLACE_LIMIT = 16,
    LINE_BYTES = 256,
    /// The node's limit for a login, plus the command around it.
    LOGIN_BYTES = 1024 + 32,
};

/// An internal state: the node has not replied yet.
enum { ASKED = 1 };

/// The address ranges of a region. They stay mapped after a detach, because a thread may still be reading.
struct place {
    struct near_view view;
    uint64_t region_bytes, counts_bytes;
};

/// State that a forked child must not inherit, because the child needs its own connection and may be in another time
/// namespace. The kernel zeroes this page in the child.
struct own {
    /// Incremented by every attach and detach, so it is odd while a region is attached.
    uint64_t turn;
    /// The earliest time of the next connection check.
    uint64_t check_at;
    /// Set while a thread checks the connection.
    uint32_t is_busy;
    uint32_t knows_connection;
};

struct kiln_near {
    struct own *own;
    /// The region to read while `turn` is odd.
    struct place *place;
    struct place places[PLACE_LIMIT];
    int place_count;
    /// The boot ID of the node that was attached last, or 0.
    uint64_t boot_id;
    int state;
    /// The connection, or -1. It closes when the node exits. The inode detects reuse of the descriptor.
    int socket;
    ino_t socket_inode;
    uint64_t give_up_at;
    /// Set until the node has said whether it has accounts.
    int is_probing;
    size_t line_bytes, login_bytes;
    char line[LINE_BYTES], login[LOGIN_BYTES];
    struct sockaddr_un address;
};

// MARK: Memory

/// Atomically replaces the mapping at an address with a file, or with zero pages if `file` is negative.
static int replace(const void *at, uint64_t bytes, int protection, int file) {
    int const kind = file < 0 ? MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE : MAP_SHARED;
    return mmap((void *)at, bytes, protection, MAP_FIXED | kind, file, 0) != MAP_FAILED;
}

static void empty(const struct place *place) {
    replace(place->view.region, place->region_bytes, PROT_READ, -1);
    replace(place->view.counts, place->counts_bytes, PROT_READ | PROT_WRITE, -1);
}

/// Returns the address ranges for a region of this geometry. A thread that is still reading the previous region there
/// stays in bounds, and then discards its result because `turn` has changed.
static struct place *place_for(struct kiln_near *near, const struct place *wanted) {
    for (int number = 0; number < near->place_count; number++) {
        struct place *const place = &near->places[number];
        struct place same = *wanted;
        same.view.region = place->view.region;
        same.view.counts = place->view.counts;
        same.view.secret = place->view.secret;
        if (memcmp(&same, place, sizeof same) == 0) return place;
    }
    if (near->place_count == PLACE_LIMIT) return NULL;
    int const kind = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    void *const region = mmap(NULL, wanted->region_bytes, PROT_READ, kind, -1, 0);
    if (region == MAP_FAILED) return NULL;
    void *const counts = mmap(NULL, wanted->counts_bytes, PROT_READ | PROT_WRITE, kind, -1, 0);
    if (counts == MAP_FAILED) {
        munmap(region, wanted->region_bytes);
        return NULL;
    }
    struct place *const place = &near->places[near->place_count];
    *place = *wanted;
    place->view.region = region;
    place->view.counts = counts;
    near->place_count++;
    return place;
}

static int is_attached(const struct kiln_near *near) { return near_load_relaxed(&near->own->turn) & 1; }

static void detach(struct kiln_near *near) {
    near_add_relaxed(&near->own->turn, 1);
    // A thread that reads one of the zero pages must also see the new `turn`.
    near_fence_full();
    empty(near->place);
}

/// Returns true if the file has this size and is sealed against shrinking, which would crash a reader.
static int is_sealed(int file, uint64_t bytes) {
    struct stat about;
    int const seals = fcntl(file, F_GET_SEALS);
    return seals >= 0 && seals & F_SEAL_SHRINK && fstat(file, &about) == 0 && (uint64_t)about.st_size == bytes;
}

/// Returns the inode of a namespace file, or 0 if it does not exist.
static uint32_t namespace_inode(const char *path) {
    struct stat about;
    return stat(path, &about) == 0 ? (uint32_t)about.st_ino : 0;
}

/// Reads the offset of CLOCK_BOOTTIME in this process's time namespace. Returns 0 if it is unknown.
static int read_clock_offset(uint32_t own_namespace, uint64_t *offset) {
    // The file describes the namespace of future children, which is another one after unshare().
    if (own_namespace == 0 || namespace_inode("/proc/self/ns/time_for_children") != own_namespace) return 0;
    int const file = open("/proc/self/timens_offsets", O_RDONLY | O_CLOEXEC);
    if (file < 0) return 0;
    char text[LINE_BYTES] = {0};
    ssize_t const bytes = read(file, text, sizeof text - 1);
    close(file);
    const char *const line = bytes > 0 ? strstr(text, "boottime") : NULL;
    long long seconds, nanoseconds;
    if (line == NULL || sscanf(line, "boottime %lld %lld", &seconds, &nanoseconds) != 2) return 0;
    *offset = (uint64_t)seconds * 1000000000u + (uint64_t)nanoseconds;
    return 1;
}

/// Returns true if this process is known to have the same clock as the node that wrote `header`.
static int has_same_clock(const char *header) {
    uint32_t const ours = namespace_inode("/proc/self/ns/time");
    uint32_t const theirs = (uint32_t)near_load_relaxed(header + NEAR_AT_TIME_NAMESPACE);
    if (ours == theirs) return 1;
    uint64_t offset;
    return read_clock_offset(ours, &offset) && near_load_relaxed(header + NEAR_AT_HAS_OFFSET) == 1
        && offset == near_load_relaxed(header + NEAR_AT_CLOCK_OFFSET);
}

/// Maps the files that the node has sent, and returns the new state.
static int attach(struct kiln_near *near, const int files[2], uint64_t region_bytes, uint64_t counts_bytes) {
    _Alignas(8) char header[NEAR_AT_STATE];
    struct place wanted = {.region_bytes = region_bytes, .counts_bytes = counts_bytes};
    if (!is_sealed(files[0], region_bytes) || !is_sealed(files[1], counts_bytes)) return KILN_NEAR_REFUSED;
    if (pread(files[0], header, sizeof header, 0) != sizeof header) return KILN_NEAR_REFUSED;
    if (!near_view(&wanted.view, header, region_bytes, counts_bytes)) return KILN_NEAR_REFUSED;
    if (!has_same_clock(header)) return KILN_NEAR_OTHER_CLOCK;
    struct place *const place = place_for(near, &wanted);
    if (place == NULL) return KILN_NEAR_REFUSED;
    if (!replace(place->view.region, region_bytes, PROT_READ, files[0])
        || !replace(place->view.counts, counts_bytes, PROT_READ | PROT_WRITE, files[1])) {
        empty(place);
        return KILN_NEAR_REFUSED;
    }
    near_store_relaxed(&place->view.secret, wanted.view.secret);
    near_store_relaxed(&near->boot_id, near_load_relaxed(header + NEAR_AT_LIFE));
    __atomic_store_n(&near->place, place, __ATOMIC_RELAXED);
    near_store_release(&near->own->turn, near_load_relaxed(&near->own->turn) + 1);
    return KILN_NEAR_ATTACHED;
}

// MARK: Connection

/// Returns true if the descriptor is still this library's socket. The program may have closed or reused it.
static int is_own(const struct kiln_near *near) {
    struct stat about;
    return near->socket >= 0 && fstat(near->socket, &about) == 0 && S_ISSOCK(about.st_mode)
        && about.st_ino == near->socket_inode;
}

static void disconnect(struct kiln_near *near) {
    if (is_own(near)) close(near->socket);
    near->socket = -1;
}

static int send_text(const struct kiln_near *near, const char *text, size_t bytes) {
    return send(near->socket, text, bytes, MSG_NOSIGNAL | MSG_DONTWAIT) == (ssize_t)bytes;
}

static int ask(const struct kiln_near *near) { return send_text(near, "kiln region\r\n", 13); }

static int connect_and_ask(struct kiln_near *near) {
    struct stat about;
    near->socket = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (near->socket < 0) return 0;
    near->socket_inode = fstat(near->socket, &about) == 0 ? about.st_ino : 0;
    near->line_bytes = 0;
    if (connect(near->socket, (struct sockaddr *)&near->address, sizeof near->address) != 0) return 0;
    // Only a node with accounts refuses this command, even if it also serves clients that do not log in.
    near->is_probing = near->login_bytes > 0;
    return near->is_probing ? send_text(near, "version login\r\n", 15) : ask(near);
}

/// Processes the complete lines received so far, and returns the new state.
static int read_lines(struct kiln_near *near, const int files[2]) {
    char *line = near->line, *end;
    while ((end = memchr(line, '\n', near->line_bytes)) != NULL) {
        unsigned long long layout, region_bytes, counts_bytes;
        *end = 0;
        if (sscanf(line, "REGION %llu %llu %llu", &layout, &region_bytes, &counts_bytes) == 3) {
            if (layout != NEAR_LAYOUT || files[1] < 0) return KILN_NEAR_REFUSED;
            return attach(near, files, region_bytes, counts_bytes);
        }
        if (near->is_probing) {
            near->is_probing = 0;
            // A node without accounts would store the login as an item.
            int const has_accounts = strncmp(line, "CLIENT_ERROR unauthenticated", 28) == 0;
            if (has_accounts && !send_text(near, near->login, near->login_bytes)) return KILN_NEAR_NO_NODE;
            if (!ask(near)) return KILN_NEAR_NO_NODE;
        } else if (strncmp(line, "STORED", 6) != 0) {
            return KILN_NEAR_REFUSED;
        }
        near->line_bytes -= (size_t)(end + 1 - line);
        line = end + 1;
    }
    memmove(near->line, line, near->line_bytes);
    return near->line_bytes == LINE_BYTES ? KILN_NEAR_REFUSED : ASKED;
}

/// Receives the node's reply if there is one, and returns the new state.
static int receive_reply(struct kiln_near *near) {
    union {
        struct cmsghdr head;
        char bytes[CMSG_SPACE(2 * sizeof(int))];
    } control;
    struct iovec into = {near->line + near->line_bytes, LINE_BYTES - near->line_bytes};
    struct msghdr message = {
        .msg_iov = &into, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    ssize_t const got = recvmsg(near->socket, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return ASKED;
    if (got <= 0) return KILN_NEAR_NO_NODE;
    int files[2] = {-1, -1};
    struct cmsghdr *const head = CMSG_FIRSTHDR(&message);
    if (head != NULL && head->cmsg_level == SOL_SOCKET && head->cmsg_type == SCM_RIGHTS) {
        memcpy(files, CMSG_DATA(head), head->cmsg_len - CMSG_LEN(0));
    }
    near->line_bytes += (size_t)got;
    int const state = read_lines(near, files);
    // The mappings outlive the descriptors.
    for (int number = 0; number < 2; number++) {
        if (files[number] >= 0) close(files[number]);
    }
    return state;
}

/// Returns true if the node has closed the connection or the region.
static int has_closed(const struct kiln_near *near) {
    char byte;
    ssize_t const got = recv(near->socket, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
    if (got >= 0 || (errno != EAGAIN && errno != EINTR)) return 1;
    return near_load_relaxed(near->place->view.region + NEAR_AT_STATE) == NEAR_CLOSED;
}

/// Checks the connection and attaches if necessary. It never blocks, and only one thread runs it at a time.
static void maintain(struct kiln_near *near) {
    struct own *const own = near->own;
    uint64_t const now = near_now();
    if (now < near_load_relaxed(&own->check_at)) return;
    if (__atomic_exchange_n(&own->is_busy, 1, __ATOMIC_ACQUIRE)) return;
    int const error = errno;
    uint64_t pause = CHECK_NS;
    int const is_lost = near->socket >= 0 && !is_own(near);
    if (!own->knows_connection || is_lost || (is_attached(near) && has_closed(near))) {
        if (is_attached(near)) detach(near);
        disconnect(near);
        own->knows_connection = 1;
    }
    if (!is_attached(near)) {
        int state = ASKED;
        if (near->socket < 0) {
            near->give_up_at = now + REFUSED_NS;
            if (!connect_and_ask(near)) state = KILN_NEAR_NO_NODE;
        }
        if (state == ASKED) state = receive_reply(near);
        if (state == ASKED && now >= near->give_up_at) state = KILN_NEAR_NO_NODE;
        if (state == ASKED) pause = ANSWER_NS;
        if (state < 0) disconnect(near);
        if (state < KILN_NEAR_NO_NODE) pause = REFUSED_NS;
        if (state != ASKED) __atomic_store_n(&near->state, state, __ATOMIC_RELAXED);
    }
    near_store_relaxed(&own->check_at, now + pause);
    errno = error;
    __atomic_store_n(&own->is_busy, 0, __ATOMIC_RELEASE);
}

// MARK: Public functions

/// Copies the path and the login. Returns 0 if either is too long.
static int prepare(struct kiln_near *near, const char *path, const char *user, const char *password) {
    if (path == NULL) path = getenv("KILN_NEAR");
    if (path == NULL || *path == 0) path = "/run/kiln/near.sock";
    near->address.sun_family = AF_UNIX;
    if (strlen(path) >= sizeof near->address.sun_path) return 0;
    strcpy(near->address.sun_path, path);
    if (user == NULL) return 1;
    if (password == NULL) password = "";
    int const written = snprintf(
        near->login, LOGIN_BYTES, "set login 0 0 %zu\r\n%s %s\r\n", strlen(user) + 1 + strlen(password), user, password);
    near->login_bytes = (size_t)written;
    return written < LOGIN_BYTES;
}

kiln_near *kiln_near_open(const char *path, const char *user, const char *password) {
    struct kiln_near *const near = calloc(1, sizeof *near);
    if (near == NULL) return NULL;
    near->socket = -1;
    near->state = KILN_NEAR_NO_NODE;
    if (!prepare(near, path, user, password)) {
        free(near);
        errno = ENAMETOOLONG;
        return NULL;
    }
    void *const own = mmap(NULL, sizeof(struct own), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (own == MAP_FAILED || madvise(own, sizeof(struct own), MADV_WIPEONFORK) != 0) {
        if (own != MAP_FAILED) munmap(own, sizeof(struct own));
        free(near);
        return NULL;
    }
    near->own = own;
    uint64_t const end = near_now() + CHECK_NS;
    for (uint64_t now = end - CHECK_NS; now < end; now = near_now()) {
        near->own->check_at = 0;
        maintain(near);
        if (near->socket < 0 || is_attached(near)) break;
        struct pollfd waiting = {.fd = near->socket, .events = POLLIN};
        poll(&waiting, 1, (int)((end - now) / 1000000));
    }
    return near;
}

int kiln_near_get(
    kiln_near *near, const void *key, size_t length, void *value, size_t capacity, kiln_near_item *item) {
    if (length == 0 || length > NEAR_KEY_LIMIT) return KILN_NEAR_ASK;
    int answer = KILN_NEAR_ASK;
    uint64_t const turn = near_load_acquire(&near->own->turn);
    if (turn & 1) {
        const struct place *const place = __atomic_load_n(&near->place, __ATOMIC_RELAXED);
        struct near_item found = {0};
        answer = near_read(&place->view, XXH3_64bits(key, length), key, length, value, capacity, &found);
        *item = (kiln_near_item){.cas = found.cas, .flags = found.flags, .size = found.bytes};
        near_fence_acquire();
        if (near_load_relaxed(&near->own->turn) != turn) answer = KILN_NEAR_ASK;
    }
    if (answer == KILN_NEAR_ASK) maintain(near);
    return answer;
}

int kiln_near_state(kiln_near *near) {
    maintain(near);
    if (is_attached(near)) return KILN_NEAR_ATTACHED;
    int const state = __atomic_load_n(&near->state, __ATOMIC_RELAXED);
    // That state belongs to a detached region, or to the parent process.
    return state == KILN_NEAR_ATTACHED ? KILN_NEAR_NO_NODE : state;
}

const char *kiln_near_path(const kiln_near *near) { return near->address.sun_path; }

void kiln_near_close(kiln_near *near) {
    if (near == NULL) return;
    disconnect(near);
    for (int number = 0; number < near->place_count; number++) {
        munmap((void *)near->places[number].view.region, near->places[number].region_bytes);
        munmap(near->places[number].view.counts, near->places[number].counts_bytes);
    }
    munmap(near->own, sizeof *near->own);
    free(near);
}
