// The JSON of `kiln members` and `kiln ring`, which a standalone node gives as a cluster of one.
package import Primitives

/// The beginning of every answer about a cluster; the defaults are a standalone node's.
package struct ClusterHeader {
    var cluster = ""
    var epoch: UInt64 = 0
    var leader: String?

    package init() {}

    var json: JSONText {
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("cluster", cluster)
        json.add("epoch", Int(clamping: epoch))
        json.add("leader", optional: leader)
        return json
    }
}

/// The answer to `kiln members`.
package struct MemberListing {
    /// One member; the defaults are a standalone node's.
    package struct Entry {
        let name, client, http: String
        let version: String?
        var state = "alive"
        var isInRing = true
        var peer = ""
        var zone = ""
        var weight = 1
        var isVoter = false
        var bootID: UInt64 = 0
        var weightInForce: Int? = 1
        var setWeight: Int?
        var isDraining = false
        var quarantineSeconds = 0
        /// True for a near member of 0.5.0.
        var isNear = false
        var awaitsClients = false

        package init(name: String, client: String, http: String, version: String?) {
            self.name = name
            self.client = client
            self.http = http
            self.version = version
        }

        fileprivate var json: JSONText {
            var json = JSONText()
            json.add("name", name)
            json.add("state", state)
            json.add("in_ring", isInRing)
            json.add("client", client)
            json.add("peer", peer)
            json.add("http", http)
            json.add("zone", zone)
            json.add("version", optional: version)
            json.add("weight", weight)
            json.add("voter", isVoter)
            json.add("incarnation", Int(clamping: bootID))
            json.add("weight_in_force", optional: weightInForce)
            json.add("set_weight", optional: setWeight)
            json.add("draining", isDraining)
            json.add("trial_s", quarantineSeconds)
            if isNear { json.add("near", true) }
            if awaitsClients { json.add("awaits_clients", true) }
            return json
        }
    }

    private let members: [Entry]
    var header = ClusterHeader()
    var hasMajority = true
    var silentVoters: [String] = []
    var remedy: String?
    var failover: FailoverReport?
    /// The near nodes.
    var guests: [JSONText] = []

    package init(_ members: [Entry]) { self.members = members }

    package var json: JSONText {
        var json = header.json
        json.add("members", members.map(\.json))
        if !guests.isEmpty { json.add("near_nodes", guests) }
        json.add("has_majority", hasMajority)
        json.add("silent_voters", silentVoters)
        json.add("remedy", optional: remedy)
        if let failover {
            var timing = JSONText()
            failover.add(to: &timing)
            json.add("failover", timing)
        }
        return json
    }
}

/// The answer to `kiln ring`.
package struct RingListing {
    /// One member's part of the keys; the defaults are a standalone node's.
    package struct Share {
        let name: String
        var weight = 1
        var zone = ""
        var arcs = 1
        var share = 1.0

        package init(of name: String) { self.name = name }

        fileprivate var json: JSONText {
            var json = JSONText()
            json.add("name", name)
            json.add("weight", weight)
            json.add("zone", zone)
            json.add("arcs", arcs)
            json.add("share", share)
            return json
        }
    }

    private let shares: [Share]
    var header = ClusterHeader()
    var placement = "none"
    /// The position function in use, and the next one; nil on a standalone node.
    var functions: (current: String, next: String?)?
    var virtualNodes = 0
    var arcs = 1
    var overrides = 0
    var replicatedArcs = 0

    package init(_ shares: [Share]) { self.shares = shares }

    package var json: JSONText {
        var json = header.json
        json.add("placement", placement)
        if let functions {
            json.add("function", functions.current)
            json.add("crossing", optional: functions.next)
        }
        json.add("virtual_nodes", virtualNodes)
        json.add("arcs", arcs)
        json.add("overrides", overrides)
        json.add("replicated_arcs", replicatedArcs)
        json.add("members", shares.map(\.json))
        return json
    }
}
