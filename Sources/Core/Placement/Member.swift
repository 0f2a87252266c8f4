// Describes a node as it appears in the cluster's routing table.
public import Primitives

/// The address of a listening node.
public struct NodeAddress: Hashable, Sendable {
    /// A host name or a numeric address, as advertised to others.
    public var host: String
    /// The port, 1 through 65535.
    public var port: Int

    /// Creates an address.
    public init(host: String, port: Int) {
        self.host = host
        self.port = port
    }
}

extension NodeAddress {
    /// The address as `HOST:PORT`, with an IPv6 host in brackets.
    public var text: String {
        host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// Parses `HOST:PORT`, returning nil for any other text.
    public init?(text: String) {
        guard let colon = text.lastIndex(of: ":"),
            let port = Int(text[text.index(after: colon)...]), (1...65_535).contains(port)
        else { return nil }
        var host = text[..<colon]
        if host.first == "[", host.last == "]" { host = host.dropFirst().dropLast() }
        guard !host.isEmpty else { return nil }
        self.init(host: String(host), port: port)
    }
}

/// A cluster member, with everything that placement and other nodes need to know about it.
public struct Member: Hashable, Sendable {
    /// The ID that identifies the member in messages and overrides.
    public var id: NodeID
    /// The member's unique name, which is hashed to place its virtual nodes.
    public var name: String
    /// The boot ID of the node's process.
    ///
    /// A restart loses the node's items, unless the new process inherits them (see `heirOf`).
    public var bootID: UInt64
    /// The boot ID of the previous process whose items this process inherited, or 0 if there is
    /// none.
    public var heirOf: UInt64 = 0
    /// True if this process took over its predecessor's connections in time, so that its address
    /// never closed.
    public var restartedInPlace = false
    /// The member's share of the keys relative to other members; with weight 0 it owns nothing.
    public var weight: Int
    /// The member's failure domain; replicas and hot-key copies go to other zones first.
    public var zone: String
    /// The address for clients.
    ///
    /// Tables need one for every member, so one without a TCP port for clients repeats ``peer``.
    public var client: NodeAddress
    /// The address for other nodes.
    public var peer: NodeAddress
    /// The address of the member's admin pages, if it serves them.
    public var http: NodeAddress?
    /// True for a near node that joined as a member, up to 0.5.0 (`Earlier/NearMembers.swift`).
    public var isNear = false
    /// The newest protocol version that the member supports.
    ///
    /// It is 0 for older releases, which do not report a version.
    public var protocolVersion: UInt16 = 0

    /// Creates a member, deriving its ID from its name unless `id` is given.
    public init(
        name: String, id: NodeID? = nil, bootID: UInt64 = 1, weight: Int = 1,
        zone: String = "", client: NodeAddress, peer: NodeAddress, http: NodeAddress? = nil
    ) {
        self.id = id ?? Self.id(ofName: name)
        self.name = name
        self.bootID = bootID
        self.weight = weight
        self.zone = zone
        self.client = client
        self.peer = peer
        self.http = http
    }

    /// Returns the ID for a name, which is the name's hash and is the same on every node.
    public static func id(ofName name: String) -> NodeID {
        NodeID(KeyHash(of: Array(name.utf8).span.bytes).value)
    }
}

extension Member {
    /// Returns true if the two members are equal, ignoring ``isNear``, ``heirOf``,
    /// ``restartedInPlace`` and ``protocolVersion``.
    ///
    /// Older releases do not know those fields. A change in them alone must not create a new
    /// routing table, because old and new nodes must derive the same epochs from the Raft log.
    public func isSame(as other: Member) -> Bool {
        var other = other
        (other.isNear, other.heirOf, other.protocolVersion) = (isNear, heirOf, protocolVersion)
        other.restartedInPlace = restartedInPlace
        return self == other
    }

    /// The maximum length of a name, a zone or a host.
    public static let textLimit = 255
    /// The maximum weight, which gives a member 16,000 ring points at the default of 160 per unit.
    public static let weightLimit = 100

    /// Returns true if `text` can appear unquoted in lists, logs and `config get cluster`.
    ///
    /// It must be graphic ASCII without `|`, which `config get cluster` uses as a separator.
    static func isPlain(_ text: String) -> Bool {
        text.utf8.count <= textLimit
            && text.utf8.allSatisfy { (0x21...0x7E).contains($0) && $0 != UInt8(ascii: "|") }
    }

    /// Checks that the name, zone, weight and addresses are valid.
    func check() throws(PlacementError) {
        guard !name.isEmpty, Self.isPlain(name) else { throw .invalidName(name) }
        guard Self.isPlain(zone) else { throw .invalidName(zone) }
        guard (0...Self.weightLimit).contains(weight) else {
            throw .weightOutOfRange(server: name, weight: weight, limit: Self.weightLimit)
        }
        try client.check(of: name)
        try peer.check(of: name)
        try http?.check(of: name)
    }
}

extension NodeAddress {
    /// Checks that the host and port are valid.
    fileprivate func check(of server: String) throws(PlacementError) {
        guard !host.isEmpty, Member.isPlain(host) else { throw .invalidName(host) }
        guard (1...65_535).contains(port) else { throw .portOutOfRange(server: server, port: port) }
    }
}
