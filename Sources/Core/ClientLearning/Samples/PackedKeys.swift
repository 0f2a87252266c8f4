// Holds sampled keys in one buffer, so that an event loop needs no allocation per key.

/// A list of keys of at most 255 bytes, each stored after its length.
public struct PackedKeys: Sendable {
    private var bytes: [UInt8] = []
    /// The number of keys.
    public private(set) var count = 0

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

    mutating func append(_ key: UnsafeRawBufferPointer) {
        bytes.append(UInt8(key.count))
        bytes.append(contentsOf: key)
        count += 1
    }

    /// Removes the first key, the third, and so on.
    mutating func halve() {
        var (read, written) = (0, 0)
        for number in 0..<count {
            let end = read + 1 + Int(bytes[read])
            if number % 2 == 1 {
                for place in read..<end { bytes[written + place - read] = bytes[place] }
                written += end - read
            }
            read = end
        }
        bytes.removeLast(bytes.count - written)
        count /= 2
    }
}
