// `stats detail`: command counts per key prefix.
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization

/// Counts commands by key prefix, which ends at the first delimiter (a colon by default).
///
/// As in memcached, only classic commands count, and keys without the delimiter are ignored.
final class PrefixStatistics: Sendable {
    /// The maximum number of prefixes tracked; further prefixes are not counted.
    static let limit = 4_096
    /// The character that ends a prefix, shown in `stats settings`.
    let delimiter: UInt8

    private struct Counts {
        var gets: UInt64 = 0
        var hits: UInt64 = 0
        var sets: UInt64 = 0
        var deletes: UInt64 = 0
    }

    private struct Table {
        var positions: [[UInt8]: Int] = [:]
        var prefixes: [(name: [UInt8], counts: Counts)] = []
    }

    private let enabled: Atomic<Bool>
    private let table = Mutex(Table())

    /// Creates the statistics, enabled from the start if a `delimiter` is given.
    init(delimiter: UInt8?) {
        self.delimiter = delimiter ?? UInt8(ascii: ":")
        enabled = Atomic(delimiter != nil)
    }

    var isEnabled: Bool { enabled.load(ordering: .relaxed) }

    func enable(_ on: Bool) {
        enabled.store(on, ordering: .relaxed)
    }

    func record(_ verb: Verb, _ key: UnsafeRawBufferPointer, wasFound: Bool) {
        guard let length = key.firstIndex(of: delimiter) else { return }
        switch verb {
        case .get, .gets, .gat, .gats:
            change(key, length) { counts in
                counts.gets += 1
                if wasFound { counts.hits += 1 }
            }
        case .set, .add, .replace, .append, .prepend, .cas:
            change(key, length) { $0.sets += 1 }
        case .delete:
            change(key, length) { $0.deletes += 1 }
        default:
            return
        }
    }

    private func change(
        _ key: UnsafeRawBufferPointer, _ length: Int, _ body: (inout Counts) -> Void
    ) {
        let prefix = Array(key[0..<length])
        table.withLock { table in
            if let position = table.positions[prefix] {
                body(&table.prefixes[position].counts)
            } else if table.prefixes.count < Self.limit {
                table.positions[prefix] = table.prefixes.count
                table.prefixes.append((prefix, Counts()))
                body(&table.prefixes[table.prefixes.count - 1].counts)
            }
        }
    }

    /// Appends one line per prefix, in the order they were first seen.
    ///
    /// - Parameters:
    ///   - reply: The buffer to append to.
    ///   - visible: The keys that the client may see.
    func dump(into reply: inout ByteWriter, of visible: KeyScope = KeyScope()) {
        for (name, counts) in table.withLock({ $0.prefixes })
        where visible.contains(name + [delimiter]) {
            reply.append("PREFIX ")
            reply.append(name.span.bytes)
            reply.append(" get ")
            reply.append(decimal: counts.gets)
            reply.append(" hit ")
            reply.append(decimal: counts.hits)
            reply.append(" set ")
            reply.append(decimal: counts.sets)
            reply.append(" del ")
            reply.append(decimal: counts.deletes)
            reply.append("\r\n")
        }
        reply.append("END\r\n")
    }

    /// Forgets all prefixes.
    func removeAll() {
        table.withLock { $0 = Table() }
    }
}
