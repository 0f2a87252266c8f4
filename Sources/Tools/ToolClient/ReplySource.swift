// Reads the text protocol's replies, for blocking and non-blocking connections alike.

/// The bytes that a connection has received and not yet read.
public final class ReplyInput {
    /// The buffer's size, except while it holds a larger value.
    public static let bufferBytes = 128 << 10
    /// The maximum length of a reply line, far more than any server sends.
    fileprivate static let lineLimit = 64 << 10

    private var buffer = UnsafeMutableRawBufferPointer.allocate(
        byteCount: ReplyInput.bufferBytes, alignment: 1)
    @exclusivity(unchecked) fileprivate var unread = 0..<0

    /// Creates an empty buffer.
    public init() {}

    deinit { buffer.deallocate() }

    fileprivate var bytes: Bytes { Bytes(rebasing: buffer[unread]) }

    /// Removes and returns the first `count` unread bytes.
    fileprivate func take(_ count: Int) -> Bytes {
        defer { unread = unread.lowerBound + count..<unread.upperBound }
        return Bytes(rebasing: bytes[..<count])
    }

    /// Moves the unread bytes to the start of a buffer of `capacity` bytes, and returns its rest.
    fileprivate func makeRoom(_ capacity: Int) -> UnsafeMutableRawBufferPointer {
        let kept = bytes
        if buffer.count != capacity {
            let resized = UnsafeMutableRawBufferPointer.allocate(byteCount: capacity, alignment: 1)
            resized.copyMemory(from: kept)
            buffer.deallocate()
            buffer = resized
        } else if unread.lowerBound > 0 {
            buffer.copyMemory(from: kept)
        }
        unread = 0..<kept.count
        return UnsafeMutableRawBufferPointer(rebasing: buffer[kept.count...])
    }
}

/// A connection from which replies are read.
public protocol ReplySource: ~Copyable {
    /// The error type, which the caller supplies so that it can word the messages itself.
    associatedtype Failure: ConnectionError

    /// The server's name in messages.
    var name: String { get }
    /// The connection's buffer.
    var input: ReplyInput { get }

    /// Returns the number of bytes received, which is 0 if nothing has arrived.
    func receive(into room: UnsafeMutableRawBufferPointer) throws(Failure) -> Int

    /// Waits until more may have arrived.
    func wait() throws(Failure)
}

extension ReplySource where Self: ~Copyable {
    /// Returns the next line without its line end; nil if it has not arrived yet.
    ///
    /// Trailing spaces are dropped, because memcached before 1.6.18 ends some replies with one.
    public func availableLine() throws(Failure) -> Bytes? {
        let input = input
        repeat {
            if var end = input.bytes.position(of: 10) {
                let line = input.take(end + 1)
                while end > 0 && (line[end - 1] == 13 || line[end - 1] == 32) { end -= 1 }
                return Bytes(rebasing: line[..<end])
            }
            guard input.unread.count <= ReplyInput.lineLimit else {
                throw .unexpectedReply(server: name, reply: "an overlong line")
            }
        } while try fill(upTo: ReplyInput.bufferBytes)
        return nil
    }

    /// Waits for the next line.
    public func line() throws(Failure) -> Bytes {
        while true {
            if let line = try availableLine() { return line }
            try wait()
        }
    }

    /// Waits for the next `count` bytes.
    public func block(_ count: Int) throws(Failure) -> Bytes {
        while input.unread.count < count {
            if try !fill(upTo: max(count, ReplyInput.bufferBytes)) { try wait() }
        }
        return input.take(count)
    }

    /// Waits for the value that `head` announces, and drops the line end after it.
    ///
    /// The words of `head` are invalid afterwards.
    public func value(of head: ValueHead) throws(Failure) -> [UInt8] {
        let bytes = try block(head.count + 2)
        guard Bytes(rebasing: bytes[head.count...]).equals("\r\n") else {
            throw .unexpectedReply(server: name, reply: "a value without its line end")
        }
        return Array(Bytes(rebasing: bytes[..<head.count]))
    }

    /// Reads the reply to a retrieval of one key, or returns nil for a miss.
    public func item(_ key: String) throws(Failure) -> FetchedItem? {
        let first = try line()
        if first.equals("END") { return nil }
        guard let head = ValueHead(first), head.key?.elementsEqual(key.utf8) == true else {
            throw failure(first)
        }
        let item = FetchedItem(
            key: key, flags: head.flags, cas: head.cas, value: try value(of: head))
        let end = try line()
        guard end.equals("END") else { throw failure(end) }
        return item
    }

    /// Reads the reply to an `mg` that asks for the value, or returns nil for a miss.
    public func metaItem(_ key: String) throws(Failure) -> FetchedItem? {
        let first = try line()
        if first.equals("EN") { return nil }
        guard let head = ValueHead(first), head.key == nil else { throw failure(first) }
        return FetchedItem(key: key, flags: head.flags, cas: head.cas, value: try value(of: head))
    }

    /// Reads the JSON with which a node answers a `kiln` verb.
    public func answer() throws(Failure) -> [UInt8] {
        guard let item = try item("kiln") else {
            throw .unexpectedReply(server: name, reply: "END")
        }
        return item.value
    }

    /// Returns the error for a reply that the caller did not expect.
    public func failure(_ line: Bytes) -> Failure {
        line.isError
            ? .refused(server: name, reply: line.text)
            : .unexpectedReply(server: name, reply: line.text)
    }

    /// Receives into a buffer of `capacity` bytes; returns false if nothing has arrived.
    private func fill(upTo capacity: Int) throws(Failure) -> Bool {
        let count = try receive(into: input.makeRoom(capacity))
        input.unread = 0..<input.unread.count + count
        return count > 0
    }
}
