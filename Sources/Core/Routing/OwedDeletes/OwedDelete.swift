// An owed delete in the form in which it outlives its process.
package import Primitives

/// A delete or flush that one process passes on to the next, in a file or in a restart in place.
public struct OwedDelete: Hashable, Sendable {
    /// The key, or the prefix of a flush.
    public var key: [UInt8]
    /// True if only the item with ``cas`` is removed.
    var hasCondition = false
    var cas: UInt64 = 0
    /// True if nothing is removed should the key turn out to be backed up.
    var sparesBackedUp = false
    var isFlush = false
    /// The ``MachineClock/id`` of the clock that ``since`` is from; 0 if the time is unknown.
    var clock: UInt64 = 0
    /// The time after which an item must have been written to be spared, in nanoseconds.
    var since: UInt64 = 0

    private var timeless: Self {
        var delete = self
        (delete.clock, delete.since) = (0, 0)
        return delete
    }

    /// Returns both lists with each of the first one's deletes once, as a repeat spares no item.
    package static func merge(_ listed: [Self], _ saved: [Self]) -> [Self] {
        let known = Set(listed.map(\.timeless))
        return listed + saved.filter { !known.contains($0.timeless) }
    }
}

extension OwedDelete: ProtobufMessage {
    package static var blank: Self { Self(key: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &key, limit: 255)
        try fields.bool(2, &hasCondition)
        try fields.varint(3, &cas)
        try fields.bool(4, &sparesBackedUp)
        try fields.bool(5, &isFlush)
        try fields.varint(6, &clock)
        try fields.varint(7, &since)
        try fields.require(1)
    }
}

/// The clock that all processes of a machine share until it reboots.
public struct MachineClock: Sendable {
    /// A number that differs for each boot of each machine; 0 if it is not known.
    let id: UInt64
    /// The clock's reading when this process's clock was 0, in nanoseconds.
    let origin: Int64

    /// Creates the description of a machine's clock.
    public init(id: UInt64, origin: Int64) { (self.id, self.origin) = (id, origin) }
}
