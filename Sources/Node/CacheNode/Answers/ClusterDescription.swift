// Node discovery in ElastiCache's format, which many client libraries support.
internal import Glibc
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

/// The nodes that clients may connect to: a version number, then `host|address|port` per node.
struct ClusterDescription {
    /// The key that older ElastiCache clients read to get the node list.
    static let key: StaticString = "AmazonElastiCache:cluster"

    /// The version number of the node list.
    let number: UInt64
    /// The reply body, without the header line and the final line terminator.
    let text: [UInt8]

    private init(_ number: UInt64, _ nodes: [ClientNode]) {
        self.number = number
        let list = nodes.map { "\($0.advertised.host)|\($0.address)|\($0.advertised.port)" }
        text = Array("\(number)\n\(list.joined(separator: " "))\n".utf8)
    }

    /// Builds the node list for a client; fails if clients have no TCP address to connect to.
    init?(_ shared: NodeShared, for client: ConnectionPointer) {
        let hasPort = shared.listeners.contains { !$0.isUnix }
        if let cluster = shared.cluster {
            guard let topology = cluster.table.withLock({ $0 })?.topology else {
                guard hasPort else { return nil }
                // The node lists only itself until it has joined a cluster.
                let place = cluster.member.client
                self.init(1, [ClientNode(place, address: place.host)])
                return
            }
            self.init(
                topology.clientListNumber(
                    ofCluster: cluster.clusterID.load(ordering: .acquiring)),
                topology.clientNodes)
        } else {
            guard hasPort, let node = Self.loneNode(shared, as: client) else { return nil }
            let start = UInt64(clamping: shared.startedUnixSeconds) * 1_000
            self.init(max(1, Topology.listNumber(atUnixMilliseconds: start)), [node])
        }
    }

    /// Returns the address at which the client reached this standalone node.
    ///
    /// The listener's own address is not enough, because it may be a wildcard address.
    private static func loneNode(
        _ shared: NodeShared, as client: ConnectionPointer
    ) -> ClientNode? {
        let listener = shared.listeners[client.pointee.listener]
        let near = PeerAddress(nearEndOf: client.pointee.descriptor)
        guard near.host != nil else { return nil }
        let isEveryAddress =
            listener.name.isEmpty || listener.name == "*"
            || PeerAddress(numbers: listener.name).isWildcard
        let host = isEveryAddress ? near.hostText : listener.name
        return ClientNode(NodeAddress(host: host, port: listener.port), address: near.hostText)
    }

    /// Returns true if the requested key is ElastiCache's discovery key.
    @inline(__always)
    static func isAskedFor(by start: UnsafeRawPointer, _ count: Int) -> Bool {
        count == key.utf8CodeUnitCount && isKey(start)
    }

    @inline(never)
    private static func isKey(_ start: UnsafeRawPointer) -> Bool {
        memcmp(start, key.utf8Start, key.utf8CodeUnitCount) == 0
    }

    /// Appends the node list, formatted as a cache hit.
    func append(as verb: Verb, to reply: inout ByteWriter) {
        // The list's version number serves as the CAS unique.
        let version = verb == .gets || verb == .gats ? " \(number)" : ""
        reply.append(text: "VALUE \(Self.key) 0 \(text.count)\(version)\r\n")
        reply.append(text.span.bytes)
        reply.append("\r\n")
    }
}
