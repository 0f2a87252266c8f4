// A guest may be known to some owners only, so each one passes its troubles on for `kiln status`.
public import Primitives

/// One owner's knowledge of a guest that has a problem.
public struct GuestNote: Equatable, Sendable {
    /// The most notes of one kind in an owner's report.
    public static let limitPerKind = 8
    /// The most notes in a report, with room for the kinds of later releases.
    static let limit = 64

    /// The reason for a note.
    public enum Kind: Int, CaseIterable, Sendable {
        /// The guest's own report shows a problem.
        case troubled = 1
        /// The owner keeps refusing the guest's login.
        case refused
        /// The owner gives the guest no copies, because it has delayed writes.
        case banned
        /// The guest's link has closed, and it had not said that it stops.
        case vanished
    }

    /// The reason for the note; nil if only a later release knows it.
    public var kind: Kind?
    /// The guest's ID.
    public var id: NodeID
    /// The guest's machine.
    public var machine: GuestMachine
    /// The concerns in the latest report of a troubled guest.
    public var concerns: UInt64 = 0
    /// The health in that report.
    public var health: NodeHealth?

    /// Creates a note without a report.
    public init(_ kind: Kind?, id: NodeID, machine: GuestMachine) {
        (self.kind, self.id, self.machine) = (kind, id, machine)
    }
}

/// The name and the address of a guest, which outlast its process.
public struct GuestMachine: Hashable, Sendable {
    /// The name that the guest has given, which need not be unique.
    public var name: String
    /// The address from which it has connected.
    public var address: String

    /// Describes a machine.
    public init(name: String, address: String) { (self.name, self.address) = (name, address) }

    /// The name and the address, for an operator.
    public var text: String { "\(name) (\(address))" }
}

// In Protobuf's wire format; the schema is GuestNote in proto/coherence.proto.
extension GuestNote: ProtobufMessage {
    package static var blank: Self {
        Self(nil, id: NodeID(0), machine: GuestMachine(name: "", address: ""))
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var code = kind?.rawValue ?? 0
        try fields.count(1, &code)
        kind = Kind(rawValue: code)
        try fields.id(2, &id)
        try fields.string(3, &machine.name, limit: CoherenceMessage.wordLimit)
        try fields.string(4, &machine.address, limit: CoherenceMessage.wordLimit)
        try fields.varint(5, &concerns)
        try fields.part(6, &health)
    }
}
