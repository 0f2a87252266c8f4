/// A command in flight.
struct PendingCommand {
    /// The time when the command was scheduled to be sent, in nanoseconds.
    var intended: Int64
    /// The time when the command was sent, in nanoseconds.
    var sent: Int64
    /// The ID of the multi-get that this command is part of, if it was split across servers;
    /// otherwise -1.
    var group: Int32
    /// The number of keys that the command reads or writes.
    var keys: Int32
    /// The form of the expected reply.
    var form: ReplyForm
    /// The kind of operation.
    var operation: OperationKind
    /// The key's index in the key space; for a multi-get, the index of the first key.
    var key: UInt64 = 0
}
