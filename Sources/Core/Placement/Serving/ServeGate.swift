// Decides for every key in a cluster whether to serve it locally, forward it or refuse it.
//
// An event loop uses the same table, lease and clock reading for a whole iteration, and takes them
// after the iteration's last `recv`. However long the iteration takes, its commands count as
// executed at that moment, because all of them had been received and no reply had been sent.
public import Primitives

/// Decides whether an event loop serves, forwards or refuses a key.
///
/// It holds the loop's routing table, and the serve lease as of the start of the current iteration.
public struct ServeGate: Sendable {
    /// The action to take on a request for a key.
    public enum Verdict: Equatable, Sendable {
        /// This node owns the key and may serve it. Items with a version below `notBefore` are
        /// misses.
        case serve(notBefore: Version)
        /// This node owns the key, but has no valid serve lease.
        case withhold
        /// This node owns the key and has no valid serve lease, but may answer plain reads because
        /// the cluster is configured to allow stale values.
        case stale(notBefore: Version)
        /// This node owns the key but cannot serve it yet, because the previous owner may still be
        /// serving it or has not delivered its last writes, or the short lease is being renewed.
        case unsettled
        /// Another member owns the key; the value is its index in the topology.
        case forward(Int)
    }

    /// The reason why a request forwarded by another node is refused.
    public enum Refusal: UInt8, Sendable {
        /// The sender has a newer routing table, which this node must install first.
        case behind = 1
        /// The deadline has passed, so the sender has stopped waiting for the reply.
        case expired
        /// Another node owns the key.
        case moved
        /// This node owns the key, but must not serve it now.
        case withheld
        /// This node owns the key, but the previous owner may still be serving it.
        case unsettled
        /// A later command on the key has been executed, so this one must fail.
        ///
        /// Older releases treat any reason that they do not know in that way.
        case overtaken
        /// The request was executed, but the backup node has not confirmed the key's state.
        case unconfirmed
        /// The request repeats a write, and this node cannot tell what became of the first attempt.
        case inDoubt
        /// The reply is larger than the read allows; its size precedes the request's text.
        case tooLarge = 32
        /// The key is about to change, and the read has asked to be returned in that case.
        case changing
    }

    /// The routing table.
    public let table: RoutingTable
    /// The most recent epoch in which this node acquired one of its arcs.
    @usableFromInline let newestOwnEpoch: UInt64
    /// The oldest epoch under which other nodes may have sent a request that is executed.
    @usableFromInline let oldestRequestEpoch: UInt64
    @usableFromInline var isHeld = false
    /// True if the short lease has just lapsed, so that commands should wait for its renewal.
    public private(set) var isRenewing = false
    @usableFromInline var settled: UInt64 = 0
    @usableFromInline var delivered: UInt64 = 0
    /// True if this node may serve all keys that it owns.
    public private(set) var servesAll = false

    /// True if, moreover, each arc has one minimum version.
    @usableFromInline var isPlain = false
    @usableFromInline let servesStale: Bool
    private let hasWitnesses: Bool
    /// The longest time by which a serve lease outlasts a short lease.
    private static var longestLapse: Interval { .milliseconds(1_300) }

    /// Creates a gate for `table`.
    ///
    /// The gate allows no key to be served until ``begin(_:at:)`` is called.
    public init(_ table: RoutingTable) {
        self.table = table
        newestOwnEpoch = table.newestOwnEpoch
        servesStale = table.topology.ring.servesStale
        let witnesses = table.topology.witnesses
        hasWitnesses = !witnesses.nodes.isEmpty
        oldestRequestEpoch =
            table.ownIndex.map { witnesses.removalEpoch(of: table.topology.members[$0].id) } ?? 0
    }

    /// Records the state of the serve lease at the start of an event loop iteration.
    public mutating func begin(_ lease: ServeLease, at now: Instant) {
        isHeld = now < lease.end
        settled = lease.settled
        delivered = lease.delivered
        servesAll = isHeld && newestOwnEpoch <= settled && table.awaitedHandOff <= delivered
        isPlain = servesAll && table.backups == nil
        isRenewing = !isHeld && hasWitnesses && lease.hasLapsed(within: Self.longestLapse, at: now)
    }

