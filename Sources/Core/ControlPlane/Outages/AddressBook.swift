// The client addresses whose state the member list does not show.

public import Placement
public import Primitives

/// A client address, and the last process that the cluster has seen there.
public struct ClientAddress: Equatable, Sendable {
    /// The process, under the name by which the routing table knows the address's keys.
    public var member: Member
    /// False once the process is known to be gone.
    public var isOpen: Bool

    /// Creates an entry.
    public init(_ member: Member, isOpen: Bool) { (self.member, self.isOpen) = (member, isOpen) }
}

/// The addresses of removed members, and of new processes that are not members yet.
///
/// It distinguishes a returning node, whose clients have dropped writes, from a new one. Only the
/// leader's decisions depend on it, so the routing tables stay equal even if a snapshot of an older
/// release has dropped it.
public struct AddressBook: Equatable, Sendable {
    /// The maximum number of addresses; the oldest are dropped first.
    public static let limit = 256

    /// The addresses, oldest first.
    public private(set) var entries: [ClientAddress] = []
    /// The way in which clients choose among the addresses, as the leaders have seen it.
    public internal(set) var routing = ClientRouting.unknown
    /// The nodes that `kiln leave` or `kiln forget` has removed, which are not expected back.
    public private(set) var retired: [NodeID] = []
    /// The removed members that had failed, rather than stopped in order.
    public private(set) var failed: [NodeID] = []
    /// The nodes at which a client has written that is neither a guest nor one of Kiln's tools.
    public private(set) var withClients: [NodeID] = []

    /// Creates an empty book.
    public init() {}

    /// Returns the removed members that are expected back, and that no member has replaced.
    public func missing(from topology: Topology) -> [Member] {
        entries.filter { entry in
            !retired.contains(entry.member.id) && !topology.members.contains(where: entry.isServed)
        }.map(\.member)
    }

    /// Returns true if a node's clients drop their writes while it is down.
    ///
    /// Guests owe deletes instead, and a balancer sends its clients to another node.
    public func dropsWrites(at node: NodeID) -> Bool {
        routing == .byKey || routing != .anyNode && withClients.contains(node)
    }

    /// Returns true if the book has the address of a node.
    func lists(_ node: NodeID) -> Bool { entries.contains { $0.member.id == node } }

    /// Returns the earlier processes with this one's name or address, whose clients it takes over.
    ///
    /// An address that has had several names can have keys under each of them.
    func predecessors(of process: Member, in topology: Topology) -> [Member] {
        guard !topology.lists(process.id, bootID: process.bootID) else { return [] }
        let known = entries.filter { $0.isServed(by: process) && $0.precedes(process) }
        // A crashed member stays in the table for a few seconds, in which its successor can start.
        let listed = topology.members.filter { member in
            !entries.contains { $0.member.id == member.id }
                && (member.id == process.id
                    ? member.bootID < process.bootID
                    : member.client == process.client && !member.isNear)
        }
        return known.map(\.member) + listed
    }

    /// Updates the book for a command that has changed the table `before`.
    mutating func note(_ command: Command, _ before: Topology) {
        switch command {
        case .join(let member), .admit(let member):
            // A change of weight says nothing about the addresses.
            guard !before.lists(member.id, bootID: member.bootID) else { return }
            entries.removeAll { $0.isServed(by: member) }
            retired.removeAll { $0 == member.id }
            failed.removeAll { $0 == member.id }
        case .remove(let id, let bootID, let departure):
            guard var member = before.members.first(where: { $0.id == id }), !member.isNear,
                !entries.contains(where: { $0.member.id == id && $0.member.bootID > bootID })
            else { return }
            // A successor may have joined already. The address's keys keep the old name for a
            // while, so the entry is needed. With the old boot ID, it would make the successor
            // look like a new process after a pause.
            let successor = before.members.first {
                $0.client == member.client && $0.bootID > bootID && !$0.isNear
            }
            member.bootID = successor?.bootID ?? member.bootID
            record(ClientAddress(member, isOpen: true))
            if departure.mayReturn { recordFailure(of: id) }
        case .discardItems(let address, _, _): record(address)
        case .discardAll(_, let returned):
            for process in returned { record(ClientAddress(process, isOpen: true)) }
        // Nothing is sampled from now on, so the verdict could never be corrected.
        case .followMode(.off): routing = .unknown
        case .afterOutage(let setting) where setting != before.ring.afterOutage:
            // A new setting must not cost items for nodes that left long ago.
            for index in entries.indices { entries[index].isOpen = false }
        default: break
        }
    }

    /// Records that an operator is removing a node for good.
    mutating func retire(_ node: NodeID) {
        retired = retired.filter { $0 != node }.suffix(Self.limit - 1) + [node]
    }

    /// Records that a member was removed because it had failed.
    mutating func recordFailure(of node: NodeID) {
        failed = failed.filter { $0 != node }.suffix(Self.limit - 1) + [node]
    }

    /// Records that a node has clients of its own.
    mutating func recordClients(at node: NodeID) {
        withClients = withClients.filter { $0 != node }.suffix(AddressBounds.limit - 1) + [node]
    }

    /// Adds an address, replacing the entry of the same name.
    mutating func record(_ address: ClientAddress) {
        entries.removeAll { $0.member.id == address.member.id }
        entries = entries.suffix(Self.limit - 1) + [address]
    }
}

extension ClientAddress {
    /// Returns true if a process has this entry's name, or replaces it at the same address.
    fileprivate func isServed(by process: Member) -> Bool {
        member.id == process.id || member.client == process.client
    }

    /// Returns true if the entry's process came before this one.
    ///
    /// A lower boot ID is old gossip, unless the process is gone and its successor's clock is slow.
    fileprivate func precedes(_ process: Member) -> Bool {
        member.bootID < process.bootID || member.bootID > process.bootID && !isOpen
    }
}

// In Protobuf's wire format; the schema is ClientAddress in proto/control.proto.
extension ClientAddress: ProtobufMessage {
    package static var blank: Self { Self(.blank, isOpen: false) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &member)
        try fields.bool(2, &isOpen)
        try fields.require(1)
    }
}

/// The wire form of the commands that discard items; the schema is Forgetting in
/// proto/control.proto.
struct WrittenDiscarding: ProtobufMessage {
    static var blank: Self { Self(address: .blank, setting: .keep) }

    var address: ClientAddress
    var setting: AfterOutage
    var hidingAt: NodeID?
    var isAfterMajority = false
    var returned: [Member] = []

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &address)
        try fields.code(2, &setting)
        try fields.id(3, &hidingAt)
        try fields.bool(4, &isAfterMajority)
        try fields.parts(5, &returned, limit: AddressBook.limit)
        try fields.require(1)
    }

    var command: Command {
        isAfterMajority
            ? .discardAll(keysOf: address.member, returned: returned)
            : .discardItems(address, setting, hidingAt: hidingAt)
    }
}
