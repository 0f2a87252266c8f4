// The Swift interface for reading a local node's shared memory.
internal import CNearClient

/// Reads keys from the shared memory of a Kiln node on the same machine (`kiln near`).
///
/// A read takes about 100 ns and never returns a value older than the last acknowledged write. To
/// write a key, or to read one that is not in shared memory, connect any memcached client to the
/// node's socket. Tasks and threads may share one instance.
public final class Near: Sendable {
    /// The C library's thread-safe handle, or 0 if there is none.
    ///
    /// It is stored as an integer because pointers are not `Sendable`.
    private let handle: UInt

    /// Attaches to a node now, or as soon as one is running.
    ///
    /// - Parameters:
    ///   - path: The node's unix socket; nil means `$KILN_NEAR`, or `/run/kiln/near.sock` if that
    ///     is not set.
    ///   - user: The account, if the node requires a login.
    ///   - password: Its password.
    public init(path: String? = nil, user: String? = nil, password: String? = nil) {
        handle = UInt(bitPattern: kiln_near_open(path, user, password))
    }

    deinit { kiln_near_close(OpaquePointer(bitPattern: handle)) }

    /// True if attached to a node's shared memory; false if no node is running or it denies access.
    public var isAttached: Bool {
        guard let near = OpaquePointer(bitPattern: handle) else { return false }
        return Int(kiln_near_state(near)) == KILN_NEAR_ATTACHED
    }

    /// Returns the key's value from shared memory, or nil if the caller must request it over the
    /// node's socket instead.
    public func value(_ key: String) -> [UInt8]? {
        guard let near = OpaquePointer(bitPattern: handle) else { return nil }
        var key = key
        return key.withUTF8 { key in
            withUnsafeTemporaryAllocation(byteCount: Self.usualBytes, alignment: 8) { buffer in
                var item = kiln_near_item()
                let answer = kiln_near_get(
                    near, key.baseAddress, key.count, buffer.baseAddress, buffer.count, &item)
                switch Int(answer) {
                case KILN_NEAR_HIT: return [UInt8](buffer.prefix(Int(item.size)))
                case KILN_NEAR_SMALL: return Self.longValue(near, key, bytes: Int(item.size))
                default: return nil
                }
            }
        }
    }

    /// Values up to this size are read into a temporary buffer.
    private static let usualBytes = 4_096
    /// The maximum number of read attempts if the value keeps outgrowing the buffer.
    private static let attempts = 4

    private static func longValue(
        _ near: OpaquePointer, _ key: UnsafeBufferPointer<UInt8>, bytes: Int
    ) -> [UInt8]? {
        var bytes = bytes
        for _ in 0..<attempts {
            var answer = KILN_NEAR_ASK
            let value = [UInt8](unsafeUninitializedCapacity: bytes) { buffer, count in
                var item = kiln_near_item()
                answer = Int(
                    kiln_near_get(
                        near, key.baseAddress, key.count, buffer.baseAddress, bytes, &item))
                count = answer == KILN_NEAR_HIT ? Int(item.size) : 0
                bytes = Int(item.size)
            }
            if answer == KILN_NEAR_HIT { return value }
            guard answer == KILN_NEAR_SMALL else { return nil }
        }
        return nil
    }
}
