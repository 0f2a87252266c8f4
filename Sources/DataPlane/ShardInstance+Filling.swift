// Ends or keeps fill leases as their items change.
import Primitives
import Storage

extension ShardInstance {
    /// Ends the fill lease of a key whose item has changed.
    ///
    /// Either the key has been filled, or the value being fetched is now stale.
    @inline(never)
    mutating func reviewFill(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        guard let token = fills.token(of: hash) else { return }
        if let item = store.find(key, hash: hash, at: now.instant, notBefore: now.notBefore),
            case let attributes = store.attributes(of: item), attributes.state.contains(.won)
        {
            if attributes.cas != token { fills.updateToken(hash, token: attributes.cas) }
            return
        }
        fills.end(hash)
    }
}
