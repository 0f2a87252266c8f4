// Sends the calls of pages to a cache, one page at a time, and measures each call.
//
//   replayer PAGES_PER_SECOND MACHINE...    a rate of 0 means no pauses
//
// A machine is `NAMESPACE,SERVER,...`: the file of its network namespace, and its servers as IPv4 addresses with a port
// or as paths of Unix sockets. Keys are hashed to the servers. Standard input has the pages: a line `page MACHINE`, and
// then calls as in recording.py. A connection is opened when a call needs it, except that all are opened beforehand if
// no page closes one.
//
// The output has a line `NANOSECONDS CONNECTING_NANOSECONDS REQUESTS HITS` for each call, and then the CPU time of the
// replay in nanoseconds. Any error reply ends the program.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum {
    MAX_MACHINES = 8,
    MAX_SERVERS = 8,
    /// The connections that one page has to the same server.
    MAX_CONNECTIONS = 4,
    /// A request or a reply: memcached's largest value, with room for the lines around it.
    BUFFER_BYTES = 2 << 20,
    /// The tokens of `gets` are remembered by the hash of their key, in a table that is far larger than a page.
    TOKEN_SLOTS = 1 << 16,
    TIMEOUT_SECONDS = 10,
};

typedef struct {
    struct sockaddr_storage address;
    socklen_t address_size;
    /// 0 for a closed connection.
    int sockets[MAX_CONNECTIONS];
} server;

typedef struct {
    int namespace, server_count;
    server servers[MAX_SERVERS];
} machine;

typedef enum { PAGE, READ, STORE, OTHER, CLOSE } kind;

/// A line of the input, and what was measured for it.
typedef struct {
    kind kind;
    /// The machine of a page, or the connection of a call.
    int place;
    char *command, **keys;
    int key_count;
    size_t value_size;
    /// The expiry or the amount; empty if the command has neither.
    const char *number;
    uint64_t time, connecting_time;
    int requests, hits;
} step;

static machine machines[MAX_MACHINES];
static int machine_count;
static uint64_t tokens[TOKEN_SLOTS];
static char request[BUFFER_BYTES], reply[BUFFER_BYTES];

static uint64_t read_clock(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (uint64_t)time.tv_sec * 1000000000u + (uint64_t)time.tv_nsec;
}

static uint64_t now(void) { return read_clock(CLOCK_MONOTONIC); }

/// FNV-1a. The upper bits are returned because they depend on the whole key.
static uint32_t hash(const char *key) {
    uint32_t sum = 2166136261u;
    for (; *key != '\0'; key++) sum = (sum ^ (unsigned char)*key) * 16777619u;
    return sum >> 8;
}

static void *resized(void *memory, size_t count, size_t size) {
    memory = reallocarray(memory, count, size);
    if (memory == NULL) err(1, "cannot store the pages");
    return memory;
}

// Input

static void parse_server(char *text, server *server) {
    if (text[0] == '/') {
        struct sockaddr_un *const address = (struct sockaddr_un *)&server->address;
        if (strlen(text) >= sizeof address->sun_path) errx(64, "the path is too long: %s", text);
        address->sun_family = AF_UNIX;
        strcpy(address->sun_path, text);
        server->address_size = sizeof *address;
        return;
    }
    struct sockaddr_in *const address = (struct sockaddr_in *)&server->address;
    char const *const host = strsep(&text, ":");
    if (text == NULL || inet_pton(AF_INET, host, &address->sin_addr) != 1) errx(64, "not ADDRESS:PORT: %s", host);
    address->sin_family = AF_INET;
    address->sin_port = htons((uint16_t)atoi(text));
    server->address_size = sizeof *address;
}

static void parse_machine(char *text, machine *machine) {
    char const *const file = strsep(&text, ",");
    machine->namespace = open(file, O_RDONLY);
    if (machine->namespace < 0) err(1, "cannot open %s", file);
    if (text == NULL) errx(64, "the machine %s has no servers", file);
    while (text != NULL) {
        if (machine->server_count == MAX_SERVERS) errx(64, "a machine has at most %d servers", MAX_SERVERS);
        parse_server(strsep(&text, ","), &machine->servers[machine->server_count++]);
    }
}

static kind kind_of(const char *command) {
    static const char *const stores[] = {"set", "add", "replace", "cas"};
    for (size_t at = 0; at < sizeof stores / sizeof *stores; at++) {
        if (strcmp(command, stores[at]) == 0) return STORE;
    }
    if (strcmp(command, "get") == 0 || strcmp(command, "gets") == 0) return READ;
    return strcmp(command, "close") == 0 ? CLOSE : OTHER;
}

