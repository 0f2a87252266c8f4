// The outcome of passing a command to `ClusterRouter.execute`.
public import DataPlane

/// The state of a command on a key that this node serves.
///
/// In every case but ``done(_:)``, the caller releases the shard's lock and then calls
/// ``ClusterRouter/finish(_:_:of:behind:)``.
public enum Execution: Equatable, Sendable {
    /// The command ran, and its reply is in the buffer.
    case done(CommandResult)
    /// A read found that another client is filling the key, and waits for the value.
    ///
    /// `replyStart` is the offset of its reply. A meta get that has asked to wait has no times.
    indirect case awaitsFill(CommandResult, replyStart: Int, FillWait?)
    /// The command ran, and the reply at `replyStart` must wait until its needs are met.
    indirect case held(CommandResult, replyStart: Int, ReplyNeeds)
    /// The command waits for its key's copies to be invalidated; `ticket` identifies it until then.
    case deferred(ticket: UInt64)
    /// The command was rejected because too many are waiting.
    case refused
    /// The key is treated as a miss, because it belongs to a forwarded read that must not wait.
    case skipped

    /// True if the shard has executed the command.
    public var hasRun: Bool {
        switch self {
        case .done, .awaitsFill, .held: true
        case .deferred, .refused, .skipped: false
        }
    }

    /// The command's result, or a miss if it has not run.
    @inlinable
    public var result: CommandResult {
        switch self {
        case .done(let result), .awaitsFill(let result, _, _), .held(let result, _, _): result
        case .deferred, .refused, .skipped: .miss
        }
    }
}
