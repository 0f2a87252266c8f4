// The permission check for flushes.
internal import NodeTransport
internal import Routing

extension NodeShared {
    /// True if clients may flush through this node.
    var allowsFlushes: Bool { !live.clients.current.refusesFlushes }

    /// Returns the reason why a client may not flush a prefix, or nil if it may.
    func objection(
        toFlushing prefix: [UInt8], by client: ConnectionPointer
    ) -> String? {
        guard !live.clients.own.refusesFlushes else {
            return "flushes are switched off on this node (-F)"
        }
        guard allowsFlushes else { return "flushes are switched off on the keys' owners (-F)" }
        for case let limits? in [client.state.access.limits, client.state.access.guestLimits] {
            guard limits.rights.contains(.flush) else { return "this user may not flush" }
            guard prefix.starts(with: limits.prefix) else { return "your keys have another prefix" }
            guard limits.keys.covers(prefix) else {
                return "this would delete another account's keys: give this account a prefix too"
            }
        }
        return nil
    }
}
