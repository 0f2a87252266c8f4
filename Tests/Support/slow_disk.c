// A slow disk for a server that loads this with LD_PRELOAD. Each sync waits for the milliseconds in the file
// $STATE_DIRECTORY/sync-delay, if that exists.
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void delay(void) {
    const char *directory = getenv("STATE_DIRECTORY");
    if (!directory) return;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/sync-delay", directory);
    FILE *file = fopen(path, "re");
    if (!file) return;
    unsigned milliseconds;
    if (fscanf(file, "%u", &milliseconds) == 1) usleep(milliseconds * 1000);
    fclose(file);
}

int fsync(int file) {
    delay();
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    delay();
    return syscall(SYS_fdatasync, file);
}
