// Splits reply lines without creating strings, because dumps and logs have millions of them.
import Glibc

/// Bytes in a link's buffer, which are valid until the link receives again.
typealias Bytes = UnsafeRawBufferPointer

/// The space-separated words of a line.
struct Words: Sequence, IteratorProtocol {
    private var rest: Bytes

    init(_ line: Bytes) { rest = line }

    mutating func next() -> Bytes? {
        guard !rest.isEmpty else { return nil }
        let end = rest.position(of: 32) ?? rest.count
        defer { rest = Bytes(rebasing: rest[Swift.min(end + 1, rest.count)...]) }
        return Bytes(rebasing: rest[..<end])
    }
}

extension UnsafeRawBufferPointer {
    var text: String { String(decoding: self, as: UTF8.self) }

    /// The bytes as a decimal number; nil if they are anything else.
    var number: UInt64? {
        guard (1...20).contains(count) else { return nil }
        var number: UInt64 = 0
        for byte in self {
            guard byte &- 48 < 10 else { return nil }
            number = number &* 10 &+ UInt64(byte &- 48)
        }
        return number
    }

    /// The bytes as a count of seconds or bytes, or -1; nil if they are anything else.
    var smallNumber: Int? { equals("-1") ? -1 : number.flatMap { $0 < 1 << 48 ? Int($0) : nil } }

    func position(of byte: UInt8) -> Int? {
        guard let baseAddress, let found = memchr(baseAddress, Int32(byte), count) else {
            return nil
        }
        return UnsafeRawPointer(found) - baseAddress
    }

    /// Returns the bytes after `prefix`; nil if they do not start with it.
    func after(_ prefix: StaticString) -> Bytes? {
        let length = prefix.utf8CodeUnitCount
        guard count >= length, let baseAddress, self[0] == prefix.utf8Start.pointee,
            memcmp(baseAddress, prefix.utf8Start, length) == 0
        else { return nil }
        return Bytes(start: baseAddress + length, count: count - length)
    }

    func equals(_ text: StaticString) -> Bool { after(text)?.isEmpty ?? false }

    /// True for `HD`, which memcached 1.6.9 and `-o meta_response_old` spell `OK`.
    var isMetaSuccess: Bool { equals("HD") || equals("OK") }

    /// Replaces `key` with the percent-decoded bytes; returns false if they are not a key.
    func decodeKey(into key: inout [UInt8]) -> Bool {
        key.removeAll(keepingCapacity: true)
        var rest = self
        while let escape = rest.position(of: UInt8(ascii: "%")) {
            guard escape + 2 < rest.count, let high = Self.digit(rest[escape + 1]),
                let low = Self.digit(rest[escape + 2])
            else { return false }
            key.append(contentsOf: Bytes(rebasing: rest[..<escape]))
            key.append(high << 4 | low)
            rest = Bytes(rebasing: rest[(escape + 3)...])
        }
        key.append(contentsOf: rest)
        return (1...250).contains(key.count)
    }

    private static func digit(_ byte: UInt8) -> UInt8? {
        if byte &- 48 < 10 { return byte &- 48 }
        return (byte | 32) &- 97 < 6 ? (byte | 32) &- 87 : nil
    }
}
