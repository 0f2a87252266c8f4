// The layout of the memory that a node shares with local programs, and the atomic operations that the writer and the
// readers use. These make no system calls and keep no state, so pure modules may use them.
// docs/internals/near.md explains the parts. All numbers are little-endian, and all offsets are multiples of 8.
#ifndef KILN_NEAR_LAYOUT_H
#define KILN_NEAR_LAYOUT_H

#include <stdint.h>

/// The region: a file that only the node may write.
enum {
    NEAR_LAYOUT = 1,
    /// `CLOCK_BOOTTIME`: the clock of leases and expiry, in nanoseconds.
    NEAR_CLOCK = 7,

    // The header. Everything before `NEAR_AT_STATE` is written once, before any reader gets the file.
    NEAR_AT_MAGIC = 0,            // 8 bytes: "KILNNEAR"
    NEAR_AT_LAYOUT = 8,           // 4
    NEAR_AT_CLOCK = 12,           // 4
    NEAR_AT_LIFE = 16,            // 8: the boot ID of the node's process
    NEAR_AT_BYTES = 24,           // 8: the size of the file
    NEAR_AT_SECRET = 32,          // 8: the hash is mixed with it
    NEAR_AT_TIME_NAMESPACE = 40,  // 4: the inode of /proc/self/ns/time, or 0 if the kernel has no time namespaces
    NEAR_AT_PARTS = 44,           // 4: a power of two
    NEAR_AT_FIRST_PART = 48,      // 8: the offset of part 0 in the file
    NEAR_AT_PART_BYTES = 56,      // 8: the size of a part
    NEAR_AT_BUCKETS = 64,         // 8: buckets per part, a power of two
    NEAR_AT_LOG = 72,             // 8: the offset of the log in each part
    NEAR_AT_LOG_BYTES = 80,       // 8: the size of each part's log
    NEAR_AT_HAS_OFFSET = 88,      // 8: 1 if the next field is set, or else both are 0
    NEAR_AT_CLOCK_OFFSET = 96,    // 8: the offset of the clock in the node's time namespace, in signed nanoseconds
    NEAR_AT_STATE = 128,          // 8: `NEAR_OPEN` or `NEAR_CLOSED`
    NEAR_AT_BEAT = 192,           // 8: the node's clock, updated ten times a second; for tools
    NEAR_HEADER_BYTES = 4096,

    // The lease cells follow the header, one for each node that owns keys.
    NEAR_CELLS = 4096,
    NEAR_CELL_BYTES = 16,
    NEAR_CELL_END = 0,            // 8: copies of this session may be served before this time
    NEAR_CELL_SESSION = 8,        // 8

    // Each part starts with its buckets. A bucket is a change counter followed by its words.
    NEAR_BUCKET_BYTES = 64,
    NEAR_BUCKET_WORDS = 7,

    // An item in the log is this header, the key and the value. Key and value are each padded to 8 bytes.
    NEAR_ITEM_HASH = 0,           // 8: XXH3-64 of the key, seed 0, not mixed
    NEAR_ITEM_SESSION = 8,        // 8
    NEAR_ITEM_EXPIRY = 16,        // 8: ns on the same clock, or all ones
    NEAR_ITEM_CAS = 24,           // 8
    NEAR_ITEM_ABOUT = 32,         // 8: `near_about`
    NEAR_ITEM_VALUE_BYTES = 40,   // 8
    NEAR_ITEM_BYTES = 48,

    NEAR_SEGMENT_BYTES = 1 << 20,
    NEAR_KEY_LIMIT = 250,
    // A segment less the header and the longest key. Older readers ask the node for values over 256 KiB.
    NEAR_VALUE_LIMIT = NEAR_SEGMENT_BYTES - NEAR_ITEM_BYTES - 256,
};

/// The values of `NEAR_AT_STATE`. The state is only a hint: copies expire with their lease.
enum { NEAR_OPEN = 1, NEAR_CLOSED = 2 };

/// Bits of an item's kind.
enum { NEAR_KIND_MISS = 1, NEAR_KIND_BINARY_KEY = 2 };

