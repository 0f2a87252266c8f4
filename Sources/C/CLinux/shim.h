// Linux calls that Swift's Glibc overlay can't express: macros with casts, unions and variadic functions.
#ifndef KILN_CLINUX_SHIM_H
#define KILN_CLINUX_SHIM_H

#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/ioctl.h>
#include <malloc.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <sys/auxv.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "futex.h"
#include "resident.h"

static inline int kiln_epoll_add(int epoll, int descriptor, uint32_t events, uint64_t data) {
    struct epoll_event event = {.events = events, .data.u64 = data};
    return epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &event);
}
static inline int kiln_epoll_modify(int epoll, int descriptor, uint32_t events, uint64_t data) {
    struct epoll_event event = {.events = events, .data.u64 = data};
    return epoll_ctl(epoll, EPOLL_CTL_MOD, descriptor, &event);
}
static inline uint64_t kiln_epoll_data(const struct epoll_event *event) { return event->data.u64; }
static inline uint32_t kiln_epoll_events(const struct epoll_event *event) { return event->events; }

/// epoll_wait with a timeout in nanoseconds. epoll_pwait2 would need Linux 5.11, so ppoll waits on the epoll descriptor.
static inline int kiln_epoll_wait_precisely(int epoll, struct epoll_event *events, int limit, long nanoseconds) {
    if (nanoseconds % 1000000 == 0) return epoll_wait(epoll, events, limit, (int)(nanoseconds / 1000000));
    // <poll.h> would move `struct pollfd` from Glibc to this module.
    struct { int descriptor; short events, returned; } wanted = {epoll, EPOLLIN, 0};
    long time[2] = {nanoseconds / 1000000000, nanoseconds % 1000000000};
    int ready = (int)syscall(SYS_ppoll, &wanted, 1L, time, NULL, 0L);
    return ready > 0 ? epoll_wait(epoll, events, limit, 0) : ready;
}

// glibc declares these two only under _GNU_SOURCE, which would change types that Swift's Glibc module has already
// imported.
extern int accept4(int listener, struct sockaddr *address, socklen_t *count, int flags);
extern int pthread_setname_np(pthread_t thread, const char *name);

// A global variable, which Swift can't read safely. The node never changes it.
extern char **environ;
static inline char **kiln_environment(void) { return environ; }

/// Names the calling thread, for `top -H` and debuggers; at most 15 bytes.
static inline void kiln_name_thread(const char *name) { pthread_setname_np(pthread_self(), name); }

/// Lets the calling thread wake up within a nanosecond of the requested time, instead of the default 50 microseconds.
static inline void kiln_sleep_precisely(void) { prctl(PR_SET_TIMERSLACK, 1UL); }

/// Sets the calling thread's CPU time slice in nanoseconds, or the default with 0 (Linux 6.12; ignored by older kernels).
static inline void kiln_set_time_slice(long nanoseconds) {
    // The struct of sched_getattr(2), which glibc declares only since 2.41.
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime, deadline, period;
    } attributes = {0};
    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof attributes, 0) != 0) return;
    // Only SCHED_OTHER and SCHED_BATCH: for other policies the runtime has another meaning.
    if (attributes.policy != 0 && attributes.policy != 3) return;
    attributes.runtime = nanoseconds;
    syscall(SYS_sched_setattr, 0, &attributes, 0);
}

/// Gives the calling thread long CPU time slices. Threads that wake for short work then preempt it at once, instead
/// of waiting milliseconds for the end of its slice.
static inline void kiln_give_way(void) { kiln_set_time_slice(100 * 1000 * 1000); }

/// Undoes `kiln_give_way`.
static inline void kiln_stop_giving_way(void) { kiln_set_time_slice(0); }

/// The path that was given to execve(2) to start this process, or null.
static inline const char *kiln_started_path(void) { return (const char *)getauxval(AT_EXECFN); }

/// Returns 1 if the kernel skips the core dump of a process whose limit is 1 byte. It does for files and pipes, but
/// not for a core_pattern that names a socket ("@path").
static inline int kiln_limit_stops_dumps(void) {
    char first = '@';
    int pattern = open("/proc/sys/kernel/core_pattern", O_RDONLY | O_CLOEXEC);
    if (pattern < 0) return 0;
    int is_read = read(pattern, &first, 1) == 1;
    close(pattern);
    return is_read && first != '@';
}

