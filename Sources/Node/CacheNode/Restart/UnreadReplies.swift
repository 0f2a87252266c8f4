// Passes the replies that clients have not read to the heir.
//
// Many slow readers may be waiting for the same large value, which is pinned once in storage. It is
// therefore written once to a file, and the heir sends it to all of them from there.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import Handover
internal import NodeMemory
internal import NodeTransport
internal import Storage
internal import Synchronization

/// The file into which the loops of a restarting process write their unread replies.
final class UnreadReplies: Sendable {
    /// The bounds of the size limit, which is otherwise a quarter of the node's memory.
    ///
    /// The upper one keeps the copying short, because clients wait for it.
    private static let (leastBytes, mostBytes) = (32 << 20, 256 << 20)
    /// Room for the text around a value of the largest size.
    private static let marginBytes = 1 << 20

    private struct State {
        var file: Int32?
        var limitBytes = 0
        var usedBytes = 0
        /// The offset in the file of each value, by its range of addresses.
        var offsets: [Range<UInt>: Int] = [:]
    }

    private let state = Mutex(State())

    /// The file; nil if no reply is unread.
    var file: Int32? { state.withLock { $0.file } }

    /// Sets the size limit.
    func begin(_ configuration: NodeConfiguration) {
        let share = min(max(Self.leastBytes, configuration.memoryLimitBytes / 4), Self.mostBytes)
        let limit = max(share, configuration.itemSizeLimitBytes + Self.marginBytes)
        state.withLock { $0.limitBytes = limit }
    }

    /// Stores a connection's unread replies.
    ///
    /// - Returns: Their extents, or nil if they do not fit.
    func store(_ output: borrowing PendingOutput) -> [HandedConnection.Extent]? {
        let (values, sent) = (
            output.splices.map { (offset: $0.offset, bytes: $0.value.bytes) }, output.sent
        )
        let shared = Set(values.map { Self.addresses($0.bytes) })
        return output.bytes.withUnsafeBytes { bytes -> [HandedConnection.Extent]? in
            let pieces = HandedConnection.unsentPieces(bytes, values: values, sent: sent)
            return state.withLock { state -> [HandedConnection.Extent]? in
                var known = Set<Range<UInt>>()
                let growth = pieces.reduce(0) { sum, piece in
                    let key = Self.addresses(piece.bytes)
                    let isNew = state.offsets[key] == nil && known.insert(key).inserted
                    return sum + (isNew ? piece.bytes.count : 0)
                }
                guard state.usedBytes + growth <= state.limitBytes else { return nil }
                var extents: [HandedConnection.Extent] = []
                for (bytes, sent) in pieces {
                    let key = Self.addresses(bytes)
                    guard let offset = state.offsets[key] ?? Self.append(bytes, &state) else {
                        return nil
                    }
                    // Only a value stays at its address; a connection's buffer may be freed.
                    if shared.contains(key) { state.offsets[key] = offset }
                    extents.append(.init(offset: offset + sent, count: bytes.count - sent))
                }
                return extents
            }
        }
    }

    private static func addresses(_ bytes: UnsafeRawBufferPointer) -> Range<UInt> {
        let start = UInt(bitPattern: bytes.baseAddress)
        return start..<start + UInt(bytes.count)
    }

    /// Appends bytes to the file, and returns their offset; nil if the system is out of memory.
    private static func append(_ bytes: UnsafeRawBufferPointer, _ state: inout State) -> Int? {
        state.file = state.file ?? HandoverFile()?.descriptor
        guard let file = state.file, SavedFile.write(file, bytes, at: state.usedBytes) == 0 else {
            return nil
        }
        defer { state.usedBytes += bytes.count }
        return state.usedBytes
    }
}

/// The heir's mapping of that file, which counts as used memory until all of it is sent.
final class InheritedReplies: Sendable {
    private let mapping = Mutex<(start: UInt, count: Int, users: Int)>((0, 0, 0))

    /// Maps and closes the file, if there is one; balance this with ``release(_:)``.
    func open(_ file: Int32?, _ pool: SharedPool) {
        mapping.withLock { $0.users = 1 }
        guard let file else { return }
        defer { close(file) }
        let count = Int(lseek(file, 0, SEEK_END))
        guard count > 0, let start = mmap(nil, count, PROT_READ, MAP_SHARED, file, 0),
            start != MAP_FAILED
        else { return }
        let address = UInt(bitPattern: start)
        mapping.withLock { ($0.start, $0.count) = (address, count) }
        pool.charge(count)
    }

    /// Returns false if some of the extents are not mapped.
    func contains(_ extents: [HandedConnection.Extent]) -> Bool {
        let count = mapping.withLock { $0.count }
        return extents.allSatisfy { $0.offset + $0.count <= count }
    }

    /// Returns the bytes of an extent, which stay valid until ``release(_:)``.
    func retain(_ extent: HandedConnection.Extent) -> UnsafeRawBufferPointer {
        let start = mapping.withLock {
            $0.users += 1
            return $0.start + UInt(extent.offset)
        }
        return UnsafeRawBufferPointer(
            start: UnsafeRawPointer(bitPattern: start), count: extent.count)
    }

    /// Ends one use, and frees the memory after the last one.
    func release(_ pool: SharedPool) {
        let (start, count, users) = mapping.withLock {
            $0.users -= 1
            return $0
        }
        guard users == 0, count > 0 else { return }
        munmap(UnsafeMutableRawPointer(bitPattern: start), count)
        pool.charge(-count)
    }
}
