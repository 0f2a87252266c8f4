// Sends any text commands to a cache, which `kiln bench` cannot do for `incr`, `gat` or a list of keys at a deadline.
//
//     generator ADDRESS CONNECTIONS START SECONDS GRACE RATE WRITE_SHARE COMMANDS WRITE
//
// ADDRESS is a socket's path or IP:PORT. The file COMMANDS has one command a line, and they are sent in turn. With the
// probability WRITE_SHARE, the whole file WRITE is sent instead. A connection has one request in flight.
//
// The measurement lasts SECONDS from START, which is a time of CLOCK_MONOTONIC in seconds. With a RATE of 0, each reply
// is followed by the next request, and the time before START is a warm-up. Otherwise RATE requests a second are due from
// START on, a latency counts from when its request was due, and replies are awaited for GRACE seconds after the end.
//
// It prints the replies, the hits and the errors among them, and the 99th percentile of the latency in seconds.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum { MAX_CONNECTIONS = 256, MAX_LINE_BYTES = 400, RECEIVE_BYTES = 1 << 18 };

struct text {
    const char *bytes;
    size_t count;
};

struct connection {
    bool is_busy;
    double due;
    struct text unsent;
    // The start of the reply, until its first line is complete.
    char line[MAX_LINE_BYTES + 1];
    size_t received;
    // The size of the whole reply, or 0 before its first line is complete.
    size_t expected;
};

static struct connection connections[MAX_CONNECTIONS];
static struct pollfd sockets[MAX_CONNECTIONS];
static struct text commands, write_request;
static double write_share, *latencies;
static size_t latency_count, latency_capacity;
static long replies, hits, errors;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static struct text read_file(const char *path) {
    struct stat status;
    FILE *file = fopen(path, "rb");
    if (!file || fstat(fileno(file), &status) != 0) err(1, "%s", path);
    size_t count = status.st_size;
    char *bytes = calloc(count + 1, 1);
    if (!bytes || fread(bytes, 1, count, file) != count) err(1, "%s", path);
    fclose(file);
    return (struct text){bytes, count};
}

static int connect_to(const char *address) {
    char host[16];
    unsigned short port;
    bool is_tcp = sscanf(address, "%15[0-9.]:%hu", host, &port) == 2;
    int descriptor = socket(is_tcp ? AF_INET : AF_UNIX, SOCK_STREAM, 0), result;
    if (is_tcp) {
        struct sockaddr_in peer = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {inet_addr(host)}};
        setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        result = connect(descriptor, (struct sockaddr *)&peer, sizeof peer);
    } else {
        struct sockaddr_un peer = {.sun_family = AF_UNIX};
        snprintf(peer.sun_path, sizeof peer.sun_path, "%s", address);
        result = connect(descriptor, (struct sockaddr *)&peer, sizeof peer);
    }
    if (result != 0) err(1, "%s", address);
    return descriptor;
}

static void add_latency(double seconds) {
    if (latency_count == latency_capacity) {
        latency_capacity = 2 * latency_capacity + (1 << 16);
        if (!(latencies = realloc(latencies, latency_capacity * sizeof *latencies))) err(1, "latencies");
    }
    latencies[latency_count++] = seconds;
}

static int compare(const void *left, const void *right) {
    double difference = *(const double *)left - *(const double *)right;
    return (difference > 0) - (difference < 0);
}

static struct text next_request(void) {
    static size_t offset;
    if (drand48() < write_share) return write_request;
    const char *line = commands.bytes + offset, *end = strchr(line, '\n');
    if (!end) errx(1, "a command does not end with a newline");
    offset = (end + 1 - commands.bytes) % commands.count;
    return (struct text){line, end + 1 - line};
}

// Counts a connection that the server has closed as an error. It stays busy, so it gets no further request.
static void abandon(int index) {
    errors++;
    close(sockets[index].fd);
    sockets[index].fd = -1;
    connections[index].is_busy = true;
}

