// The backup nodes of each arc, as recorded in the table.
public import Primitives

/// One node's duty to store an arc's backed-up items, and to confirm every change of them.
public struct BackupRole: Hashable, Sendable {
    /// The extent to which the node has the arc's items.
    public enum State: UInt8, Sendable {
        /// The node is getting its first copy.
        case filling = 1
        /// The node or the owner has crashed and kept its memory, so all items are sent again.
        case doubtful
        /// The node has all items, and gets them once more.
        case refreshing
        /// The node has all items.
        case complete
    }

    /// The backup node.
    public var node: NodeID
    /// The extent to which it has the items.
    public var state: State
    /// The epoch before which its items do not count.
    var boundEpoch: UInt64
    /// The epoch since which it has the receipt of every write that its items show.
    public internal(set) var since: UInt64

    /// The lowest version that counts on the node.
    public var bound: Version { Version(epoch: boundEpoch, counter: 0) }
    /// True if the node has confirmed every acknowledged item.
    public var isWhole: Bool { state != .filling }

    /// Has the items sent again, unless that is due already.
    mutating func refresh() { if state == .complete { state = .refreshing } }

    /// Records that the node or the owner has crashed, and has kept its memory.
    mutating func doubt(in epoch: UInt64) {
        if isWhole { state = .doubtful }
        since = epoch
    }
}

/// The backup nodes of one arc.
struct BackedUpArc: Hashable, Sendable, Marked {
    /// The owner's backup node, the one that it replaces, and the target of a hand-off.
    static let roleLimit = 3
    /// The most arcs that a table may list, which is more than any ring has.
    static let limit = 1 << 24

    var mark: ArcMark
    /// The roles, oldest first.
    var roles: [BackupRole] = []
    /// The owner's counterpart of ``BackupRole/since``.
    var ownerSince: UInt64
    /// True while the arc moves to a previous owner, which may add items of its own.
    var isReturning = false
    /// The role of a node that may return, with the epoch of its removal as ``BackupRole/since``.
    var suspended: BackupRole?

    /// Returns true if the two are equal apart from their marks.
    func agrees(with other: BackedUpArc) -> Bool {
        roles == other.roles && ownerSince == other.ownerSince && isReturning == other.isReturning
            && suspended == other.suspended
    }

    /// Merges adjacent arcs that agree.
    static func compact(_ arcs: [BackedUpArc]) -> [BackedUpArc] {
        var result: [BackedUpArc] = []
        for arc in arcs {
            if result.last?.agrees(with: arc) != true {
                result.append(arc)
            } else if case .position = arc.mark {
                result[result.count - 1].mark = arc.mark
            }
        }
        return result
    }
}

// In Protobuf's wire format; the schemas are in proto/topology.proto.

extension BackupRole: ProtobufMessage {
    package static var blank: Self {
        Self(node: NodeID(0), state: .filling, boundEpoch: 0, since: 0)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &node)
        try fields.code(2, &state)
        try fields.varint(3, &boundEpoch)
        try fields.varint(4, &since)
    }
}

extension BackedUpArc: ProtobufMessage {
    static var blank: Self { Self(mark: .position(0), ownerSince: 0) }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &mark)
        try fields.parts(2, &roles, limit: Self.roleLimit)
        try fields.varint(3, &ownerSince)
        try fields.bool(4, &isReturning)
        try fields.part(5, &suspended)
        try fields.require(1)
    }
}
