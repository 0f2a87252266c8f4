// Passes IPv4 packets between TUN devices after a delay, for kernels without netem.
//
//   relay ADDRESS=DESCRIPTOR...    each machine's address, and the open descriptor of its device
//
// Each line on standard input sets the one-way delay in nanoseconds. The relay answers it with the number of packets
// that it has passed on so far, and exits at the end of the input. While a delay is set it never sleeps, because a
// wakeup takes about as long as the shortest delay. It therefore needs a CPU of its own.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <inttypes.h>
#include <linux/virtio_net.h>
#include <netinet/ip.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum {
    MAX_MACHINES = 32,
    /// With the devices' offloads a packet has a header of its own, and up to 64 KiB like one for a network card.
    HEADER_BYTES = sizeof(struct virtio_net_hdr),
    PACKET_BYTES = HEADER_BYTES + 65536,
};

typedef struct {
    struct in_addr address;
    int device;
} machine;

/// A packet in the queue. All wait equally long, so the first one is always due first.
typedef struct packet {
    struct packet *next;
    uint64_t due;
    int device;
    size_t size;
    char bytes[];
} packet;

static machine machines[MAX_MACHINES];
static int machine_count;
static packet *first, **end = &first;
static uint64_t delay, passed;

static uint64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (uint64_t)time.tv_sec * 1000000000u + (uint64_t)time.tv_nsec;
}

static int device_of(struct in_addr address) {
    for (int at = 0; at < machine_count; at++) {
        if (machines[at].address.s_addr == address.s_addr) return machines[at].device;
    }
    errx(1, "a packet is for %s, which is none of the machines", inet_ntoa(address));
}

static void receive(int device) {
    static char bytes[PACKET_BYTES];
    uint64_t const arrival = now();
    ssize_t const size = read(device, bytes, sizeof bytes);
    if (size < 0) err(1, "cannot read a packet");
    struct ip header;
    memcpy(&header, bytes + HEADER_BYTES, sizeof header);
    // A new device also sends IPv6's router solicitations.
    if (header.ip_v != 4) return;
    packet *const queued = malloc(sizeof *queued + (size_t)size);
    if (queued == NULL) err(1, "cannot queue a packet");
    *queued = (packet){.due = arrival + delay, .device = device_of(header.ip_dst), .size = (size_t)size};
    memcpy(queued->bytes, bytes, (size_t)size);
    *end = queued;
    end = &queued->next;
}

static void send_first_if_due(void) {
    packet *const due = first;
    if (due == NULL || due->due > now()) return;
    if (write(due->device, due->bytes, due->size) < 0) err(1, "cannot pass on a packet");
    passed++;
    first = due->next;
    if (first == NULL) end = &first;
    free(due);
}

/// Handles one line of the input, and returns false at its end.
static bool read_delay(void) {
    char line[32];
    if (fgets(line, sizeof line, stdin) == NULL) return false;
    if (sscanf(line, "%" SCNu64, &delay) != 1) errx(64, "not a delay in nanoseconds: %s", line);
    printf("%" PRIu64 "\n", passed);
    fflush(stdout);
    return true;
}

static void watch(int poller, int descriptor) {
    struct epoll_event event = {.events = EPOLLIN, .data.fd = descriptor};
    if (epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event) != 0) err(1, "cannot watch descriptor %d", descriptor);
}

int main(int count, char **words) {
    machine_count = count - 1;
    if (machine_count < 2 || machine_count > MAX_MACHINES) errx(64, "needs 2 to %d machines", MAX_MACHINES);
    int const poller = epoll_create1(0);
    watch(poller, STDIN_FILENO);
    for (int at = 0; at < machine_count; at++) {
        char address[16];
        if (sscanf(words[at + 1], "%15[0-9.]=%d", address, &machines[at].device) != 2 ||
            inet_pton(AF_INET, address, &machines[at].address) != 1) {
            errx(64, "not ADDRESS=DESCRIPTOR: %s", words[at + 1]);
        }
        watch(poller, machines[at].device);
    }
    for (;;) {
        struct epoll_event events[MAX_MACHINES + 1];
        int const ready = epoll_wait(poller, events, MAX_MACHINES + 1, delay == 0 && first == NULL ? -1 : 0);
        if (ready < 0 && errno != EINTR) err(1, "cannot poll");
        for (int at = 0; at < ready; at++) {
            if (events[at].data.fd != STDIN_FILENO) receive(events[at].data.fd);
            else if (!read_delay()) return 0;
        }
        send_first_if_due();
    }
}
