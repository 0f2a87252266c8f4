// The node list that is sent to clients, and its version number. A client accepts a list only if
// the number is higher than that of its current list.
public import Primitives

/// The IP address that a member reports for its advertised host name.
public struct ReportedAddress: Hashable, Sendable {
    /// The maximum length of an address as text, which is that of IPv6 with embedded IPv4.
    public static let limitBytes = 45

    /// The member's ID.
    public let member: NodeID
    /// The boot ID of the reporting process, kept because a restart may change the address.
    public let bootID: UInt64
    /// The numeric address; empty if the member has reported none.
    public let address: String

    /// Creates an entry, replacing `address` with an empty string if it is not a numeric address.
    public init(member: NodeID, bootID: UInt64, address: String) {
        self.member = member
        self.bootID = bootID
        self.address =
            NodeAddress.isNumeric(address) && address.utf8.count <= Self.limitBytes ? address : ""
    }
}

extension NodeAddress {
    /// Returns true if `host` looks like a numeric IP address rather than a host name.
    public static func isNumeric(_ host: String) -> Bool {
        let isIPv6 = host.utf8.contains(UInt8(ascii: ":"))
        guard isIPv6 || host.utf8.count(where: { $0 == UInt8(ascii: ".") }) == 3 else {
            return false
        }
        return host.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."): true
            case UInt8(ascii: ":"), UInt8(ascii: "a")...UInt8(ascii: "f"),
                UInt8(ascii: "A")...UInt8(ascii: "F"):
                isIPv6
            default: false
            }
        }
    }
}

/// An entry in the node list that is sent to clients.
public struct ClientNode: Hashable, Sendable {
    /// The address that the node advertises.
    public var advertised: NodeAddress
    /// The node's IP address, or its host name if the IP address is unknown.
    public var address: String

    /// Creates a node.
    public init(_ place: NodeAddress, address: String) {
        (self.advertised, self.address) = (place, address)
    }
}

extension Topology {
    /// The nodes that clients may connect to.
    ///
    /// Under ketama, clients place keys using this list, so members that own no keys are left out.
    /// With other placements, only near members are left out.
    public var clientNodes: [ClientNode] { clientNodes(withNear: false) }

    private func clientNodes(withNear: Bool) -> [ClientNode] {
        var told: [NodeID: ReportedAddress] = [:]
        for address in reportedAddresses where !address.address.isEmpty {
            told[address.member] = address
        }
        let listed = members.filter {
            $0.weight > 0 || !placement.clientsComputeOwners && (withNear || !$0.isNear)
        }
        return listed.map { member in
            let host = member.client.host
            guard !NodeAddress.isNumeric(host), let known = told[member.id],
                known.bootID == member.bootID
            else { return ClientNode(member.client, address: host) }
            return ClientNode(member.client, address: known.address)
        }
    }

    /// Returns the topology of the next epoch with these member addresses.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func withReportedAddresses(_ addresses: [ReportedAddress]) throws(PlacementError)
        -> Topology
    {
        var next = try inNextEpoch()
        next.reportedAddresses = addresses
        next.numberClientList(after: self)
        return next
    }

    /// Assigns the client node list a new version number if the list differs from the one in
    /// `former`.
    ///
    /// The number is the latest start time of any member, plus one for each other change. It
    /// therefore keeps increasing even if all nodes are wiped and form a new cluster that knows
    /// nothing about this one.
    ///
    /// Near members are included in the comparison, so that a stored log gives the same numbers as
    /// when it was written.
    mutating func numberClientList(after former: Topology?) {
        guard let former else { return clientListNumber = latestStart }
        guard former.members != members || former.reportedAddresses != reportedAddresses,
            former.clientNodes(withNear: true) != clientNodes(withNear: true)
        else { return }
        clientListNumber = min(max(former.clientListNumber + 1, latestStart), Self.clientListLimit)
    }

    /// The highest node list version, since many clients parse it as a signed 32-bit integer.
    static let clientListLimit = UInt64(Int32.max)

    /// The start time of the most recently started member, converted to a node list version.
    ///
    /// The time comes from the member's boot ID, which is its start time.
    var latestStart: UInt64 {
        Self.listNumber(atUnixMilliseconds: members.map(\.bootID).max() ?? 0)
    }

    /// Converts a time to a node list version, which counts half seconds since the start of 2026.
    ///
    /// Nodes that start together change the list several times a second, and a cluster that is
    /// recreated soon afterwards must still get a higher number. Whole seconds would be too coarse
    /// for that, and smaller units would reach the limit before 2060.
    public static func listNumber(atUnixMilliseconds date: UInt64) -> UInt64 {
        let first: UInt64 = 1_767_225_600_000
        return min((max(date, first) - first) / 500, clientListLimit)
    }
}

// Protobuf encoding; the schema is ReportedAddress in proto/topology.proto.
extension ReportedAddress: ProtobufMessage {
    package static var blank: Self { Self(member: NodeID(0), bootID: 0, address: "") }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var (member, bootID, address) = (member, bootID, address)
        try fields.id(1, &member)
        try fields.varint(2, &bootID)
        try fields.string(3, &address, limit: Self.limitBytes)
        if !fields.isWriting { self = Self(member: member, bootID: bootID, address: address) }
    }
}
