// The permission check for prefix flushes.
internal import Synchronization

extension NodeShared {
    /// Returns the reason why a client may not flush a prefix, or nil if it may.
    func objection(
        toFlushing prefix: [UInt8], by client: ConnectionPointer
    ) -> String? {
        guard live.flushAllEnabled.load(ordering: .relaxed) else {
            return "flushes are switched off on this node (-F)"
        }
        guard let limits = client.state.access.limits else { return nil }
        guard limits.rights.contains(.flush) else { return "this user may not flush" }
        return prefix.starts(with: limits.prefix) ? nil : "your keys have another prefix"
    }
}