/// Parses a line, to which the step keeps pointers.
static step parse_step(char *line) {
    char *const head = strtok(line, " \n"), *const second = strtok(NULL, " \n");
    if (second == NULL) errx(64, "a line has fewer than two words");
    if (strcmp(head, "page") == 0) {
        if (atoi(second) < 0 || atoi(second) >= machine_count) errx(64, "there is no machine %s", second);
        return (step){.kind = PAGE, .place = atoi(second)};
    }
    step call = {.kind = kind_of(second), .place = atoi(head), .command = second, .number = ""};
    if (call.place < 0 || call.place >= MAX_CONNECTIONS) errx(64, "a page has at most %d connections", MAX_CONNECTIONS);
    for (char *word; (word = strtok(NULL, " \n")) != NULL;) {
        char *const equals = strrchr(word, '=');
        if (equals == NULL) {
            call.number = word;
            continue;
        }
        *equals = '\0';
        call.value_size = strtoul(equals + 1, NULL, 10);
        call.keys = resized(call.keys, (size_t)call.key_count + 1, sizeof *call.keys);
        call.keys[call.key_count++] = word;
    }
    if (call.kind != CLOSE && call.key_count == 0) errx(64, "a %s has no key", call.command);
    if (call.value_size > BUFFER_BYTES / 2) errx(64, "the value of %s is too large", call.keys[0]);
    return call;
}

static step *read_steps(size_t *count) {
    step *steps = NULL;
    size_t room = 0;
    for (*count = 0;; ++*count) {
        char *line = NULL;
        size_t size = 0;
        if (getline(&line, &size, stdin) < 0) return steps;
        if (size > BUFFER_BYTES / 2) errx(64, "a line is too long");
        if (*count == room) steps = resized(steps, room = 2 * room + 1024, sizeof *steps);
        steps[*count] = parse_step(line);
        if (steps[0].kind != PAGE) errx(64, "the input must begin with a page");
    }
}

// Connections

/// Makes new sockets belong to the machine.
static void enter(const machine *machine) {
    if (setns(machine->namespace, CLONE_NEWNET) != 0) err(1, "cannot enter a machine's namespace");
}

static int connect_to(const server *server) {
    int const family = server->address.ss_family, on = 1, connection = socket(family, SOCK_STREAM, 0);
    struct timeval const timeout = {.tv_sec = TIMEOUT_SECONDS};
    if (connection < 0 || setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) != 0 ||
        (family == AF_INET && setsockopt(connection, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0) ||
        connect(connection, (const struct sockaddr *)&server->address, server->address_size) != 0) {
        err(1, "cannot connect to a server");
    }
    return connection;
}

/// Opens the first connection to each server, unless the pages close their connections.
static void open_persistent_connections(const step *steps, size_t count) {
    for (size_t at = 0; at < count; at++) {
        if (steps[at].kind == CLOSE) return;
    }
    for (machine *machine = machines; machine < machines + machine_count; machine++) {
        enter(machine);
        for (int at = 0; at < machine->server_count; at++) {
            machine->servers[at].sockets[0] = connect_to(&machine->servers[at]);
        }
    }
}

static void close_connections(machine *machine, int number) {
    for (int at = 0; at < machine->server_count; at++) {
        int *const connection = &machine->servers[at].sockets[number];
        if (*connection != 0 && close(*connection) != 0) err(1, "cannot close a connection");
        *connection = 0;
    }
}

// Calls

/// Builds the request for the call's keys that belong to one server, and returns its size, or 0 if there are none.
static size_t build_request(const step *call, int server_number, int server_count) {
    uint64_t const token = tokens[hash(call->keys[0]) % TOKEN_SLOTS];
    bool const is_cas = strcmp(call->command, "cas") == 0;
    // If the item has expired and `gets` has missed it, a client adds it instead.
    char *const keys = stpcpy(request, is_cas && token == 0 ? "add" : call->command), *end = keys;
    for (int at = 0; at < call->key_count; at++) {
        if ((int)(hash(call->keys[at]) % (uint32_t)server_count) != server_number) continue;
        end = stpcpy(stpcpy(end, " "), call->keys[at]);
    }
    if (end == keys) return 0;
    if (call->kind == STORE) {
        end += sprintf(end, " 0 %s %zu", call->number, call->value_size);
        if (is_cas && token != 0) end += sprintf(end, " %" PRIu64, token);
        // Values are digits, so that short ones can be incremented.
        end = (char *)memset(stpcpy(end, "\r\n"), '1', call->value_size) + call->value_size;
    } else if (call->number[0] != '\0') {
        end = stpcpy(stpcpy(end, " "), call->number);
    }
    return (size_t)(stpcpy(end, "\r\n") - request);
}

