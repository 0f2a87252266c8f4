// Extends an address's bound for the clients that still avoided it when another address reopened.
//
// Such a client has stored this address's keys through the other one, and has dropped writes when
// that closed too. A restarted memcached holds nothing for an application that has not asked it
// yet. So hiding what precedes a group's first request costs no item that was stored through it.
internal import DataPlane
internal import Placement
package import Primitives

/// For each group of keys, the epoch before which a reopened address hides its own values.
///
/// Keys with the same first four bytes form a group, which stands for an application. The group's
/// first request at the address fixes its bound at the cluster's newest address bound. Groups that
/// share a slot get the earlier bound, so they hide less and never more.
public struct GroupBounds: Equatable, Sendable {
    private static let slotBits: UInt32 = 10
    static var slotCount: Int { 1 << slotBits }

    /// The address bound to which ``slots`` belong.
    private var reopening: UInt64 = 0
    /// Each slot's bound, or 0 before its first request; empty until the address reopens.
    private var slots: [UInt64] = []

    /// Creates a record without any request.
    public init() {}

    /// Returns the slot of a key's group.
    @inline(__always)
    static func slot(of key: UnsafeRawBufferPointer) -> Int {
        let group = key.count < 4 ? 0 : key.loadUnaligned(as: UInt32.self)
        return Int((group &* 0x9E37_79B1) &>> (32 &- slotBits))
    }

    /// Records a request at an address whose bound is `own`, and returns the bound of its slot.
    mutating func noteRequest(_ slot: Int, own: UInt64, newest: UInt64) -> UInt64 {
        if own > reopening {
            (reopening, slots) = (own, Array(repeating: 0, count: Self.slotCount))
        }
        guard own == reopening, slot < slots.count else { return own }
        if slots[slot] == 0 { slots[slot] = max(own, newest) }
        return slots[slot]
    }

    /// Returns the bound of a slot, or 0 before its first request.
    func bound(of slot: Int) -> UInt64 { slot < slots.count ? slots[slot] : 0 }
}

extension GroupBounds: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &reopening)
        try fields.fixed64s(2, &slots, limit: Self.slotCount)
    }
}

extension ClusterRouter {
    /// Returns the epoch before which the address of a member or a guest hides values.
    @inline(never)
    func addressBound(ofSender sender: NodeID) -> UInt64 {
        guard let bounds = gate?.pointee.table.topology.addressBounds else { return 0 }
        guard let own = guests.bounds[sender] else { return bounds.epoch(of: sender) }
        return min(own, bounds.guestLimit)
    }

    /// Empties the loop's copy of the ``GroupBounds``, because the address's bound has changed.
    mutating func resetGroupBounds() {
        outages.groupBounds?.deallocate()
        outages.groupBounds = ownBound == 0 ? nil : .allocate(capacity: GroupBounds.slotCount)
        outages.groupBounds?.initialize(repeating: 0, count: GroupBounds.slotCount)
    }

    /// Records that a client has asked this address for a key; no shard may be locked.
    @inline(__always)
    func noteGroup(of key: UnsafeRawBufferPointer) {
        guard let bounds = outages.groupBounds else { return }
        let slot = GroupBounds.slot(of: key)
        if bounds[slot] == 0 { bounds[slot] = fixBound(of: slot) }
    }

    @inline(never)
    private func fixBound(of slot: Int) -> UInt64 {
        let own = ownBound
        var newest = gate?.pointee.table.topology.addressBounds.newestOfMembers ?? 0
        // A shard that still issues versions of an earlier epoch would hide the group's own writes.
        if newest > own { host.forEach { newest = min(newest, $0.epoch) } }
        return host.useOutageLedger { $0.groups.noteRequest(slot, own: own, newest: newest) }
    }

    /// Returns the bound of a key's group, or 0 if the client has asked at another address.
    @usableFromInline
    func groupBound(of key: UnsafeRawBufferPointer, isPeer: Bool) -> UInt64 {
        let slot = GroupBounds.slot(of: key)
        guard isPeer else { return outages.groupBounds?[slot] ?? 0 }
        // A command that has waited comes over the node's link to itself, from any loop.
        guard served?.sender == forwarder.id else { return 0 }
        return host.useOutageLedger { $0.groups.bound(of: slot) }
    }
}
