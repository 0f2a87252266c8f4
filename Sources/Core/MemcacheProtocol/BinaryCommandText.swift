// Converts binary requests to text commands, so that they can be forwarded to other nodes or queued
// by a shard.
public import Primitives

extension Command {
    /// Returns true if a key can appear as is in a text command; other keys must be sent in base64.
    public static func isText(_ key: RawSpan) -> Bool {
        key.withUnsafeBytes { $0.allSatisfy { $0 > 32 && $0 != 127 } }
    }

    /// Appends the text equivalent of this binary request: the command line, followed by the value
    /// if there is one.
    public func appendText(key: RawSpan, value: RawSpan, to writer: inout ByteWriter) {
        appendLine(key: key, to: &writer)
        guard verb == .metaSet else { return }
        writer.append(value)
        writer.append(ReplyText.lineEnd)
    }

    /// Appends the text command line that is equivalent to this binary request.
    ///
    /// A read becomes `gets` or `gats` if its key needs no base64. Any other request becomes a meta
    /// command with the flag `B` (see ``MetaArguments/ignoresStubs``). Either way, the text reply
    /// contains everything needed to build the binary response.
    public func appendLine(key: RawSpan, to writer: inout ByteWriter) {
        let isText = Self.isText(key)
        switch verb {
        case .gets where isText: writer.append("gets ")
        case .gats where isText:
            Self.append("gats ", UInt64(max(0, exptime)), to: &writer)
            writer.append(" ")
        case .gets, .gats, .touch: writer.append("mg ")
        case .metaSet: writer.append("ms ")
        case .metaDelete: writer.append("md ")
        case .metaArithmetic: writer.append("ma ")
        default: preconditionFailure("cannot convert \(verb) to a text command with a key")
        }
        if isText { writer.append(key) } else { Base64.encode(key, to: &writer) }
        if verb == .metaSet { Self.append(" ", UInt64(valueCount), to: &writer) }
        if !isText { writer.append(" b") }
        if !isText || verb != .gets && verb != .gats { appendFlags(to: &writer) }
        writer.append(ReplyText.lineEnd)
    }

    /// Returns true if ``appendLine(key:to:)`` makes a meta get of this binary request.
    ///
    /// `isText` is true if its key needs no base64.
    public func becomesMetaGet(isText: Bool) -> Bool {
        verb == .touch || !isText && (verb == .gets || verb == .gats)
    }

    private func appendFlags(to writer: inout ByteWriter) {
        switch verb {
        case .gets: writer.append(" f c v")
        case .gats:
            Self.append(" T", UInt64(max(0, exptime)), to: &writer)
            writer.append(" f c v")
        case .touch:
            Self.append(" T", UInt64(max(0, exptime)), to: &writer)
            writer.append(" f c")
        case .metaSet:
            writer.append(" c M")
            writer.append(meta.mode)
            Self.append(" T", UInt64(max(0, exptime)), to: &writer)
            Self.append(" F", UInt64(clientFlags), to: &writer)
        case .metaArithmetic:
            writer.append(" v c M")
            writer.append(meta.mode)
            Self.append(" D", meta.delta, to: &writer)
            guard meta.has("N") else { break }
            Self.append(" N", UInt64(max(0, meta.vivifyExptime)), to: &writer)
            Self.append(" J", meta.initialValue, to: &writer)
        default: break
        }
        if meta.has("C") { Self.append(" C", meta.compareCAS, to: &writer) }
        writer.append(Self.ignoringStubs)
    }

    /// The flag for ``MetaArguments/ignoresStubs``, which is always the last word of the line.
    private static let ignoringStubs: StaticString = " B"

    private static func append(
        _ flag: StaticString, _ number: UInt64, to writer: inout ByteWriter
    ) {
        writer.append(flag)
        writer.append(decimal: number)
    }
}
