// The parsed form of a request, or of one of its keys, as a step in a batch.
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing

/// One unit of work in a request batch, such as looking up a key or executing a command.
struct BatchEntry {
    /// The value of ``shard`` for a step that needs no local lookup.
    static let noShard: Int16 = -1

    /// The key's hash; 0 if the step has no key.
    var hash = KeyHash(value: 0)
    /// The index of the input window (one connection's received bytes) that holds the request.
    var window: Int32
    /// The shard to prefetch and look up the key in, or ``noShard``.
    var shard = Self.noShard
    var verb: Verb
    var step: Step

    /// The kind of work that a batch entry performs, with its arguments.
    enum Step {
        /// One key of a `get` or `gat` that this node serves locally.
        case key(LocalKey)
        /// A plain `mg key v`, which has a fast path.
        case metaKey(LocalCommand)
        /// A single-key command that this node executes locally.
        case command(LocalCommand)
        /// A command that the node answers itself, given by its index in the batch's commands.
        case node(command: UInt8)
        /// A line that the parser rejected.
        case failure(command: UInt8)
        /// The special retrieval key that returns the node list.
        case clusterKey(isLast: Bool)
        /// The end of a long multi-key read, for which only `END` remains to be sent.
        case end

        /// A command, or one key of a retrieval, that this node does not serve now.
        case elsewhere(RoutedCommand)
        /// A part of a peer's request whose deadline has passed.
        case overdue

        /// A binary request on one key.
        case binary(LocalCommand)
        /// A binary request that the node answers itself or rejects.
        case binaryAnswer(command: UInt8)

        /// The start of a peer's request.
        case requestStart(PeerRequestStart)
        /// The end of a peer's request.
        case requestEnd(PeerRequestEnd)
        /// A peer's request that this node refuses to execute.
        case requestRefused(PeerRequestRefusal)
    }
}

/// A pointer to a key in an input window or in a batch's decoded keys.
///
/// Keys are at most 250 bytes long.
struct KeyBytes {
    let start: UnsafeRawPointer
    let count: UInt8

    @inline(__always)
    init?(_ bytes: UnsafeRawBufferPointer) {
        guard let start = bytes.baseAddress else { return nil }
        self.init(start, bytes.count)
    }

    @inline(__always)
    init(_ start: UnsafeRawPointer, _ count: Int) {
        self.start = start
        self.count = UInt8(truncatingIfNeeded: count)
    }

    @inline(__always)
    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: start, count: Int(count)) }

    /// The complete `get <key>` line that contains this key; nil if the line has any other form.
    @inline(__always)
    var line: UnsafeRawBufferPointer? {
        let get: UInt32 = 0x20_74_65_67
        let end = start + Int(count)
        guard (start - 4).loadUnaligned(as: UInt32.self) == UInt32(littleEndian: get),
            end.load(as: UInt8.self) == 13, end.load(fromByteOffset: 1, as: UInt8.self) == 10
        else { return nil }
        return UnsafeRawBufferPointer(start: start - 4, count: Int(count) + 6)
    }
}

// The field order keeps each struct below small, and an entry at most 48 bytes.

/// One key of a retrieval that this node answers.
struct LocalKey {
    let key: KeyBytes
    /// True if `END` follows this key.
    let isLast: Bool
    /// True if this is the only key on its line.
    let isOnly: Bool
    /// The expiry that `gat` sets, truncated to the significant 32 bits.
    let exptime: Int32
    /// The minimum valid item version; older items are treated as missing.
    let notBefore: Version
}

/// A command that this node executes on one key.
struct LocalCommand {
    let key: KeyBytes
    /// The command's index in `RequestBatch.commands`.
    let command: UInt8
    /// The command line's offset in the connection's input window.
    let lineStart: UInt32
    /// The minimum valid item version; older items are treated as missing.
    let notBefore: Version
}

/// A command, or one key of a retrieval, with the route that the router chose for it.
struct RoutedCommand {
    enum Form: UInt8 {
        /// A key of a retrieval that other keys follow, the last of several, or the only one.
        case innerKey, lastKey, onlyKey
        case text, binary
    }

    let key: KeyBytes
    let form: Form
    /// The command's index in `RequestBatch.commands`; unused for the keys of a retrieval.
    let command: UInt8
    /// The command's offset in the connection's input window, or the expiry that `gat` sets.
    let argument: UInt32
    let route: KeyRoute
}

/// The beginning of another node's request.
struct PeerRequestStart {
    /// The request ID assigned by the sender.
    let identifier: UInt64
    /// The time after which the request must not be executed.
    let deadline: Instant
    /// The sender's client.
    let caller: Caller
    /// True if the request may be answered before earlier ones on its link.
    let isUnordered: Bool
}

/// The end of another node's request.
struct PeerRequestEnd {
    /// The request's offset and length in the connection's input window.
    let start: UInt32
    let byteCount: UInt32
}

/// Another node's request that is refused as a whole.
struct PeerRequestRefusal {
    /// The request ID assigned by the sender.
    let identifier: UInt64
    let reason: ServeGate.Refusal
    let text: PeerRequestEnd
}

extension BatchEntry {
    /// The key; empty if the step has none.
    var key: UnsafeRawBufferPointer {
        switch step {
        case .key(let step): step.key.bytes
        case .metaKey(let step), .command(let step), .binary(let step): step.key.bytes
        case .elsewhere(let step): step.key.bytes
        default: UnsafeRawBufferPointer(start: nil, count: 0)
        }
    }

    /// True if `END` follows this entry.
    var endsRetrieval: Bool {
        switch step {
        case .key(let step): step.isLast
        case .clusterKey(let isLast): isLast
        default: false
        }
    }
}