    /// Decides whether to serve, forward or refuse a key, given its precomputed hash.
    public func verdict(_ key: RawSpan, _ hash: KeyHash) -> Verdict {
        withUnsafePointer(to: self) { Self.verdict($0, key, hash) }
    }

    /// Like ``verdict(_:_:)``, but takes a pointer to the gate.
    ///
    /// An instance method would copy the gate and retain every part of its table, which costs 10 %
    /// of the CPU time of a pipelined read.
    @inlinable
    public static func verdict(
        _ gate: UnsafePointer<ServeGate>, _ key: RawSpan, _ hash: KeyHash
    ) -> Verdict {
        let route = Self.route(gate, key, hash)
        guard Int(route.owner) == gate.pointee.table.ownIndex else {
            return .forward(Int(route.owner))
        }
        let record = gate.pointee.table.records[Int(route.arc)]
        guard !gate.pointee.isPlain else { return .serve(notBefore: record.minVersion) }
        // The previous owner sends its last writes only after it has stopped serving the arc, so
        // the arc is safe to serve once they have arrived.
        let isFree =
            record.isAwaited
            ? gate.pointee.table.awaitedHandOff <= gate.pointee.delivered
                && gate.pointee.table.backups?.awaitsEndOfHandOff(key) != true
            : UInt64(record.epoch) <= gate.pointee.settled
        guard isFree else { return .unsettled }
        let lowest =
            gate.pointee.table.backups?.minVersion(
                of: key, arc: route.arc, ordinary: record.minVersion) ?? record.minVersion
        if gate.pointee.isHeld { return .serve(notBefore: lowest) }
        if gate.pointee.servesStale { return .stale(notBefore: lowest) }
        return gate.pointee.isRenewing ? .unsettled : .withhold
    }

    /// Returns the lowest version with which this node may answer a read as the key's backup node.
    ///
    /// Returns nil unless it has that role and a serve lease.
    public func backupBound(_ key: RawSpan, _ hash: KeyHash) -> Version? {
        guard isHeld, let role = table.backup(of: key, hash)?.reader, let own = table.ownIndex,
            role.node == table.topology.members[own].id
        else { return nil }
        return max(role.bound, table.minVersion(of: key, hash))
    }

    /// Returns the lowest version of a key that may be served, regardless of which node owns it.
    public func notBefore(_ key: RawSpan, _ hash: KeyHash) -> Version {
        table.minVersion(of: key, hash)
    }

    /// Returns the arc and the owner of a key.
    ///
    /// The gate is passed by pointer to avoid copying it and retaining its table.
    @inlinable
    public static func route(
        _ gate: UnsafePointer<ServeGate>, _ key: RawSpan, _ hash: KeyHash
    ) -> RoutingTable.Route {
        gate.pointee.table.isByHash ? route(gate, at: hash.value) : otherRoute(gate, key, hash)
    }

    @inlinable @inline(__always)
    static func route(_ gate: UnsafePointer<ServeGate>, at position: UInt64) -> RoutingTable.Route {
        var place = gate.pointee.table.index.start(position)
        while gate.pointee.table.slots[place].end < position { place &+= 1 }
        return gate.pointee.table.slots[place].route
    }

    /// Returns the arc and the owner of a key whose position is not its hash.
    @usableFromInline @inline(never)
    static func otherRoute(
        _ gate: UnsafePointer<ServeGate>, _ key: RawSpan, _ hash: KeyHash
    ) -> RoutingTable.Route {
        guard let position = gate.pointee.table.placement.position(of: key, hash) else {
            return gate.pointee.table.slots[gate.pointee.table.ranges.index(ofKey: key)].route
        }
        return route(gate, at: position)
    }

    /// Returns the reason to refuse a forwarded request, or nil if it may proceed.
    ///
    /// `epoch` is the epoch of the sender's routing table, and `deadline` is the latest time to
    /// execute the request. An older epoch is no reason to refuse, because this node checks the
    /// key's owner in its own table. But after an early removal, the senders have given up their
    /// older requests.
    @inlinable @inline(__always)
    public func refusal(epoch: UInt64, deadline: Instant, at now: Instant) -> Refusal? {
        if epoch > table.epoch { return .behind }
        if deadline < now { return .expired }
        return epoch < oldestRequestEpoch ? .moved : nil
    }
}
