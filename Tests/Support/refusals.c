// Makes a node's system refuse what some systems do. Tests preload this library, and choose by the variable REFUSE:
//   holes   parts of a file in memory cannot be freed, as in gVisor
//   busy    the first 20 huge pages are not available
//   old     the call for huge pages does not exist, as before Linux 6.1
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/falloc.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>

enum { COLLAPSE = 25, BUSY_CALLS = 20 };

static int refuses(const char *what) {
    const char *chosen = getenv("REFUSE");
    return chosen && strcmp(chosen, what) == 0;
}

static int fail(int code) {
    errno = code;
    return -1;
}

long syscall(long number, ...) {
    static long (*next)(long, ...);
    if (!next) next = dlsym(RTLD_NEXT, "syscall");
    long words[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) words[index] = va_arg(list, long);
    va_end(list);
    if (number == SYS_fallocate && (words[1] & FALLOC_FL_PUNCH_HOLE) && refuses("holes")) return fail(EOPNOTSUPP);
    return next(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}

int madvise(void *start, size_t count, int advice) {
    static atomic_int collapses;
    if (advice == MADV_REMOVE && refuses("holes")) return fail(ENOSYS);
    if (advice == COLLAPSE && refuses("old")) return fail(EINVAL);
    if (advice == COLLAPSE && refuses("busy")) {
        // Later calls succeed whatever the kernel has, and the file that REFUSE_LOG names lists their addresses.
        int call = collapses++;
        FILE *log = fopen(getenv("REFUSE_LOG"), "a");
        fprintf(log, "%s %p\n", call < BUSY_CALLS ? "refused" : "made", start);
        fclose(log);
        return call < BUSY_CALLS ? fail(EAGAIN) : 0;
    }
    return (int)syscall(SYS_madvise, start, count, advice);
}
