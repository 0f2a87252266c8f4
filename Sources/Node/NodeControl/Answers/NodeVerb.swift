// The list of all `kiln <verb>` requests that a node accepts on its client port.
internal import MemcacheProtocol
internal import HotKeys
internal import MemcacheProtocol

/// A query or command that a node accepts.
package struct NodeVerb: Equatable {
    /// The clients that may use a verb.
    package enum Access {
        /// Every client that may read statistics.
        case anybody
        /// Trusted users of the node's machine, and users with the `admin` right.
        case administrators
    }

    /// The verb: one word, or two.
    package let words: [String]
    /// The arguments, as shown in usage text.
    package let arguments: String
    package let access: Access
    /// True if the verb needs a cluster, so that a standalone node cannot answer it.
    package let isOfCluster: Bool

    private init(
        _ verb: String, _ arguments: String = "", _ access: Access = .anybody,
        isOfCluster: Bool = true
    ) {
        words = verb.split(separator: " ").map(String.init)
        self.arguments = arguments
        self.access = access
        self.isOfCluster = isOfCluster
    }

    /// All verbs, in the order in which they are listed.
    package static let all = [
        NodeVerb("hotkeys", "[n=N]", isOfCluster: false),
        NodeVerb("hotkeys pin", "KEY copies=N", .administrators),
        NodeVerb("hotkeys unpin", "KEY", .administrators),
        NodeVerb("why", "KEY", isOfCluster: false), NodeVerb("top", "[n=N]", isOfCluster: false),
        NodeVerb("flush", "PREFIX*", isOfCluster: false),
        NodeVerb("usage", "[PREFIX]", isOfCluster: false),
        NodeVerb("status", isOfCluster: false),
        NodeVerb("settings", "", .administrators, isOfCluster: false),
        NodeVerb("restart", "", .administrators, isOfCluster: false),
        NodeVerb("restart status", isOfCluster: false),
        NodeVerb("restart member", "NAME", .administrators),
        NodeVerb("members"), NodeVerb("ring"), NodeVerb("ring table"),
        NodeVerb("ring locate", "KEY.."), NodeVerb("ring split", "KEY", .administrators),
        NodeVerb("clients"), NodeVerb("follow"), NodeVerb("follow on", "", .administrators),
        NodeVerb("follow observe", "", .administrators),
        NodeVerb("follow off", "", .administrators),
        NodeVerb("raft"), NodeVerb("events"), NodeVerb("locks"),
        NodeVerb("locks break", "NAME", .administrators), NodeVerb("rebalance"),
        // Restricted because computing a plan is expensive.
        NodeVerb("rebalance plan", "[drain=NAME] [weight=NAME:W]", .administrators),
        NodeVerb("rebalance pause", "", .administrators),
        NodeVerb("rebalance resume", "", .administrators),
        NodeVerb("drain", "NAME [cancel]", .administrators),
        NodeVerb("weight", "NAME W|own", .administrators),
        NodeVerb("failover"), NodeVerb("failover fast", "", .administrators),
        NodeVerb("failover patient", "", .administrators),
        NodeVerb("after-outage"), NodeVerb("after-outage auto", "", .administrators),
        NodeVerb("after-outage forget", "", .administrators),
        NodeVerb("after-outage keep", "", .administrators),
        NodeVerb("backup"), NodeVerb("backup add", "PREFIX*..", .administrators),
        NodeVerb("backup remove", "PREFIX*..", .administrators),
        // Needs only the right to delete keys, which `kiln migrate` has from any machine.
        NodeVerb("discard-absent"),
        NodeVerb("forget", "NAME", .administrators), NodeVerb("leave", "", .administrators),
        NodeVerb("leave plan", "[NAME]", .administrators),
    ]

    /// Finds the verb that a request starts with; nil if there is none.
    package init?(of request: [String]) {
        let found = Self.all.filter { request.starts(with: $0.words) }
        guard let verb = found.max(by: { $0.words.count < $1.words.count }) else { return nil }
        self = verb
    }

    /// The verb followed by its arguments.
    package var usage: String {
        (words + (arguments.isEmpty ? [] : [arguments])).joined(separator: " ")
    }

    /// The error text for an unknown verb, which lists all verbs.
    package static let known = all.map(\.usage).joined(separator: ", ") + " are known"

    /// The error text for a client that may not use this verb.
    package var refusal: String {
        "\(words.joined(separator: " ")) is for administrators: ask through 127.0.0.1 on the node's"
            + " own machine, or as a user with the right admin; on a near node's machine, be root"
            + " or the node's user"
    }

    /// Decodes a percent-encoded key; nil if it is not a valid key.
    package static func key(_ word: String) -> [UInt8]? {
        percentDecoded(word).flatMap {
            (1...ProtocolLimits.keyBytes).contains($0.count) ? $0 : nil
        }
    }
}
