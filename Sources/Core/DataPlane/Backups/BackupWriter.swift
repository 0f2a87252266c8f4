// Encodes the states of backed-up keys for one backup node.
import Placement
import Primitives
import Storage

/// Writes the elements of one backup message.
struct BackupWriter {
    /// The reason for which an item is sent.
    enum Cause { case change, scan, refresh }

    private let plan: BackupPlan
    private let node: NodeID
    /// The lowest version that is sent, to which the table raises the bound after a scan.
    private let bound: Version
    private let now: Instant
    private var elements = HandOffWriter()
    /// The receipts that go with the next element.
    var receipts: [UInt8] = []

    init(_ plan: BackupPlan, id: UInt64, to node: NodeID, at now: Instant) {
        self.plan = plan
        self.node = node
        bound = Version(epoch: id, counter: 0)
        self.now = now
    }

    var count: Int { elements.count }

    /// Appends a key whose item the backup node is asked for.
    mutating func append(counted key: RawSpan, to writer: inout ByteWriter) {
        elements.append(removed: key, to: &writer)
    }

    /// Appends the current state of a key, unless the plan no longer covers it.
    mutating func append(
        stateOf key: [UInt8], for cause: Cause, _ store: inout Store, _ fills: inout FillLeases,
        to writer: inout ByteWriter
    ) {
        let hash = KeyHash(of: key.span.bytes)
        guard plan.place(ofOwn: key.span.bytes, hash)?.role(of: node) != nil else { return }
        let lowest = plan.table.minVersion(of: key.span.bytes, hash)
        guard let item = store.find(key.span.bytes, hash: hash, at: now, notBefore: lowest) else {
            elements.append(receipts: receipts, to: &writer)
            return elements.append(removed: key.span.bytes, to: &writer)
        }
        append(item, hash, for: cause, &fills, to: &writer)
        guard item.isLoaded else { return }
        store.unload(key.span.bytes, hash: hash, keepsCount: cause == .change, at: now)
    }

    mutating func append(
        _ item: Item, _ hash: KeyHash, for cause: Cause, _ fills: inout FillLeases,
        to writer: inout ByteWriter
    ) {
        var attributes = item.attributes
        let lease =
            attributes.state.contains(.won)
            ? fills.handOff(hash, token: attributes.cas, at: now) : nil
        if attributes.version < bound {
            attributes.restamp(to: attributes.version.restamped(in: bound.epoch), keepsCAS: true)
        }
        assert(
            attributes.version >= bound && attributes.cas == item.attributes.cas,
            "a backup would be invalid or change its CAS")
        elements.append(receipts: receipts, to: &writer)
        let isInUse = cause != .scan || !item.isLoaded && !item.isIdle
        elements.append(item, attributes, lease: lease, isInUse: isInUse, at: now, to: &writer)
    }
}
