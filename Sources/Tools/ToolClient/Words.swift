// Splits reply lines without creating strings, because dumps and logs have millions of them.
import Glibc

/// Bytes in a connection's buffer, which are valid until it receives again.
public typealias Bytes = UnsafeRawBufferPointer

/// The space-separated words of a line.
public struct Words: Sequence, IteratorProtocol {
    private var rest: Bytes

    /// Creates the words of `line`.
    public init(_ line: Bytes) { rest = line }

    /// Returns the next word, or nil after the last.
    public mutating func next() -> Bytes? {
        guard !rest.isEmpty else { return nil }
        let end = rest.position(of: 32) ?? rest.count
        defer { rest = Bytes(rebasing: rest[Swift.min(end + 1, rest.count)...]) }
        return Bytes(rebasing: rest[..<end])
    }
}

extension UnsafeRawBufferPointer {
    /// The bytes as UTF-8.
    public var text: String { String(decoding: self, as: UTF8.self) }

    /// The bytes as a decimal number; nil if they are anything else.
    public var number: UInt64? {
        guard (1...20).contains(count) else { return nil }
        var number: UInt64 = 0
        for byte in self {
            guard byte &- 48 < 10 else { return nil }
            number = number &* 10 &+ UInt64(byte &- 48)
        }
        return number
    }

    /// The bytes as a count of seconds or bytes, or -1; nil if they are anything else.
    public var smallNumber: Int? {
        equals("-1") ? -1 : number.flatMap { $0 < 1 << 48 ? Int($0) : nil }
    }

    /// Returns the offset of the first `byte`, or nil if there is none.
    public func position(of byte: UInt8) -> Int? {
        guard let baseAddress, let found = memchr(baseAddress, Int32(byte), count) else {
            return nil
        }
        return UnsafeRawPointer(found) - baseAddress
    }

    /// Returns the bytes after `prefix`; nil if they do not start with it.
    public func after(_ prefix: StaticString) -> Bytes? {
        let length = prefix.utf8CodeUnitCount
        guard count >= length, let baseAddress, self[0] == prefix.utf8Start.pointee,
            memcmp(baseAddress, prefix.utf8Start, length) == 0
        else { return nil }
        return Bytes(start: baseAddress + length, count: count - length)
    }

    /// Returns true if the bytes are exactly `text`.
    public func equals(_ text: StaticString) -> Bool { after(text)?.isEmpty ?? false }

    /// True for `ERROR`, `CLIENT_ERROR` and `SERVER_ERROR`, with any text after them.
    public var isError: Bool {
        equals("ERROR") || after("ERROR ") != nil || after("CLIENT_ERROR") != nil
            || after("SERVER_ERROR") != nil
    }

    /// True for `HD`, which memcached 1.6.9 and `-o meta_response_old` spell `OK`.
    public var isMetaSuccess: Bool { equals("HD") || equals("OK") }
}