static void send_rest(int index) {
    struct text *unsent = &connections[index].unsent;
    ssize_t count = send(sockets[index].fd, unsent->bytes, unsent->count, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (count < 0 && errno != EAGAIN) abandon(index);
    if (count > 0) *unsent = (struct text){unsent->bytes + count, unsent->count - count};
    sockets[index].events = unsent->count ? POLLIN | POLLOUT : POLLIN;
}

static void send_request(int index, double due) {
    struct connection *connection = &connections[index];
    connection->is_busy = true;
    connection->due = due;
    connection->unsent = next_request();
    connection->received = connection->expected = 0;
    send_rest(index);
}

// Reads from a connection, and returns true if its reply is complete.
static bool receive(int index) {
    static char buffer[RECEIVE_BYTES];
    struct connection *connection = &connections[index];
    ssize_t count = recv(sockets[index].fd, buffer, sizeof buffer, MSG_DONTWAIT);
    if (count <= 0) {
        if (count == 0 || errno != EAGAIN) abandon(index);
        return false;
    }
    if (!connection->expected) {
        size_t space = MAX_LINE_BYTES - connection->received, kept = (size_t)count < space ? (size_t)count : space;
        memcpy(connection->line + connection->received, buffer, kept);
        char *end = memchr(connection->line, '\n', connection->received + kept);
        if (end) {
            *end = 0;
            connection->expected = end + 1 - connection->line;
            if (strncmp(connection->line, "VALUE ", 6) == 0)
                connection->expected += atol(strrchr(connection->line, ' ')) + strlen("\r\nEND\r\n");
        } else if (kept == space) {
            errx(1, "a reply's first line has more than %d bytes", MAX_LINE_BYTES);
        }
    }
    connection->received += count;
    return connection->expected && connection->received >= connection->expected;
}

static void count_reply(const struct connection *connection, double time) {
    replies++;
    if (strncmp(connection->line, "VALUE ", 6) == 0) hits++;
    else if (strstr(connection->line, "ERROR")) errors++;
    add_latency(time - connection->due);
}

int main(int argc, char **argv) {
    if (argc != 10) errx(64, "expected ADDRESS CONNECTIONS START SECONDS GRACE RATE WRITE_SHARE COMMANDS WRITE");
    int count = atoi(argv[2]);
    if (count < 1 || count > MAX_CONNECTIONS) errx(64, "CONNECTIONS must be 1 to %d", MAX_CONNECTIONS);
    double start = atof(argv[3]), seconds = atof(argv[4]), rate = atof(argv[6]);
    double end = start + seconds + (rate ? atof(argv[5]) : 0);
    write_share = atof(argv[7]);
    commands = read_file(argv[8]);
    write_request = read_file(argv[9]);
    srand48(getpid());
    for (int index = 0; index < count; index++) sockets[index] = (struct pollfd){connect_to(argv[1]), POLLIN, 0};

    long sent = 0, scheduled = rate * seconds + 0.5;
    int last = 0;
    for (double time = now(); time < end && (!rate || replies < scheduled); time = now()) {
        double wakeup = end;
        // Idle connections take turns, as the workers of an application do.
        for (int step = 1, first = last; step <= count && (!rate || sent < scheduled); step++) {
            int index = (first + step) % count;
            if (connections[index].is_busy) continue;
            double due = rate ? start + sent / rate : now();
            if (rate && due > time) {
                wakeup = due;
                break;
            }
            send_request(last = index, due);
            sent++;
        }
        double wait = wakeup - time;
        ppoll(sockets, count, &(struct timespec){wait, (wait - (long)wait) * 1e9}, NULL);
        for (int index = 0; index < count; index++) {
            if (sockets[index].revents & POLLOUT) send_rest(index);
            if (sockets[index].fd < 0 || !(sockets[index].revents & ~POLLOUT) || !receive(index)) continue;
            if ((time = now()) >= start) count_reply(&connections[index], time);
            connections[index].is_busy = false;
            if (!rate) send_request(index, time);
        }
    }

    // A scheduled request without a reply has waited at least until now.
    for (int index = 0; rate && index < count; index++)
        if (connections[index].is_busy) add_latency(end - connections[index].due);
    for (; sent < scheduled; sent++) add_latency(end - start - sent / rate);
    if (!latency_count) add_latency(seconds);
    qsort(latencies, latency_count, sizeof *latencies, compare);
    printf("%ld %ld %ld %.9f\n", replies, hits, errors, latencies[latency_count * 99 / 100]);
    return 0;
}
