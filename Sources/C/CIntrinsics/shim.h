// CPU hints and memory operations that Swift lacks. They make no system call and keep no state, so pure modules may
// use them.
#ifndef KILN_CINTRINSICS_SHIM_H
#define KILN_CINTRINSICS_SHIM_H

#include <stdint.h>

/// Prefetches the cache line at `address`. Never faults, whatever the address.
static inline void kiln_prefetch(const void *address) { __builtin_prefetch(address, 0, 3); }

/// Prefetches the cache line at `address` for writing.
static inline void kiln_prefetch_write(const void *address) { __builtin_prefetch(address, 1, 3); }

/// Returns 1 if two byte ranges are equal.
static inline int kiln_equal(const void *a, const void *b, unsigned long count) {
    return __builtin_memcmp(a, b, count) == 0;
}

/// Returns the first `byte` in `count` bytes from `start`, or null.
static inline const void *kiln_find_byte(const void *start, int byte, unsigned long count) {
    return __builtin_memchr(start, byte, count);
}

/// Relaxed atomic accesses, for words that one thread writes and others read, if only the single word has to be
/// consistent. On x86-64 and AArch64 they are plain loads and stores.
static inline uint64_t kiln_load_relaxed(const uint64_t *word) {
    return __atomic_load_n(word, __ATOMIC_RELAXED);
}
static inline void kiln_store_relaxed(uint64_t *word, uint64_t value) {
    __atomic_store_n(word, value, __ATOMIC_RELAXED);
}

/// Adds to a word that several threads write, and returns the sum.
static inline uint64_t kiln_add_relaxed(uint64_t *word, uint64_t amount) {
    return __atomic_add_fetch(word, amount, __ATOMIC_RELAXED);
}

/// Sequentially consistent accesses: every thread sees the store before anything that its writer does next. On x86-64
/// the load is a plain one.
static inline uint64_t kiln_load_ordered(const uint64_t *word) {
    return __atomic_load_n(word, __ATOMIC_SEQ_CST);
}
static inline void kiln_store_ordered(uint64_t *word, uint64_t value) {
    __atomic_store_n(word, value, __ATOMIC_SEQ_CST);
}

#endif
