/// A command in flight.
struct PendingCommand {
    /// The time when the command was due, in nanoseconds.
    var intended: Int64
    /// The time when the command was sent, in nanoseconds.
    var sent: Int64
    /// The split read that the command belongs to, or -1.
    var group: Int32
    /// The number of keys that the command reads or writes.
    var keys: Int32
    /// The form of the expected reply.
    var form: ReplyForm
    /// The kind of operation.
    var operation: OperationKind
    /// The number of the key, or of the first of several.
    var key: UInt64 = 0
}
