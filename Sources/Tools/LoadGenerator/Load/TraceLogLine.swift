// Reads the log that `watch` prints, in Kiln and in memcached, as a trace.
//
//     ts=1.5 gid=1 type=item_store key=a%2Fb status=stored cmd=set ttl=60 clsid=1 cfd=20 size=5
import TextFiles

/// One event of a `watch` log.
struct TraceLogLine {
    private var fields: [Substring: Substring] = [:]

    /// Returns true if a line is an event, or the notice that the server has dropped events.
    static func begins(_ line: TextFile.Line) -> Bool {
        let fields = TraceLogLine(line).fields
        return fields["ts"] != nil && fields["gid"] != nil
            || line.trimmed.starts(with: "skipped=".utf8)
    }

    init(_ line: TextFile.Line) {
        for word in String(decoding: line.trimmed, as: UTF8.self).split(separator: " ") {
            guard let sign = word.firstIndex(of: "=") else { continue }
            fields[word[..<sign]] = word[sign...].dropFirst()
        }
    }

    /// The operation; nil for any other event, a failed write, or a key that cannot be sent.
    var row: TraceTable.Row? {
        // Every event on a key has this field, unless the recording stopped in mid-line.
        guard fields["clsid"] != nil, let key else { return nil }
        var row = TraceTable.Row(key: key[...])
        row.size = ArraySlice((fields["size"] ?? "0").utf8)
        row.ttl = ArraySlice((fields["ttl"] ?? "").utf8)
        switch fields["type"] {
        case "item_get": row.verb = .get
        case "deleted": row.verb = .delete
        case "item_store" where fields["status"] == "stored":
            row.verb = ["append", "prepend"].contains(fields["cmd"]) ? .change : .set
        default: return nil
        }
        return row.size.isEmpty ? nil : row
    }

    /// Returns true if `previous` is the lookup that this line's command made, and so not a read.
    func isCause(of previous: TraceLogLine) -> Bool {
        let isWrite = fields["type"] == "item_store" || fields["type"] == "deleted"
        // A deletion does not name its connection.
        let isSameClient = fields["cfd"] == nil || fields["cfd"] == previous.fields["cfd"]
        return isWrite && isSameClient && previous.fields["type"] == "item_get"
            && fields["key"] == previous.fields["key"]
    }

    /// The percent-decoded key; nil unless the text protocol can name it.
    private var key: [UInt8]? {
        guard var rest = fields["key"]?.utf8 else { return nil }
        var key: [UInt8] = []
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                key.append(byte)
                continue
            }
            guard let escaped = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            else { return nil }
            key.append(escaped)
            rest = rest.dropFirst(2)
        }
        return TraceTable.isKey(key) ? key : nil
    }
}
