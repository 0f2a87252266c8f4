// Writes the memory that near_layout.h describes, as a node does, for tests of readers. There is one writer and no
// locking, and the test decides the whole content.
#ifndef KILN_TOY_REGION_H
#define KILN_TOY_REGION_H

#include <stdint.h>

typedef struct toy_region toy_region;

/// Creates an open region. `buckets` and `log_bytes` are per part. Returns NULL on failure.
toy_region *toy_open(uint64_t parts, uint64_t buckets, uint64_t log_bytes);
void toy_free(toy_region *toy);

/// The files that readers receive, and their sizes.
int toy_region_file(const toy_region *toy);
int toy_counts_file(const toy_region *toy);
uint64_t toy_region_bytes(const toy_region *toy);
uint64_t toy_counts_bytes(const toy_region *toy);
/// The writer's mappings of those files.
char *toy_region_memory(toy_region *toy);
char *toy_counts_memory(toy_region *toy);

/// The time on the region's clock.
uint64_t toy_now(void);

/// Allows copies of a session to be served until `end`. A new session expires the previous one first.
void toy_lease(toy_region *toy, uint32_t cell, uint64_t session, uint64_t end);

/// Publishes an item. Returns 0 if it is larger than a segment.
int toy_put(
    toy_region *toy, const void *key, uint64_t key_bytes, const void *value, uint64_t value_bytes, uint32_t flags,
    uint32_t kind, uint64_t cas, uint32_t cell, uint64_t session, uint64_t expiry);

/// Invalidates a key's copies and returns their number. All readers see the change when this returns.
int toy_void(toy_region *toy, const void *key, uint64_t key_bytes);

/// Tells readers to ask for another region.
void toy_close(toy_region *toy);

/// Answers `kiln region` on a unix socket, from a thread that runs until the process exits. Returns 0 if the socket
/// cannot be created.
int toy_serve(toy_region *toy, const char *path);

#endif
