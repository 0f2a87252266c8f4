// The one scan that changes a shard's items. Hand-offs, crossings and backups each give it a rule.
import Primitives
import Storage

/// An incremental scan that keeps, removes or restamps each of a shard's items.
public struct Sweep: Sendable {
    /// A rule's decision about one item.
    enum Verdict {
        case keep, remove
        /// The item gets this version; it is removed if there is no memory for its CAS.
        case restamp(Version, keepsCAS: Bool)
    }

    private var cursor: ShardCursor

    /// Creates a sweep whose steps lock the shard for about 500 items by default.
    init(bucketsPerStep: Int = 96) { cursor = ShardCursor(bucketsPerStep: bucketsPerStep) }

    /// A new sweep for restamping, whose steps are short because it changes most items.
    public static var restamping: Sweep { Sweep(bucketsPerStep: 32) }

    /// True once the whole shard has been swept.
    public var isDone: Bool { cursor.isFinished }

    /// Applies a rule to the next items, and returns the number that it has restamped.
    @discardableResult
    mutating func step(_ store: inout Store, at now: Instant, rule: (Item) -> Verdict) -> Int {
        var leaving: [Item] = []
        // Restamping may move other items, so these are found again by their keys.
        var staying: [(key: [UInt8], attributes: ItemAttributes)] = []
        store.visit(&cursor, at: now) { item in
            switch rule(item) {
            case .keep: break
            case .remove: leaving.append(item)
            case .restamp(let version, let keepsCAS):
                var attributes = item.attributes
                attributes.restamp(to: version, keepsCAS: keepsCAS)
                staying.append((Array(item.keyBytes), attributes))
            }
            return true
        }
        store.remove(all: leaving)
        var count = 0
        for (key, attributes) in staying
        where Self.replace(attributesOf: key.span.bytes, with: attributes, in: &store, at: now) {
            count += 1
        }
        return count
    }

    /// Gives an item new attributes, or returns false if the item is gone.
    private static func replace(
        attributesOf key: RawSpan, with attributes: ItemAttributes, in store: inout Store,
        at now: Instant
    ) -> Bool {
        let hash = KeyHash(of: key)
        guard let item = store.find(key, hash: hash, at: now, notBefore: .lowest) else {
            return false
        }
        do {
            try store.setAttributes(item, key, hash: hash, to: attributes, at: now)
            return true
        } catch {
            if let item = store.find(key, hash: hash, at: now, notBefore: .lowest) {
                store.remove(item)
            }
            return false
        }
    }
}
