// Operators' overrides of rebalancing. The overrides are replicated through Raft but are not part
// of the routing table. They affect the table only by causing hand-offs.

public import Primitives

/// The operators' overrides: a pause of all moves, drained members, and changed weights.
public struct OperatorOverrides: Equatable, Sendable {
    /// A member that is being drained.
    public struct Drain: Equatable, Sendable {
        /// The member.
        public var member: NodeID
        /// The drained process's boot ID; a restart ends the drain.
        public var bootID: UInt64
        /// True if the process drains because it is stopping; older releases drop this.
        public var isStop: Bool

        /// Creates a drain of one process.
        public init(_ member: NodeID, bootID: UInt64, isStop: Bool = false) {
            (self.member, self.bootID, self.isStop) = (member, bootID, isStop)
        }
    }

    /// A weight set by an operator, which overrides the member's own.
    public struct Weight: Equatable, Sendable {
        /// The member.
        public var member: NodeID
        /// The member's relative share.
        public var weight: Int

        /// Sets a weight.
        public init(_ member: NodeID, _ weight: Int) {
            (self.member, self.weight) = (member, weight)
        }
    }

    /// One change to the overrides.
    public enum Change: Equatable, Sendable {
        /// Start no new hand-offs; running ones finish.
        case pause
        /// Allow hand-offs again.
        case resume
        /// Move all of a member's arcs to others.
        case drain(Drain)
        /// Cancel a member's drain.
        case keep(NodeID)
        /// Override a member's weight.
        case weigh(Weight)
        /// Restore a member's configured weight.
        case unweigh(NodeID)
    }

    /// The maximum number of drains, and separately of weight overrides, which equals the maximum
    /// cluster size.
    public static let limit = 1_024

    /// True while rebalancing is paused.
    public private(set) var isPaused = false
    /// The drains, sorted by member.
    public private(set) var drains: [Drain] = []
    /// The weight overrides, sorted by member.
    public private(set) var weights: [Weight] = []

    /// Creates an empty set of overrides.
    public init() {}

    /// Returns true if a process is being drained.
    public func isDraining(_ member: NodeID, bootID: UInt64) -> Bool {
        drains.contains { $0.member == member && $0.bootID == bootID }
    }

    /// Returns a member's weight override, if any.
    public func weight(of member: NodeID) -> Int? {
        weights.first { $0.member == member }?.weight
    }

    /// Returns the overrides after one more change.
    public func after(_ change: Change) -> OperatorOverrides {
        var next = self
        _ = next.apply(change)
        return next
    }

    /// Applies a change; returns nil on success, or the reason why nothing changed.
    mutating func apply(_ change: Change) -> Outcome.Reason? {
        let before = self
        switch change {
        case .pause: isPaused = true
        case .resume: isPaused = false
        case .drain(let drain):
            drains.removeAll { $0.member == drain.member }
            guard drains.count < Self.limit else { return .impossible }
            drains.append(drain)
            drains.sort { $0.member < $1.member }
        case .keep(let member): drains.removeAll { $0.member == member }
        case .weigh(let item):
            guard (0...Self.weightLimit).contains(item.weight) else { return .impossible }
            weights.removeAll { $0.member == item.member }
            guard weights.count < Self.limit else { return .impossible }
            weights.append(item)
            weights.sort { $0.member < $1.member }
        case .unweigh(let member): weights.removeAll { $0.member == member }
        }
        return self == before ? .outdated : nil
    }

    /// Drops the drains of processes that are no longer members.
    mutating func removeDrains(allBut isMember: (Drain) -> Bool) {
        drains.removeAll { !isMember($0) }
    }

    /// The maximum weight, the same as for a member.
    private static let weightLimit = 100
}

// In Protobuf's wire format; the schema is OperatorOverrides in proto/control.proto.
extension OperatorOverrides {
    /// The changes that rebuild these overrides from an empty set.
    var changes: [Change] {
        (isPaused ? [.pause] : []) + drains.map { .drain($0) } + weights.map { .weigh($0) }
    }
}

/// The wire form of a change.
struct WrittenOverride: ProtobufMessage {
    private enum Kind: UInt64 {
        case pause = 1
        case resume, drain, keep, weigh, unweigh
    }

    static var blank: WrittenOverride { WrittenOverride(kind: 0) }

    private var kind: UInt64
    private var member = NodeID(0)
    private var number: UInt64 = 0
    private var isStop = false

    private init(kind: UInt64) { self.kind = kind }

    private init(as kind: Kind, _ member: NodeID = NodeID(0), _ number: UInt64 = 0) {
        (self.kind, self.member, self.number) = (kind.rawValue, member, number)
    }

    init(_ change: OperatorOverrides.Change) {
        switch change {
        case .pause: self.init(as: .pause)
        case .resume: self.init(as: .resume)
        case .drain(let drain):
            self.init(as: .drain, drain.member, drain.bootID)
            isStop = drain.isStop
        case .keep(let member): self.init(as: .keep, member)
        case .weigh(let item): self.init(as: .weigh, item.member, UInt64(clamping: item.weight))
        case .unweigh(let member): self.init(as: .unweigh, member)
        }
    }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &kind)
        try fields.id(2, &member)
        try fields.varint(3, &number)
        try fields.bool(4, &isStop)
    }

    /// The change; nil if it is from a newer release.
    var change: OperatorOverrides.Change? {
        switch Kind(rawValue: kind) {
        case .pause: .pause
        case .resume: .resume
        case .drain: .drain(OperatorOverrides.Drain(member, bootID: number, isStop: isStop))
        case .keep: .keep(member)
        case .weigh: .weigh(OperatorOverrides.Weight(member, Int(clamping: number)))
        case .unweigh: .unweigh(member)
        case nil: nil
        }
    }
}
