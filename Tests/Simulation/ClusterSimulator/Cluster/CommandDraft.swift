// Encodes the commands of simulated clients, in the text, meta and binary protocols.

import MemcacheProtocol
import Primitives

/// The arguments of a command that a client is about to send.
struct CommandDraft {
    /// The announced size of an oversize value, whose bytes a node discards unread.
    private static let oversize = 2 * WireCommand.limits.valueBytes

    let kind: ClusterOperation.Kind
    /// The operation's number, which a binary response must echo.
    let number: Int
    /// The key, or the prefix of a flush.
    let key: String
    let value: String
    let isQuiet: Bool
    let seconds: Int
    /// The CAS unique, fill lease token or fencing token, if the kind has one.
    let condition: UInt64

    /// Returns the milliseconds for which the read with this number waits for a fill.
    static func fillWait(of number: Int) -> Int { 1 + number % 1_500 }

    /// The command in the text or meta protocol.
    var text: String {
        let size = value.utf8.count
        let ending = isQuiet ? " noreply\r\n" : "\r\n"
        let metaEnding = isQuiet ? " q\r\n" : "\r\n"
        switch kind {
        case .get: return "get \(key)\r\n"
        case .gets: return "gets \(key)\r\n"
        case .metaGet: return number.isMultiple(of: 2) ? "mg \(key) v c\r\n" : "mg \(key) v\r\n"
        case .vivify: return "mg \(key) v c N30\r\n"
        case .patientRead: return "mg \(key) v c N30 P\(Self.fillWait(of: number))\r\n"
        case .gat: return "gat \(seconds) \(key)\r\n"
        case .expire: return "gat -1 \(key)\r\n"
        case .touch: return "touch \(key) \(seconds)\(ending)"
        case .set: return "set \(key) 0 \(seconds) \(size)\(ending)\(value)\r\n"
        case .add: return "add \(key) 0 0 \(size)\(ending)\(value)\r\n"
        case .append: return "append \(key) 0 0 \(size)\(ending)\(value)\r\n"
        case .cas: return "cas \(key) 0 0 \(size) \(condition)\(ending)\(value)\r\n"
        case .oversize: return "set \(key) 0 0 \(Self.oversize)\(ending)"
        case .delete: return "delete \(key)\(ending)"
        case .metaDelete: return "md \(key)\(metaEnding)"
        case .increment: return "incr \(key) 1\(ending)"
        case .fill: return "ms \(key) \(size) c C\(condition)\r\n\(value)\r\n"
        case .fenced:
            return "ms \(key) \(size) c T\(seconds) G\(condition)\(metaEnding)\(value)\r\n"
        case .metaSet: return "ms \(key) \(size) c\(metaEnding)\(value)\r\n"
        case .flush: return key.isEmpty ? "flush_all\(ending)" : "delete \(key)*\(ending)"
        }
    }

    /// The closest request in the binary protocol.
    var binary: [UInt8] {
        let exptime = Self.bytes(UInt32(seconds))
        let flagsAndExptime = Self.bytes(UInt32(0)) + exptime
        switch kind {
        case .get, .gets, .metaGet: return request(isQuiet ? .getQuietly : .get)
        case .gat: return request(.getAndTouch, extras: exptime)
        // Times above 30 days are dates, so this one is in 1970.
        case .expire: return request(.getAndTouch, extras: Self.bytes(UInt32(31 * 86_400)))
        case .touch: return request(.touch, extras: exptime)
        case .set, .metaSet, .cas, .oversize:
            return request(isQuiet ? .setQuietly : .set, extras: flagsAndExptime, value)
        case .add: return request(isQuiet ? .addQuietly : .add, extras: flagsAndExptime, value)
        case .append: return request(isQuiet ? .appendQuietly : .append, value)
        case .delete, .metaDelete: return request(isQuiet ? .deleteQuietly : .delete)
        case .increment:
            // The highest expiry time means that a missing item is not created.
            let extras = Self.bytes(UInt64(1)) + Self.bytes(UInt64(0)) + Self.bytes(UInt32.max)
            return request(.increment, extras: extras)
        case .vivify, .patientRead, .fill, .fenced, .flush:
            preconditionFailure("simulated binary clients send no \(kind)")
        }
    }

    private func request(
        _ opcode: BinaryOpcode, extras: [UInt8] = [], _ value: String = ""
    ) -> [UInt8] {
        var header = BinaryHeader(magic: BinaryHeader.requestMagic, code: opcode.rawValue)
        let valueCount = kind == .oversize ? Self.oversize : value.utf8.count
        header.keyCount = UInt16(key.utf8.count)
        header.extrasCount = UInt8(extras.count)
        header.bodyCount = UInt32(extras.count + key.utf8.count + valueCount)
        header.opaque = UInt32(number)
        header.cas = condition
        var writer = ByteWriter(capacity: BinaryHeader.byteCount)
        header.append(to: &writer)
        return Array(writer.unsafeBytes) + extras + Array(key.utf8) + Array(value.utf8)
    }

    private static func bytes(_ number: some FixedWidthInteger) -> [UInt8] {
        withUnsafeBytes(of: number.bigEndian) { Array($0) }
    }
}
