// Holds sampled keys in one buffer, so that an event loop needs no allocation per key.

/// A list of keys of at most 255 bytes, each stored after its length, and their connections.
public struct PackedKeys: Sendable {
    private var bytes: [UInt8] = []
    /// The tag of the connection on which each key arrived.
    public private(set) var connections: [UInt8] = []
    /// The number of keys.
    public var count: Int { connections.count }

    /// Creates an empty list.
    public init() {}

    /// The keys, in the order in which they were added.
    public var unpacked: [[UInt8]] {
        var (keys, start) = ([[UInt8]](), 0)
        while start < bytes.count {
            let end = start + 1 + Int(bytes[start])
            keys.append(Array(bytes[(start + 1)..<end]))
            start = end
        }
        return keys
    }

    mutating func append(_ key: UnsafeRawBufferPointer, connection: UInt8) {
        bytes.append(UInt8(key.count))
        bytes.append(contentsOf: key)
        connections.append(connection)
    }

    /// Removes the first key, the third, and so on.
    mutating func halve() {
        var (read, written) = (0, 0)
        for number in 0..<count {
            let end = read + 1 + Int(bytes[read])
            if number % 2 == 1 {
                for place in read..<end { bytes[written + place - read] = bytes[place] }
                written += end - read
                connections[number / 2] = connections[number]
            }
            read = end
        }
        bytes.removeLast(bytes.count - written)
        connections.removeLast(count - count / 2)
    }
}
