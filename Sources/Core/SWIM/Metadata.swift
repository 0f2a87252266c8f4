// The metadata that a member publishes about itself.

extension SWIMInstance {
    /// The information that a member publishes about itself.
    ///
    /// Every change to it increments the member's incarnation.
    public struct Metadata: Hashable, Sendable {
        /// The maximum total size of the metadata's strings.
        ///
        /// It is chosen so that a datagram can hold a header, one update with metadata and one
        /// update about a suspect.
        public static let limitBytes = 1_000

        /// The maximum weight; the number of virtual nodes is multiplied by the weight.
        public static let weightLimit: UInt32 = 1_000

        /// The name that the member's ``Primitives/NodeID`` is derived from.
        public var name: String
        /// The address for the membership protocol and for connections from other nodes.
        public var peer: Address
        /// The address for clients.
        public var client: Address
        /// The address of the member's admin pages.
        public var http: Address
        /// The member's zone; hot-key copies go to other zones first.
        public var zone: String
        /// The member's relative share of the ring; with weight 0 it owns nothing.
        public var weight: UInt32
        /// The IP address of the host name in ``client``, once the member has resolved it.
        public var clientIP = ""
        /// The newest peer protocol version that the member supports.
        public var protocolVersion: UInt16 = 0
        /// True for a near member of 0.5.0; this module only passes the flag on.
        public var isNear = false
        /// The boot ID of the previous process whose items the member inherited, or 0 if there is
        /// none.
        public var heirOf: UInt64 = 0
        /// True if the member only joins existing clusters, so others must not wait for it to
        /// create one.
        public var onlyJoins = false
        /// The member's release, as major * 1,000,000 + minor * 1,000 + patch.
        public var release: UInt32 = 0

        /// Creates a member's metadata.
        public init(
            name: String, peer: Address, client: Address = "", http: Address = "",
            zone: String = "", weight: UInt32 = 1
        ) {
            self.name = name
            self.peer = peer
            self.client = client
            self.http = http
            self.zone = zone
            self.weight = weight
        }

        /// Checks the metadata against the limits that other members enforce.
        ///
        /// - Throws: ``SWIMError/metadata(field:count:limit:)`` for the first field that exceeds
        ///   its limit.
        public func validate() throws(SWIMError) {
            try Self.check("peer", peer.text.utf8.count, Address.limitBytes)
            try Self.check("client", client.text.utf8.count, Address.limitBytes)
            try Self.check("http", http.text.utf8.count, Address.limitBytes)
            try Self.check("weight", Int(weight), Int(Self.weightLimit))
            try Self.check("texts", textBytes, Self.limitBytes)
        }

        private static func check(
            _ field: String, _ count: Int, _ limit: Int
        ) throws(SWIMError) {
            guard count <= limit else {
                throw .metadata(field: field, count: count, limit: limit)
            }
        }

        var textBytes: Int {
            name.utf8.count + peer.text.utf8.count + client.text.utf8.count
                + http.text.utf8.count + zone.utf8.count + clientIP.utf8.count
        }
    }
}
