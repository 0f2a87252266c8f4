// The system calls and the CPU hint that a lock needs.
#ifndef KILN_CLINUX_FUTEX_H
#define KILN_CLINUX_FUTEX_H

#include <linux/futex.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

/// Sleeps if the 32-bit word at `word` holds `expected`. It may return early, so the caller checks the word again.
static inline void kiln_futex_wait(const void *word, uint32_t expected) {
    syscall(SYS_futex, word, FUTEX_WAIT_PRIVATE, expected, 0, 0, 0);
}

/// Wakes one thread that sleeps on `word`.
static inline void kiln_futex_wake(const void *word) { syscall(SYS_futex, word, FUTEX_WAKE_PRIVATE, 1, 0, 0, 0); }

/// Tells the CPU that the thread is spinning.
static inline void kiln_spin_pause(void) {
#if defined(__x86_64__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    // `yield` takes under a nanosecond on Neoverse cores, which would end a spin far too early.
    __asm__ volatile("isb");
#endif
}

#endif
