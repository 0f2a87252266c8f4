// What a guest keeps for its next start, when none of `--servers` may be a member any more.
package import Placement
package import Primitives

/// The cluster that a guest has used last, and some of its members.
package struct KnownCluster: Equatable, Sendable {
    /// The format that this release writes and reads.
    package static let currentFormat = 1
    /// The most members that are kept; a start needs only one of them.
    static let memberLimit = 16
    /// The most servers that a record may list, which is as many as a cluster has members.
    private static let serverLimit = 1_024

    package var format = 0
    package var cluster: UInt64 = 0
    /// The guest's `--servers`, and those of them at which the cluster has answered.
    var servers: [NodeAddress] = []
    var ownServers: [NodeAddress] = []
    /// The client addresses of members that `servers` does not list.
    package var members: [NodeAddress] = []
    /// The prefixes of the backed-up keys, whose reads wait for the first table.
    package var backups: [[UInt8]] = []

    /// Returns true if the record was written with these servers.
    ///
    /// An operator who changes the list may mean another cluster.
    package func applies(to servers: [NodeAddress]) -> Bool { Set(servers) == Set(self.servers) }

    /// Returns the membership with which a process starts.
    package func membership(servers: [NodeAddress]) -> GuestMembership {
        let own = servers.indices.filter { ownServers.contains(servers[$0]) }
        return GuestMembership(servers: servers.count, previous: cluster, answeredAt: Set(own))
    }
}

extension KnownCluster {
    /// Describes a cluster that has answered at the servers with the indexes `answeredAt`.
    package init(_ cluster: UInt64, members: [Member], servers: [NodeAddress], answeredAt: [Int]) {
        let others = members.filter { !$0.isNear && !servers.contains($0.client) }
        self.init(
            format: Self.currentFormat, cluster: cluster, servers: servers,
            ownServers: answeredAt.map { servers[$0] },
            members: others.prefix(Self.memberLimit).map(\.client))
    }
}

// In Protobuf's wire format; the schema is KnownCluster in proto/guest.proto.
extension KnownCluster: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &format)
        try fields.fixed64(2, &cluster)
        try fields.parts(3, &servers, limit: Self.serverLimit)
        try fields.parts(4, &ownServers, limit: Self.serverLimit)
        try fields.parts(5, &members, limit: Self.memberLimit)
        try fields.bytes(6, &backups, limit: BackupList.limit, length: BackupList.prefixLimit)
    }
}
