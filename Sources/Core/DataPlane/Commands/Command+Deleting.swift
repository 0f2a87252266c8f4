// Helpers for bulk deletions, whose replies must match those of single-key deletions.
public import MemcacheProtocol
public import Primitives

extension Command {
    /// True if this `delete` or `md` removes its item unconditionally.
    public var deletesAtOnce: Bool {
        let others: [Unicode.Scalar] = ["C", "E", "I", "T", "x"]
        return verb == .delete || !others.contains { meta.has($0) }
    }

    /// Appends the reply to a successful `delete` or `md`, or nothing if the command is quiet.
    public func appendDeleted(line: RawSpan, key: RawSpan, to output: inout ByteWriter) {
        guard verb == .metaDelete else {
            return noreply ? () : output.append(ReplyText.deleted)
        }
        guard !meta.isQuiet else { return }
        output.append(ReplyText.metaHeader)
        MetaReply.finish(self, line, key, to: &output)
    }
}