/// Receives until the reply has a whole line at `start`, and returns that line as a string.
static char *receive_line(int connection, size_t start, size_t *received) {
    for (;;) {
        char *const end = *received > start ? memchr(reply + start, '\n', *received - start) : NULL;
        if (end != NULL) {
            *end = '\0';
            return reply + start;
        }
        if (*received == sizeof reply) errx(1, "a reply has more than %zu bytes", sizeof reply);
        ssize_t const size = recv(connection, reply + *received, sizeof reply - *received, 0);
        if (size < 0) err(1, "no reply");
        if (size == 0) errx(1, "a server has closed the connection");
        *received += (size_t)size;
    }
}

/// Receives the whole reply to one request, and returns the number of its values.
static int receive_reply(int connection, const step *call) {
    size_t start = 0, received = 0;
    for (int hits = 0;; hits++) {
        char const *const line = receive_line(connection, start, &received);
        char key[251];
        size_t size;
        uint64_t token;
        int const fields = sscanf(line, "VALUE %250s %*u %zu %" SCNu64, key, &size, &token);
        if (fields < 2) {
            bool const is_bad = call->kind == READ ? strcmp(line, "END\r") != 0 : strstr(line, "ERROR") != NULL;
            if (is_bad) errx(1, "%s %s was answered with %s", call->command, call->keys[0], line);
            return hits;
        }
        if (fields == 3) tokens[hash(key) % TOKEN_SLOTS] = token;
        start += strlen(line) + 1 + size + 2;
    }
}

/// Sends the call to all its servers before it waits for the first, as clients do.
static void send_call(machine *machine, step *call) {
    int asked[MAX_SERVERS];
    if (strcmp(call->command, "gets") == 0) {
        for (int at = 0; at < call->key_count; at++) tokens[hash(call->keys[at]) % TOKEN_SLOTS] = 0;
    }
    for (int at = 0; at < machine->server_count; at++) {
        size_t const size = build_request(call, at, machine->server_count);
        if (size == 0) continue;
        int *const connection = &machine->servers[at].sockets[call->place];
        if (*connection == 0) {
            uint64_t const start = now();
            *connection = connect_to(&machine->servers[at]);
            call->connecting_time += now() - start;
        }
        if (send(*connection, request, size, MSG_NOSIGNAL) != (ssize_t)size) err(1, "cannot send a request");
        asked[call->requests++] = *connection;
    }
    for (int at = 0; at < call->requests; at++) call->hits += receive_reply(asked[at], call);
}

static void sleep_until(uint64_t time) {
    struct timespec const until = {.tv_sec = (time_t)(time / 1000000000u), .tv_nsec = (long)(time % 1000000000u)};
    int const failure = clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
    if (failure != 0) errx(1, "cannot sleep: %s", strerror(failure));
}

/// Starts a page in each interval, or when the previous page has ended if that is later.
static void replay(step *steps, size_t count, uint64_t interval) {
    machine *machine = NULL;
    uint64_t due = now();
    for (step *step = steps; step < steps + count; step++) {
        if (step->kind == PAGE) {
            enter(machine = &machines[step->place]);
            sleep_until(due);
            due += interval;
            continue;
        }
        uint64_t const start = now();
        if (step->kind == CLOSE) close_connections(machine, step->place);
        else send_call(machine, step);
        step->time = now() - start;
    }
    sleep_until(due);
}

int main(int count, char **words) {
    machine_count = count - 2;
    if (machine_count < 1 || machine_count > MAX_MACHINES) errx(64, "needs a rate and 1 to %d machines", MAX_MACHINES);
    double const rate = atof(words[1]);
    for (int at = 0; at < machine_count; at++) parse_machine(words[at + 2], &machines[at]);
    size_t step_count;
    step *const steps = read_steps(&step_count);
    open_persistent_connections(steps, step_count);

    uint64_t const start = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    replay(steps, step_count, rate > 0 ? (uint64_t)(1e9 / rate) : 0);
    uint64_t const cpu_time = read_clock(CLOCK_PROCESS_CPUTIME_ID) - start;

    for (step const *call = steps; call < steps + step_count; call++) {
        if (call->kind == PAGE) continue;
        printf("%" PRIu64 " %" PRIu64 " %d %d\n", call->time, call->connecting_time, call->requests, call->hits);
    }
    printf("%" PRIu64 "\n", cpu_time);
    return 0;
}
