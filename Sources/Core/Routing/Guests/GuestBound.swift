// A guest that has crashed comes back empty for its own clients, as a memcached would.
//
// 1. Its bound is the epoch after that of its first table, and its greeting names it.
// 2. An owner that sees a new bound starts an epoch. The guest installs no table before that one.
// 3. Owners hide older values from that guest's requests only, so nothing is discarded.
// 4. Later processes inherit the bound, because the stale values are still there.
public import Placement
package import Primitives

/// The epoch before which a guest hides values, and the facts that its next process needs.
public struct GuestBound: Equatable, Sendable {
    /// The bound between a crash and the next table.
    private static let undecided = UInt64.max

    /// The machine's boot ID while a process runs; nil after an orderly stop.
    private var runningIn: UInt64?
    /// The cluster whose epoch ``epoch`` is.
    private var cluster: UInt64 = 0
    private var epoch: UInt64 = 0

    /// Creates the record of a machine on which no process has run.
    public init() {}

    /// The record that stands for a damaged one.
    public static var afterCrash: Self {
        var bound = Self()
        bound.epoch = undecided
        return bound
    }

    /// The bound for greetings and tables; 0 if there is none yet.
    public var value: UInt64 { followsCrash ? 0 : epoch }

    /// True from a crash until the next table.
    public var followsCrash: Bool { epoch == Self.undecided }

    /// Records the start of a process; `isInPlace` is true if it has kept the previous one's
    /// clients.
    ///
    /// A reboot has also ended the clients, so it is no crash.
    public mutating func start(machineBootID: UInt64, isInPlace: Bool) {
        if runningIn == machineBootID && !isInPlace { epoch = Self.undecided }
        runningIn = machineBootID
    }

    /// The record after an orderly stop.
    public var stopped: Self {
        var bound = self
        bound.runningIn = nil
        return bound
    }

    /// Fixes the bound by a table of `source`, and returns true if that may be the first table.
    public mutating func admits(_ topology: Topology, of source: UInt64) -> Bool {
        let applies = topology.hidesAtGuests && (followsCrash || source == cluster)
        epoch = applies ? min(epoch, topology.epoch + 1) : 0
        cluster = epoch == 0 ? 0 : source
        return epoch <= topology.addressBounds.guestLimit
    }
}

// In Protobuf's wire format; the schema is GuestBound in proto/guest.proto.
extension GuestBound: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &runningIn)
        try fields.fixed64(2, &cluster)
        try fields.varint(3, &epoch)
    }
}
