// Reads keys from the memory that a Kiln node on this machine shares. A read takes about 100 ns and never returns a
// value older than the last acknowledged write. For writes, and for keys that are not in that memory, use any memcached
// client on the same socket. Link with -lkilnnear; docs/using/near-clients.md has an example.
#ifndef KILN_NEAR_H
#define KILN_NEAR_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// A handle for reading from one node. Threads may share it.
typedef struct kiln_near kiln_near;

/// An item's metadata, as memcached's `gets` returns it.
typedef struct {
    uint64_t cas;
    uint32_t flags;
    uint32_t size;
} kiln_near_item;

/// The results of `kiln_near_get`.
enum {
    KILN_NEAR_HIT = 0,
    /// The node knows that the key is absent.
    KILN_NEAR_KNOWN_MISS = 1,
    /// The key is not in shared memory. Ask the node, which may then copy it there for later reads.
    KILN_NEAR_ASK = 2,
    /// The value has `size` bytes and does not fit into the buffer.
    KILN_NEAR_SMALL = 3,
};

/// The results of `kiln_near_state`.
enum {
    KILN_NEAR_ATTACHED = 0,
    /// The socket cannot be opened, or no node answers on it.
    KILN_NEAR_NO_NODE = -1,
    /// The node does not share memory, refuses this account, or uses a layout that this library cannot read.
    KILN_NEAR_REFUSED = -2,
    /// The node and the program are in time namespaces whose clocks differ or cannot be compared. Only the socket can
    /// be used.
    KILN_NEAR_OTHER_CLOCK = -3,
};

/// Creates a handle, and attaches to the node if it answers within 0.1 s; otherwise a later read attaches. `path` is
/// the node's unix socket; NULL means $KILN_NEAR, or /run/kiln/near.sock if that is not set. `user` and `password` are
/// NULL if the node requires no login. Returns NULL and sets `errno` if memory runs out or an argument is too long.
kiln_near *kiln_near_open(const char *path, const char *user, const char *password);

/// Reads a key into `value`, which holds `capacity` bytes. Its content is valid only for KILN_NEAR_HIT. Sets `item` for
/// KILN_NEAR_HIT and KILN_NEAR_SMALL. Never blocks. A read that finds nothing also checks the connection, at most ten
/// times a second, and reattaches after the node has restarted or the program has forked.
int kiln_near_get(
    kiln_near *near, const void *key, size_t length, void *value, size_t capacity, kiln_near_item *item);

/// Returns KILN_NEAR_ATTACHED if shared memory is in use, or the reason why it is not.
int kiln_near_state(kiln_near *near);

/// Returns the socket's path, for a memcached client.
const char *kiln_near_path(const kiln_near *near);

/// Frees the handle and closes its connection. No thread may be reading.
void kiln_near_close(kiln_near *near);

#ifdef __cplusplus
}
#endif

#endif
