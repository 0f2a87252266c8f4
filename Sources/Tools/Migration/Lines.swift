// The lines of dumps and logs, which memcached and Kiln print in the same format.

import ToolClient

/// One item of `lru_crawler metadump`.
struct DumpLine: Equatable {
    /// The second on the server's clock at which the item expires; -1 if it never does.
    var expiry = -1
    var lastAccess = 0
    var cas: UInt64 = 0
    /// The item's size in memcached, which includes the key and ``overheadBytes``.
    var size = 0

    /// The bytes of memcached's item header and terminators.
    static let overheadBytes = 59

    /// Parses a line and stores its key in `key`; fails if a field is missing.
    init?(_ line: Bytes, key: inout [UInt8]) {
        var words = Words(line)
        guard words.next()?.after("key=")?.decodeKey(into: &key) == true else { return nil }
        var found = 0
        while found < 4, let word = words.next() {
            if let number = word.after("exp=")?.smallNumber {
                expiry = number
            } else if let number = word.after("la=")?.smallNumber {
                lastAccess = number
            } else if let number = word.after("cas=")?.number {
                cas = number
            } else if let number = word.after("size=")?.smallNumber {
                size = number
            } else {
                continue
            }
            found += 1
        }
        guard found == 4 else { return nil }
    }
}

/// One event of `watch`.
struct LogLine: Equatable {
    enum Kind {
        /// A lookup found no item.
        case miss
        /// A storage command stored a whole value.
        case stored
        /// An `append` or `prepend` succeeded.
        case extended
        /// A storage command failed, although the key's previous value is no longer wanted.
        case failed
        case deleted
        /// The server has dropped lines.
        case gap
        /// Nothing changed.
        case other
    }

    var kind = Kind.other
    /// True for a storage command, whatever its outcome.
    var isStore = false
    /// The event's time on the server's wall clock.
    var time = 0.0
    /// The size of the value.
    var size = 0

    /// Parses a line and stores its key in `key`; fails if an event lacks a valid key.
    init?(_ line: Bytes, key: inout [UInt8]) {
        guard line.after("skipped=") == nil else {
            kind = .gap
            return
        }
        var (type, name, status, command) = (line, line, line, line)
        for word in Words(line) {
            if let stamp = word.after("ts=") {
                time = Self.time(stamp)
            } else if let value = word.after("type=") {
                type = value
            } else if let value = word.after("key=") {
                name = value
            } else if let value = word.after("status=") {
                status = value
                if type.equals("item_get") { break }
            } else if let value = word.after("cmd=") {
                command = value
            } else if let number = word.after("size=")?.smallNumber {
                size = number
            }
        }
        (kind, isStore) = (Self.kind(type, status, command), type.equals("item_store"))
        guard kind == .other || name.count < line.count && name.decodeKey(into: &key) else {
            return nil
        }
    }

    private static func kind(_ type: Bytes, _ status: Bytes, _ command: Bytes) -> Kind {
        if type.equals("item_get") { return status.equals("found") ? .other : .miss }
        if type.equals("deleted") { return .deleted }
        guard type.equals("item_store") else { return .other }
        if status.equals("stored") {
            return command.equals("append") || command.equals("prepend") ? .extended : .stored
        }
        let keepsItem =
            status.equals("exists") || status.equals("not_stored") && command.equals("add")
        return keepsItem ? .other : .failed
    }

    /// Parses seconds and microseconds; the latter are printed without leading zeros.
    private static func time(_ stamp: Bytes) -> Double {
        guard let point = stamp.position(of: UInt8(ascii: ".")),
            let seconds = Bytes(rebasing: stamp[..<point]).number,
            let microseconds = Bytes(rebasing: stamp[(point + 1)...]).number
        else { return 0 }
        return Double(seconds) + Double(microseconds) / 1e6
    }
}

extension UnsafeRawBufferPointer {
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
