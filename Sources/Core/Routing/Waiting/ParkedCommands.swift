// The forwarded commands that have a reply slot and are not in flight.

internal import Primitives

/// A request that waits to be sent, or to be answered without its owner.
struct ParkedCommand: Sendable {
    /// The state of the delete that a write waits for.
    enum Stage: Equatable, Sendable {
        /// The delete has not been recorded yet.
        case new
        case owed
        /// The delete is done, and the write gets its late answer.
        case deleted
    }

    let reason: WaitReason
    var request: PendingRequest
    private(set) var text: [UInt8]
    /// The time at which the request fails.
    var end: Instant
    /// The link that the request waits for, if it does not wait for an owner or a delete.
    var link: Int?
    /// The earliest time for sending the request again.
    var due = Instant.distantPast
    /// The lowest epoch of this node's table for sending it again.
    var epoch: UInt64 = 0
    /// The replies of a write that gets a soft answer if it finds no owner.
    var answer: SoftAnswer?
    /// True if the write is never sent, and waits only for the earlier commands on its key.
    private(set) var isGivenUp = false
    /// True for a delete that has waited so long that it becomes an owed delete.
    var isOverdue = false
    /// The node that may have executed a lost write, and how the write was sent.
    var sent: (owner: NodeID, sending: SentLines.Sending)?
    var stage = Stage.new

    /// Creates a command that waits until the reason's timeout has passed since it arrived.
    init(_ request: PendingRequest, _ text: [UInt8], for reason: WaitReason) {
        self.reason = reason
        self.request = request
        self.text = text
        end = reason.timeout.map { request.beganAt + $0 } ?? request.deadline
    }

    /// Decides that the write is not sent, and frees its value.
    mutating func giveUp(at now: Instant) {
        isGivenUp = true
        text = []
        due = now
        epoch = 0
    }

    /// Returns true if the request is due, given the epoch of the event loop's routing table.
    func isDue(at now: Instant, epoch: UInt64) -> Bool {
        guard due <= now else { return false }
        // A soft answer must not be delayed by a table that does not arrive.
        return self.epoch <= epoch
            || answer != nil
                && now - request.beganAt >= Outage.writeWait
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

    /// Gives up all of a connection's writes that wait for an owner and have a soft answer.
    mutating func giveUpWrites(of connection: ConnectionNumber, at now: Instant) {
        var commands = self[.owner]
        for place in commands.indices
        where commands[place].request.connection == connection && commands[place].answer != nil {
            commands[place].giveUp(at: now)
        }
        replace(.owner, with: commands)
    }

    /// Replaces the commands that are parked for a reason.
    mutating func replace(_ reason: WaitReason, with commands: [ParkedCommand]) {
        lists[Int(reason.rawValue)] = (commands, commands.reduce(0) { $0 + $1.text.count })
        reasons[reason] = !commands.isEmpty
    }
}
