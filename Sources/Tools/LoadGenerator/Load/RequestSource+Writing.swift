// Encodes requests in memcached's text, meta and binary protocols.
import MemcacheProtocol
import Primitives

extension RequestSource {
    /// Appends a read of one key, and returns the form of its reply.
    @inline(__always)
    func appendRead(_ key: UInt64, by wire: WireProtocol, to writer: inout ByteWriter) -> ReplyForm
    {
        switch wire {
        case .text:
            writer.append("get ")
            appendKey(key, to: &writer)
            writer.append("\r\n")
            return .text
        case .meta:
            writer.append("mg ")
            appendKey(key, to: &writer)
            writer.append(" v\r\n")
            return .meta
        case .binary:
            appendBinary(.get, key, to: &writer)
            return .binary
        }
    }

    /// Appends a read of several keys, and returns the form of its reply.
    func appendRead(of keys: [UInt64], by wire: WireProtocol, to writer: inout ByteWriter)
        -> ReplyForm
    {
        switch wire {
        case .text:
            writer.append("get")
            for key in keys {
                writer.append(" ")
                appendKey(key, to: &writer)
            }
            writer.append("\r\n")
            return .text
        case .meta:
            for key in keys {
                writer.append("mg ")
                appendKey(key, to: &writer)
                writer.append(" v q\r\n")
            }
            writer.append("mn\r\n")
            return .metaBatch
        case .binary:
            for key in keys {
                appendBinary(.getQuietly, key, to: &writer)
            }
            BinaryHeader(magic: BinaryHeader.requestMagic, code: BinaryOpcode.noop.rawValue)
                .append(to: &writer)
            return .binaryBatch
        }
    }

    /// Appends a write of `value`.
    func appendWrite(
        _ key: UInt64, _ value: UnsafeRawBufferPointer, ttlSeconds: Int, by wire: WireProtocol,
        to writer: inout ByteWriter
    ) {
        switch wire {
        case .text:
            writer.append("set ")
            appendKey(key, to: &writer)
            writer.append(" 0 ")
            writer.append(decimal: UInt64(ttlSeconds))
            writer.append(" ")
            writer.append(decimal: UInt64(value.count))
        case .meta:
            writer.append("ms ")
            appendKey(key, to: &writer)
            writer.append(" ")
            writer.append(decimal: UInt64(value.count))
            if ttlSeconds > 0 {
                writer.append(" T")
                writer.append(decimal: UInt64(ttlSeconds))
            }
        case .binary:
            appendBinary(.set, key, valueBytes: value.count, ttlSeconds: ttlSeconds, to: &writer)
            return writer.append(unsafe: value)
        }
        writer.append("\r\n")
        writer.append(unsafe: value)
        writer.append("\r\n")
    }

    /// Appends a deletion.
    func appendDelete(_ key: UInt64, by wire: WireProtocol, to writer: inout ByteWriter) {
        switch wire {
        case .text: writer.append("delete ")
        case .meta: writer.append("md ")
        case .binary: return appendBinary(.delete, key, to: &writer)
        }
        appendKey(key, to: &writer)
        writer.append("\r\n")
    }

    /// Appends the header, the extras and the key of a binary request; the caller appends the
    /// value.
    ///
    /// The header is completed at the end, when the length of the key is known.
    @inline(__always)
    func appendBinary(
        _ opcode: BinaryOpcode, _ key: UInt64, valueBytes: Int = 0, ttlSeconds: Int = 0,
        to writer: inout ByteWriter
    ) {
        let start = writer.count
        let extras = opcode == .set ? 8 : 0
        var header = BinaryHeader(magic: BinaryHeader.requestMagic, code: opcode.rawValue)
        header.extrasCount = UInt8(extras)
        header.append(to: &writer)
        if extras > 0 {
            // The extras of a binary `set`: four zero bytes of flags, then the TTL in seconds.
            let seconds = UInt32(truncatingIfNeeded: ttlSeconds)
            writer.reserve(8)
            writer.appendReserved(word: UInt64(seconds.byteSwapped) << 32, length: 8)
        }
        appendKey(key, to: &writer)
        let count = writer.count - start - BinaryHeader.byteCount - extras
        let length = UInt32(UInt16(truncatingIfNeeded: count).byteSwapped)
        let first = UInt32(header.magic) | UInt32(header.code) << 8 | length << 16
        writer.overwrite(first, at: start)
        let body = UInt32(truncatingIfNeeded: extras + count + valueBytes)
        writer.overwrite(body.byteSwapped, at: start + 8)
    }
}
