// Decodes the messages that the source of a hand-off sends.
public import Primitives
import Storage

/// Iterates over the elements of one hand-off message.
///
/// Elements from one source shard may belong to any local shard. The caller passes each element to
/// the right shard with ``ShardInstance/apply(_:in:at:)``.
public struct HandOffReader {
    /// The destination of the next element.
    public enum Place: Equatable, Sendable {
        /// The element belongs to the shard of this hash.
        case key(KeyHash)
        /// The element belongs to all shards.
        case all
        /// There are no more elements.
        case end
        /// The next bytes are not a valid element, which means that the sender runs an incompatible
        /// release.
        case unreadable
    }

    /// The message's header.
    public let header: HandOffHeader
    private let moment: Instant
    private var position: Int
    /// The previous element's version, from which the next one is encoded as a difference.
    private var version: UInt64 = 0
    private(set) var element: HandOffElement?
    private(set) var hash = KeyHash(value: 0)

    /// Creates a reader positioned before the first element.
    ///
    /// - Parameters:
    ///   - header: The message's header.
    ///   - moment: The time at which the message was written, on the reader's clock.
    public init(_ header: HandOffHeader, written moment: Instant) {
        self.header = header
        self.moment = moment
        position = header.count
    }

    /// Advances to the next element and returns its destination.
    public mutating func next(in bytes: RawSpan) -> Place {
        guard position < bytes.byteCount else { return .end }
        element = HandOffElement(bytes, at: &position, written: moment, after: version)
        guard let element else { return .unreadable }
        version = element.attributes.version.value
        let key = bytes.extracting(element.key)
        switch element.kind {
        case .fenceFloor: return .all
        case .fence:
            hash = KeyHash(
                value: UInt64(
                    littleEndian: key.unsafeLoadUnaligned(fromByteOffset: 0, as: UInt64.self)))
        case .item, .removed: hash = KeyHash(of: key)
        }
        return .key(hash)
    }
}