/// Prevents core dumps, and keeps programs that the process starts from gaining privileges. A dump would contain keys
/// and values, and the sockets would stay open while its gigabytes are written.
///
/// With `dumps` it allows core dumps up to the system's limit, even after the process has changed its user. Returns 0
/// if that limit is zero.
static inline int kiln_keep_secrets(int dumps) {
    struct rlimit limit;
    int known = getrlimit(RLIMIT_CORE, &limit) == 0;
    if (known) {
        // The kernel ignores a limit of 0 if dumps are piped to a program; only a limit of 1 stops those.
        limit.rlim_cur = dumps || limit.rlim_max == 0 ? limit.rlim_max : 1;
        known = setrlimit(RLIMIT_CORE, &limit) == 0;
    }
    if (dumps) {
        prctl(PR_SET_DUMPABLE, 1UL, 0UL, 0UL, 0UL);
    } else if (!known || limit.rlim_cur != 1 || !kiln_limit_stops_dumps()) {
        // This is the last resort, because it also locks out profilers and `kiln bench` of the same user.
        prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
    }
    prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL);
    return dumps && known && limit.rlim_cur > 0;
}

/// Makes the calling process the parent of all orphans among its descendants.
static inline void kiln_adopt_orphans(void) { prctl(PR_SET_CHILD_SUBREAPER, 1UL, 0UL, 0UL, 0UL); }