/// The counts: a second file, which programs may write. Nothing in it is trusted.
enum {
    NEAR_COUNTS_TAIL = 0,         // 8: the number of hashes added to the ring so far
    NEAR_COUNTS_READS = 8,        // 8: estimated hits: each sampled read adds the period
    NEAR_COUNTS_PERIOD = 64,      // 8: one in this many reads is sampled; a power of two, set by the node
    NEAR_COUNTS_RING = 4096,      // the sampled keys' hashes, not mixed: 8 bytes each
    NEAR_RING_ENTRIES = 1 << 16,
    /// One byte for each word of each bucket (eight per bucket) counts the word's reads, up to 15.
    NEAR_COUNTS_SEEN = NEAR_COUNTS_RING + 8 * NEAR_RING_ENTRIES,
    NEAR_SEEN_MOST = 15,
};

/// Combines a key's hash with the region's secret, as `KeyHash.mixed(with:)` does. The part, the bucket and the tag use
/// different bits of the result.
static inline uint64_t near_mixed(uint64_t hash, uint64_t secret) {
    __extension__ typedef unsigned __int128 wide;
    wide product = (wide)(hash ^ secret) * 0x9E3779B97F4A7C15u;
    return (uint64_t)(product >> 64) ^ (uint64_t)product;
}
/// The lowest 32 bits choose the bucket, the next 16 the part.
static inline uint64_t near_bucket_of(uint64_t mixed, uint64_t buckets) { return (uint32_t)mixed & (buckets - 1); }
static inline uint64_t near_part_of(uint64_t mixed, uint64_t parts) { return (mixed >> 32 & 0xffff) & (parts - 1); }
/// The highest 16 bits are the tag, which is never 0.
static inline uint64_t near_tag_of(uint64_t mixed) { return mixed >> 48 ? mixed >> 48 : 1; }

/// A bucket's word is 0, or the tag and the item's offset in its part's log, in units of 8 bytes.
static inline uint64_t near_word(uint64_t tag, uint64_t place) { return tag << 48 | place >> 3; }
static inline uint64_t near_word_tag(uint64_t word) { return word >> 48; }
static inline uint64_t near_word_place(uint64_t word) { return (word & 0xffffffffffffu) << 3; }

/// Packs an item's flags, its owner's cell, its kind and the length of its key into one word.
static inline uint64_t near_about(uint32_t flags, uint32_t cell, uint32_t kind, uint32_t key_bytes) {
    return (uint64_t)flags << 32 | (uint64_t)(cell & 0xffff) << 16 | (kind & 0xff) << 8 | (key_bytes & 0xff);
}
static inline uint32_t near_about_flags(uint64_t about) { return (uint32_t)(about >> 32); }
static inline uint32_t near_about_cell(uint64_t about) { return (uint32_t)(about >> 16 & 0xffff); }
static inline uint32_t near_about_kind(uint64_t about) { return (uint32_t)(about >> 8 & 0xff); }
static inline uint32_t near_about_key_bytes(uint64_t about) { return (uint32_t)(about & 0xff); }

static inline uint64_t near_padded(uint64_t bytes) { return (bytes + 7) & ~(uint64_t)7; }

// Atomic operations on words of 8 bytes, and on single bytes of the counts.
static inline uint64_t near_load_relaxed(const void *at) {
    return __atomic_load_n((const uint64_t *)at, __ATOMIC_RELAXED);
}
static inline uint64_t near_load_acquire(const void *at) {
    return __atomic_load_n((const uint64_t *)at, __ATOMIC_ACQUIRE);
}
static inline void near_store_relaxed(void *at, uint64_t value) {
    __atomic_store_n((uint64_t *)at, value, __ATOMIC_RELAXED);
}
static inline void near_store_release(void *at, uint64_t value) {
    __atomic_store_n((uint64_t *)at, value, __ATOMIC_RELEASE);
}
static inline uint64_t near_add_relaxed(void *at, uint64_t value) {
    return __atomic_fetch_add((uint64_t *)at, value, __ATOMIC_RELAXED);
}
static inline uint8_t near_load_byte(const void *at) { return __atomic_load_n((const uint8_t *)at, __ATOMIC_RELAXED); }
static inline void near_store_byte(void *at, uint8_t value) {
    __atomic_store_n((uint8_t *)at, value, __ATOMIC_RELAXED);
}
static inline void near_fence_acquire(void) { __atomic_thread_fence(__ATOMIC_ACQUIRE); }
static inline void near_fence_release(void) { __atomic_thread_fence(__ATOMIC_RELEASE); }
static inline void near_fence_full(void) { __atomic_thread_fence(__ATOMIC_SEQ_CST); }

#endif
