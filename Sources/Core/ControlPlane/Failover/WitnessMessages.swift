// The messages of the fast failover; the schemas are in proto/control.proto.

import Placement
package import Primitives

/// An owner's request to a witness for the short lease.
public struct WitnessRequest: Equatable, Sendable {
    /// The owner's clock at sending, in nanoseconds; its short lease counts from this time.
    public var clock: Int64
    /// The epoch installed on all of the owner's event loops.
    var installedEpoch: UInt64
    /// The epoch that began the list of witnesses which the owner obeys.
    package var listEpoch: UInt64
    /// True if the request and its answer travel over TCP, because datagrams got no answer.
    var isOverStream = false
}

/// A witness's answer to a ``WitnessRequest``.
public struct WitnessAnswer: Equatable, Sendable {
    /// The `clock` of the request.
    public var clock: Int64
    /// The boot ID of the owner that asked.
    package var bootID: UInt64
    /// True if the answer counts towards the short lease.
    package var isGranted = false
    /// The epoch in which the owner was removed early, if it has not installed that; else 0.
    var removalEpoch: UInt64 = 0
    /// As in the request.
    var isOverStream = false
}

/// A witness's findings, which its lease requests carry to the leader.
public struct Testimony: Equatable, Sendable {
    /// The epoch of the table that lists the accused processes and their witnesses.
    package var epoch: UInt64
    /// The members that have obeyed the list, and then fallen silent.
    package var accused: [NodeID]
    /// The epoch of the early removal whose member has no lease from this witness; 0 for none.
    package var confirmedEpoch: UInt64
}

extension WitnessRequest: ProtobufMessage {
    package static var blank: Self { Self(clock: 0, installedEpoch: 0, listEpoch: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &clock)
        try fields.varint(2, &installedEpoch)
        try fields.varint(3, &listEpoch)
        try fields.bool(4, &isOverStream)
    }
}

extension WitnessAnswer: ProtobufMessage {
    package static var blank: Self { Self(clock: 0, bootID: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &clock)
        try fields.varint(2, &bootID)
        try fields.bool(3, &isGranted)
        try fields.varint(4, &removalEpoch)
        try fields.bool(5, &isOverStream)
    }
}

extension Testimony: ProtobufMessage {
    package static var blank: Self { Self(epoch: 0, accused: [], confirmedEpoch: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &epoch)
        try fields.ids(2, &accused, limit: HashRing.memberLimit)
        try fields.varint(3, &confirmedEpoch)
    }
}