/// accept4 with SOCK_NONBLOCK | SOCK_CLOEXEC and no peer address.
static inline int kiln_accept(int listener) {
    return accept4(listener, 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

// Declared here because <sys/ioctl.h> would redeclare `winsize`, which other modules import from Glibc.
extern int ioctl(int descriptor, unsigned long request, ...);

/// The number of bytes that a socket has not sent yet; for TCP, those that the peer has not acknowledged.
static inline int kiln_queued_bytes(int descriptor) {
    int count = 0;
    return ioctl(descriptor, 0x5411 /* SIOCOUTQ */, &count) == 0 ? count : 0;
}

/// Reserves `count` bytes of address space; pages are allocated when they are first touched. Null on failure.
static inline void *kiln_reserve(unsigned long count) {
    void *address = mmap(0, count, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return address == MAP_FAILED ? 0 : address;
}

/// Asks for huge pages, which save a TLB miss per random access. Harmless if there are none.
static inline void kiln_prefer_huge_pages(void *address, unsigned long count) {
    madvise(address, count, MADV_HUGEPAGE);
}

/// Allocates all pages of a range without changing their contents (Linux 5.14); 0 on success.
static inline int kiln_populate(void *address, unsigned long count) {
    return madvise(address, count, 23 /* MADV_POPULATE_WRITE */);
}

/// Turns the small pages at `address` into one huge page with the same contents (Linux 6.1); 0 on success.
static inline int kiln_collapse(void *address, unsigned long count) {
    return madvise(address, count, 25 /* MADV_COLLAPSE */);
}

/// Punches a hole in a file: the range is freed and reads as zeros, including in existing mappings. 0 on success.
static inline int kiln_remove(int descriptor, long offset, long count) {
    return (int)syscall(SYS_fallocate, descriptor, 1 | 2 /* FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE */, offset, count);
}

/// Preallocates `count` bytes of a file at `offset`; returns 0 or an errno. Unlike glibc's posix_fallocate, it does not
/// fall back to writing zeros on file systems without fallocate.
static inline int kiln_allocate(int descriptor, long offset, long count) {
    return syscall(SYS_fallocate, descriptor, 0, offset, count) == 0 ? 0 : errno;
}

/// Makes reads and writes of a file direct (O_DIRECT) and blocking; returns 0 or an errno.
static inline int kiln_bypass_page_cache(int descriptor) {
    fcntl(descriptor, F_SETFL, 0);
    return fcntl(descriptor, F_SETFL, __O_DIRECT) == 0 ? 0 : errno;
}

/// Takes (F_WRLCK) or releases (F_UNLCK) a record lock on a whole file without waiting; returns 0 or an errno.
/// The lock belongs to the open file (F_OFD_SETLK), so closing another descriptor of that file does not release it.
static inline int kiln_lock_records(int descriptor, int type) {
    struct flock lock = {.l_type = (short)type, .l_whence = SEEK_SET};
    return fcntl(descriptor, 37, &lock) == 0 ? 0 : errno;
}

/// Makes btrfs overwrite an empty file in place (FS_NOCOW_FL); returns 0 or an errno, and 0 on other file systems.
static inline int kiln_overwrite_in_place(int descriptor) {
    struct statfs system;
    if (fstatfs(descriptor, &system) != 0 || (uint32_t)system.f_type != 0x9123683E) return 0;
    int flags = 0;
    // Including <sys/ioctl.h> would make Swift look for `winsize` in this module instead of Glibc.
    if (syscall(SYS_ioctl, descriptor, _IOR('f', 1, long), &flags) != 0) return errno;
    flags |= 0x00800000;
    return syscall(SYS_ioctl, descriptor, _IOW('f', 2, long), &flags) == 0 ? 0 : errno;
}

/// Creates a context for `count` asynchronous reads (io_setup); returns 0 if the system has none.
static inline unsigned long kiln_aio_create(int count) {
    aio_context_t context = 0;
    return syscall(SYS_io_setup, count, &context) == 0 ? context : 0;
}

/// Describes a read for kiln_aio_submit, whose end signals the eventfd `signal`.
static inline struct iocb kiln_aio_read(int descriptor, void *buffer, long count, long offset, int signal, long number) {
    return (struct iocb){
        .aio_data = number, .aio_lio_opcode = IOCB_CMD_PREAD, .aio_fildes = descriptor, .aio_buf = (unsigned long)buffer,
        .aio_nbytes = count, .aio_offset = offset, .aio_flags = IOCB_FLAG_RESFD, .aio_resfd = signal};
}

/// Starts up to 64 reads, and returns how many of the first ones have started.
static inline long kiln_aio_submit(unsigned long context, struct iocb *reads, long count) {
    struct iocb *pointers[64];
    if (count > 64) count = 64;
    for (long i = 0; i < count; i++) pointers[i] = reads + i;
    long started = syscall(SYS_io_submit, context, count, pointers);
    return started < 0 ? 0 : started;
}

/// Collects up to `count` reads that have ended, without waiting, and returns their number.
static inline long kiln_aio_collect(unsigned long context, struct io_event *events, long count) {
    long ended = syscall(SYS_io_getevents, context, 0, count, events, NULL);
    return ended < 0 ? 0 : ended;
}

/// Swaps two files atomically (RENAME_EXCHANGE); returns 0, or -1 with `errno` set.
static inline int kiln_exchange_files(const char *one, const char *other) {
    return (int)syscall(SYS_renameat2, -100 /* AT_FDCWD */, one, -100, other, 2);
}

/// Allocates `count` bytes at `offset` without changing the file's length (FALLOC_FL_KEEP_SIZE).
///
/// Returns 0 or the error number.
static inline int kiln_allocate_past_end(int descriptor, long offset, long count) {
    return syscall(SYS_fallocate, descriptor, 1, offset, count) == 0 ? 0 : errno;
}

/// Limits the number of arenas that malloc creates.
static inline void kiln_limit_arenas(int count) { mallopt(M_ARENA_MAX, count); }

/// Returns 1 if a file is stored in RAM (tmpfs, which includes memfd), and 0 otherwise.
static inline int kiln_is_in_memory(int descriptor) {
    struct statfs system;
    return fstatfs(descriptor, &system) == 0 && system.f_type == 0x01021994;
}

/// Creates and maps an anonymous memory file of `count` bytes. All pages are allocated up front, so that no later
/// access gets SIGBUS. The file's size is sealed. With `is_read_only`, it can be written only through this mapping
/// (Linux 5.1).
///
/// Returns the descriptor, or -1 with `errno` set.
static inline int kiln_shared_memory(const char *name, unsigned long count, int is_read_only, void **address) {
    // Constants that glibc declares only under _GNU_SOURCE: MFD_CLOEXEC | MFD_ALLOW_SEALING, F_ADD_SEALS, and the seals
    // F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW and F_SEAL_FUTURE_WRITE.
    int descriptor = (int)syscall(SYS_memfd_create, name, 1 | 2);
    if (descriptor < 0) return -1;
    *address = MAP_FAILED;
    if (syscall(SYS_fallocate, descriptor, 0, 0L, (long)count) == 0) {
        *address = mmap(0, count, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0);
        long seals = 1 | 2 | 4 | (is_read_only ? 16 : 0);
        if (*address != MAP_FAILED && syscall(SYS_fcntl, descriptor, 1033, seals) == 0) return descriptor;
    }
    int reason = errno;
    if (*address != MAP_FAILED) munmap(*address, count);
    close(descriptor);
    errno = reason;
    return -1;
}

/// Creates an empty anonymous memory file. Returns the descriptor, or -1 with `errno` set.
static inline int kiln_memory_file(const char *name) {
    return (int)syscall(SYS_memfd_create, name, 1 /* MFD_CLOEXEC */);
}

/// Sends a datagram with a descriptor to a unix socket, like `sendto`.
static inline long kiln_send_descriptor(int socket, const void *bytes, unsigned long count, int descriptor,
                                        const struct sockaddr_un *address, socklen_t address_count) {
    union {
        char bytes[CMSG_SPACE(sizeof descriptor)];
        struct cmsghdr header;
    } control = {{0}};
    struct iovec part = {(void *)bytes, count};
    struct msghdr message = {.msg_name = (void *)address, .msg_namelen = address_count, .msg_iov = &part, .msg_iovlen = 1,
                             .msg_control = control.bytes, .msg_controllen = sizeof control.bytes};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof descriptor);
    __builtin_memcpy(CMSG_DATA(header), &descriptor, sizeof descriptor);
    return sendmsg(socket, &message, MSG_NOSIGNAL);
}

/// The most descriptors that one message can carry (`SCM_MAX_FD`).
#define KILN_DESCRIPTOR_BATCH 253

/// Sends up to `KILN_DESCRIPTOR_BATCH` descriptors, with their numbers as the bytes, like `send`.
static inline long kiln_send_numbered(int socket, const int *descriptors, int count) {
    union {
        char bytes[CMSG_SPACE(KILN_DESCRIPTOR_BATCH * sizeof(int))];
        struct cmsghdr header;
    } control = {{0}};
    struct iovec part = {(void *)descriptors, count * sizeof(int)};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = control.bytes,
                             .msg_controllen = CMSG_SPACE(part.iov_len)};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(part.iov_len);
    __builtin_memcpy(CMSG_DATA(header), descriptors, part.iov_len);
    return sendmsg(socket, &message, MSG_NOSIGNAL);
}

/// Receives a message of `kiln_send_numbered` without waiting, and returns the number of descriptors.
///
/// Both arrays must have room for `KILN_DESCRIPTOR_BATCH` elements.
static inline int kiln_receive_numbered(int socket, int *numbers, int *descriptors) {
    union {
        char bytes[CMSG_SPACE(KILN_DESCRIPTOR_BATCH * sizeof(int))];
        struct cmsghdr header;
    } control = {{0}};
    struct iovec part = {numbers, KILN_DESCRIPTOR_BATCH * sizeof(int)};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = control.bytes,
                             .msg_controllen = sizeof control.bytes};
    if (recvmsg(socket, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC) <= 0) return 0;
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    if (!header || header->cmsg_level != SOL_SOCKET || header->cmsg_type != SCM_RIGHTS) return 0;
    unsigned long bytes = header->cmsg_len - CMSG_LEN(0);
    __builtin_memcpy(descriptors, CMSG_DATA(header), bytes);
    return (int)(bytes / sizeof(int));
}

/// Sends bytes with two descriptors over a unix socket, like `send`.
static inline long kiln_send_descriptors(int socket, const void *bytes, unsigned long count, int first, int second) {
    int descriptors[2] = {first, second};
    union {
        char bytes[CMSG_SPACE(sizeof descriptors)];
        struct cmsghdr header;
    } control = {{0}};
    struct iovec part = {(void *)bytes, count};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = control.bytes,
                             .msg_controllen = sizeof control.bytes};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof descriptors);
    __builtin_memcpy(CMSG_DATA(header), descriptors, sizeof descriptors);
    return sendmsg(socket, &message, MSG_NOSIGNAL);
}

#endif
