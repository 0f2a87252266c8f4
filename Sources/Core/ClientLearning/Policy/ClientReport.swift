// The leader's findings about the clients, which it sends to every node.
public import Placement
public import Primitives

/// The cluster's progress in following its clients, or the reason why it does nothing.
public enum FollowState: UInt8, CaseIterable, Sendable {
    /// No keys have been sampled.
    case noTraffic = 1
    /// Too few keys have been sampled yet.
    case learning
    /// No rule explains where the keys arrive.
    case noRule
    /// The clients use one node only.
    case oneNode
    /// A member is down or has just come back, so learning is paused.
    case outage
    /// The rule predicts too few keys.
    case lowScore
    /// Following would save hardly any hops.
    case noGain
    /// A member would get too many keys.
    case unbalanced
    /// A member that is down would lose its homes.
    case absent
    /// A member that is running would lose its homes.
    case unlisted
    /// The follow mode is `observe`.
    case observing
    /// The last crossing was too recent.
    case recentCrossing = 13
    /// The proposal is better, but has not been so for long enough.
    case confirming
    /// The leader is asking the cluster to adopt the proposal.
    case adopting
    /// A crossing is in progress.
    case crossing
    /// The table fits the clients.
    case following
    /// The follow mode is `off`, so nothing is sampled.
    case off
    /// The table fitted the clients, but their latest requests arrive elsewhere.
    case changing
}

/// A summary of what the leader knows about the clients; it has no key, but may have prefixes.
public struct ClientReport: Equatable, Sendable {
    /// The traffic of one member's clients.
    public struct Traffic: Equatable, Sendable {
        /// The member.
        public var member = NodeID(0)
        /// The keys per second that its clients ask for.
        public var keyRate = 0
        /// The number of these that it forwards.
        public var forwardedRate = 0
        /// The share of the keys that it would be the home of, in thousandths.
        public var homePerMille = 0
    }

    /// The highest count or rate on the wire, so that sums cannot overflow.
    static let countLimit = 1 << 40
    /// The maximum number of members in a report.
    static let memberLimit = 1_024

    /// The number of keys per second that each node should sample.
    public var quota = ClientSample.keyLimit
    /// The progress, or the reason why nothing is done.
    public var state = FollowState.noTraffic
    /// The member that the state is about, if any.
    public var member: NodeID?
    /// The seconds until the state ends, or 0 if that is not known.
    public var waitSeconds = 0
    /// The clients' function; without rules if none is known.
    public var function = PositionFunction.xxh3
    /// The number of different keys that the leader remembers.
    public var sampledKeys = 0
    /// The share of different keys whose node the function predicts, in thousandths.
    public var scorePerMille: Int?
    /// The share of requests that would take one hop if it were followed, in thousandths.
    public var expectedPerMille: Int?
    /// True if the clients list servers that are not members, in place of some members.
    public var listsOtherServers = false
    /// True if each key arrives at one member only, although no rule explains which.
    public var hidesRule = false
    /// The members whose clients have sent requests.
    public var traffic: [Traffic] = []

    /// Creates the report of a leader that has no samples.
    public init() {}
}

// In Protobuf's wire format; the schema is ClientReport in proto/clients.proto.
extension ClientReport: ProtobufMessage {
    package static var blank: Self {
        var report = Self()
        report.quota = 0
        return report
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &quota, limit: ClientSample.keyLimit)
        try fields.code(2, &state)
        try fields.id(3, &member)
        try fields.int(4, &waitSeconds, limit: Self.countLimit)
        try fields.part(5, &function)
        try fields.int(6, &sampledKeys, limit: Self.countLimit)
        try fields.count(7, &scorePerMille)
        try fields.count(8, &expectedPerMille)
        try fields.bool(9, &listsOtherServers)
        try fields.bool(10, &hidesRule)
        try fields.parts(11, &traffic, limit: Self.memberLimit)
    }
}

extension ClientReport.Traffic: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &member)
        try fields.int(2, &keyRate, limit: ClientReport.countLimit)
        try fields.int(3, &forwardedRate, limit: ClientReport.countLimit)
        try fields.int(4, &homePerMille, limit: 1_000)
    }
}
