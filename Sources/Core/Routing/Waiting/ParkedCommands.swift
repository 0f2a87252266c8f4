// The forwarded commands that have a reply slot and are not in flight.

internal import Primitives

/// A request that waits to be sent, or to be answered without its owner.
struct ParkedCommand: Sendable {
    private(set) var reason: WaitReason
    var request: PendingRequest
    private(set) var text: [UInt8]
    /// The time at which the request fails.
    var end: Instant
    /// The link that the request waits for, if it waits neither for an owner nor for its answer.
    var link: Int?
    /// The reason why the request has no answer.
    var cause = Recovery.Cause.moving
    /// The link to the owner that has not executed it.
    var failedLink: Int?
    /// The intent of a write that may get a soft answer or owe a delete.
    var write: WriteIntent?
    /// The earliest time for sending the request again.
    var due = Instant.distantPast
    /// The lowest epoch of this node's table for sending it again.
    var epoch: UInt64 = 0
    /// The time from which it no longer waits for that table.
    var patienceEnd = Instant.distantFuture
    /// True if the request is never sent, and waits only for the other commands on its key.
    private(set) var isGivenUp = false
    /// The node that may have executed the request, and how it was sent.
    var sent: (owner: NodeID, sending: SentLines.Sending)?
    /// True until the delete that a late answer must follow is done.
    var awaitsDelete = false

    /// Creates a command that waits until the reason's timeout has passed since it arrived.
    init(_ request: PendingRequest, _ text: [UInt8], for reason: WaitReason) {
        self.reason = reason
        self.request = request
        self.text = text
        end = reason.timeout.map { request.beganAt + $0 } ?? request.deadline
    }

    var kind: RequestKind {
        if let write { return write.kind }
        guard request.isBackedUp else { return .read }
        return request.failure.isOfChange ? .backedUpWrite : .backedUpRead
    }

    /// The time from which the request's wait counts.
    ///
    /// A read that was held back or interrupted may still follow its key to a new owner.
    var waitStart: Instant { kind == .read ? request.attemptStart : request.beganAt }

    /// Decides that the request is not sent, and frees its value.
    mutating func giveUp(_ reason: Recovery.Cause) {
        let final: [Recovery.Cause] = [.clientGone, .overtaken]
        cause = final.first { [cause] in $0 == cause || $0 == reason } ?? .cannotWait
        isGivenUp = true
        text = []
        due = .distantPast
        epoch = 0
    }

    /// Makes a write wait for its late answer.
    mutating func awaitLateAnswer(afterDelete: Bool) {
        reason = .lateAnswer
        text = []
        end = request.beganAt + Timing.longWriteWait
        awaitsDelete = afterDelete
    }

    func isWaiting(forDeleteOf hash: KeyHash) -> Bool { awaitsDelete && request.hash == hash }

    /// Returns true if the request is due, given the epoch of the event loop's routing table.
    func isDue(at now: Instant, epoch: UInt64) -> Bool {
        due <= now && (self.epoch <= epoch || now >= patienceEnd)
    }
}

/// An event loop's parked commands, by reason and in command order within each connection.
struct ParkedCommands {
    private var lists = WaitReason.allCases.map { _ in (commands: [ParkedCommand](), bytes: 0) }
    /// The reasons for which any command is parked.
    private(set) var reasons = WaitReasons()

    /// The commands that are parked for a reason.
    subscript(reason: WaitReason) -> [ParkedCommand] { lists[Int(reason.rawValue)].commands }

    /// Returns true if any parked command, whatever its reason, meets a condition.
    func contains(where isWanted: (ParkedCommand) -> Bool) -> Bool {
        lists.contains { $0.commands.contains(where: isWanted) }
    }

    /// All parked commands.
    var all: [ParkedCommand] { reasons.isEmpty ? [] : lists.flatMap(\.commands) }

    /// Returns true if a command fits within the limits of its reason.
    ///
    /// Writes that were given up leave at once, so they have additional places.
    func hasRoom(for command: ParkedCommand) -> Bool {
        let (commands, bytes) = lists[Int(command.reason.rawValue)]
        let limit = command.reason.limit
        return commands.count / (command.isGivenUp ? 2 : 1) < limit.count
            && bytes + command.text.count <= limit.bytes
    }

    /// Adds a command, or returns false if there is no room.
    mutating func add(_ command: ParkedCommand) -> Bool {
        guard hasRoom(for: command) else { return false }
        let list = Int(command.reason.rawValue)
        let request = command.request
        // A request that was refused twice may be older than those already listed. Order by
        // connection, because a multi-key retrieval may share keys with any of its requests.
        let later =
            command.reason != .owner
            ? nil
            : lists[list].commands.firstIndex {
                $0.request.connection == request.connection && $0.request.slot > request.slot
            }
        lists[list].commands.insert(command, at: later ?? lists[list].commands.count)
        lists[list].bytes += command.text.count
        reasons[command.reason] = true
        return true
    }

    /// Removes and returns the commands of a reason that meet a condition.
    mutating func take(_ reason: WaitReason, where isWanted: (ParkedCommand) -> Bool)
        -> [ParkedCommand]
    {
        reasons[reason] ? take(reason, marked: self[reason].map(isWanted)) : []
    }

    /// Removes and returns the commands of a reason whose places are true in `marks`.
    mutating func take(_ reason: WaitReason, marked marks: [Bool]) -> [ParkedCommand] {
        guard marks.contains(true) else { return [] }
        let marked = zip(self[reason], marks)
        replace(reason, with: marked.filter { !$1 }.map(\.0))
        return marked.filter { $1 }.map(\.0)
    }

    /// Returns true if a write may wait for its late answer.
    ///
    /// The links' limits bound those that were sent.
    func admitsLateAnswer(_ write: ParkedCommand) -> Bool {
        write.sent != nil || self[.lateAnswer].count < WaitReason.owner.limit.count
    }

    /// Gives up the commands that wait for an owner and meet a condition.
    mutating func giveUp(_ cause: Recovery.Cause, where isWanted: (ParkedCommand) -> Bool) {
        var commands = self[.owner]
        for place in commands.indices where isWanted(commands[place]) {
            commands[place].giveUp(cause)
        }
        replace(.owner, with: commands)
    }

    /// Replaces the commands that are parked for a reason.
    mutating func replace(_ reason: WaitReason, with commands: [ParkedCommand]) {
        lists[Int(reason.rawValue)] = (commands, commands.reduce(0) { $0 + $1.text.count })
        reasons[reason] = !commands.isEmpty
    }
}
