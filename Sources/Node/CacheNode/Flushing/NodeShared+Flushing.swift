// The permission check for prefix flushes.
internal import NodeTransport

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
        guard let limits = client.state.access.narrowestLimits else { return nil }
        guard limits.rights.contains(.flush) else { return "this user may not flush" }
        return prefix.starts(with: limits.prefix) ? nil : "your keys have another prefix"
    }
}
