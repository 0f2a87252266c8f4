// One step of a batch, as a value: what parsing has found out about a request, or about one key of
// it.
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing

/// One step of a batch: a key to look up, a command to execute, a line to answer.
struct BatchEntry {
    /// Stands in ``shard`` where nothing is looked up here.
    static let noShard: Int16 = -1

    /// The key's hash; 0 where the step has no key.
    var hash = KeyHash(value: 0)
    /// The window of the turn that the request came from.
    var window: Int32
    /// The shard that is looked at, and fetched ahead; ``noShard`` where there is none.
    var shard = Self.noShard
    var verb: Verb
    var step: Step

    /// The work of an entry, with its data.
    enum Step {
        /// One key of a retrieval.
        case key(LocalKey)
        /// The key of a meta get that only reads the value.
        case metaKey(LocalCommand)
        /// A command on one key.
        case command(LocalCommand)
        /// A command that the node answers itself, by its place among the batch's commands.
        case node(command: UInt8)
        /// A line that the parser has refused.
        case failure(command: UInt8)
        /// The key of a retrieval whose value is the list of nodes.
        case clusterKey(isLast: Bool)
        /// A retrieval line's continuation without a key: only `END` is due.
        case end

        /// One key of a retrieval, for another node.
        case forwardKey(ForwardedKey)
        /// A command for another node.
        case forward(ForwardedCommand)
        /// One key of a retrieval that may be answered from a copy.
        case copyKey(CopyKey)
        /// A meta get that may be.
        case copyCommand(CopyCommand)
        /// One key of a retrieval that this node must not serve now.
        case withheldKey(WithheldKey)
        /// A command that this node must not execute now.
        case withheld(WithheldCommand)

        /// A binary request on one key.
        case binary(LocalCommand)
        /// A binary request on one key that this node does not serve now.
        case binaryElsewhere(BinaryForward)
        /// A binary request that the node answers itself, or refuses.
        case binaryAnswer(command: UInt8)

        /// A peer's request begins.
        case requestStart(PeerRequestStart)
        /// A peer's request ends.
        case requestEnd(PeerRequestEnd)
        /// A peer's request that is not executed.
        case requestRefused(PeerRequestRefusal)
    }
}

/// A key as it lies in a window, or among a batch's decoded keys.
///
/// Keys have 250 bytes at most.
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

    /// The line `get key` around the only key of a retrieval, if its client has written it like
    /// this node would.
    var line: UnsafeRawBufferPointer? {
        let get: UInt32 = 0x20_74_65_67
        let end = start + Int(count)
        guard (start - 4).loadUnaligned(as: UInt32.self) == UInt32(littleEndian: get),
            end.load(as: UInt8.self) == 13, end.load(fromByteOffset: 1, as: UInt8.self) == 10
        else { return nil }
        return UnsafeRawBufferPointer(start: start - 4, count: Int(count) + 6)
    }
}

// The order of fields keeps each of these within 24 bytes, and an entry within 48.

/// One key of a retrieval that this node answers.
struct LocalKey {
    let key: KeyBytes
    /// True if `END` follows.
    let isLast: Bool
    /// True if its line has no other key.
    let isOnly: Bool
    /// `gat`: the time to live to set, in the 32 bits that count.
    let exptime: Int32
    /// The lowest version that counts.
    let notBefore: Version
}

/// A command that this node executes on one key.
struct LocalCommand {
    let key: KeyBytes
    /// Its place among the batch's commands.
    let command: UInt8
    /// The offset of its line in the window.
    let lineStart: UInt32
    /// The lowest version that counts.
    let notBefore: Version
}

/// One key of a retrieval that another node is asked for.
struct ForwardedKey {
    let key: KeyBytes
    /// True if `END` follows.
    let isLast: Bool
    /// True if its line has no other key.
    let isOnly: Bool
    /// True if the request goes to a holder of a copy instead of the owner.
    let isToHolder: Bool
    /// `gat`: the time to live to set, in the 32 bits that count.
    let exptime: Int32
    /// The place of the node that is asked in the table.
    let node: Int32
}

/// A command that another node executes.
struct ForwardedCommand {
    /// The offset of its text in the window, and its length.
    let start: UInt32
    let byteCount: UInt32
    /// The place of the node that is asked in the table.
    let node: Int32
    /// Its place among the batch's commands.
    let command: UInt8
    /// True if the request goes to a holder of a copy instead of the owner.
    let isToHolder: Bool
}

/// A binary request on a key that another node serves, or nobody now.
struct BinaryForward {
    /// Stands in ``node`` where nobody is asked.
    static let noNode: Int32 = -1

    let key: KeyBytes
    /// Its place among the batch's commands.
    let command: UInt8
    /// True if the request goes to a holder of a copy instead of the owner.
    let isToHolder: Bool
    /// Its offset in the window.
    let lineStart: UInt32
    /// The place of the node that is asked in the table.
    let node: Int32
}

/// One key of a retrieval of which this node may hold a copy.
struct CopyKey {
    let key: KeyBytes
    /// True if `END` follows.
    let isLast: Bool
    /// True if its line has no other key.
    let isOnly: Bool
    let held: HeldKey
}

/// A meta get of a key of which this node may hold a copy.
struct CopyCommand {
    let key: KeyBytes
    /// Its place among the batch's commands.
    let command: UInt8
    /// The offset of its line in the window.
    let lineStart: UInt32
    let held: HeldKey
}

/// One key of a retrieval that is not served now.
struct WithheldKey {
    /// True if `END` follows.
    let isLast: Bool
    /// True if its line has no other key.
    let isOnly: Bool
    let reason: ServeGate.Refusal
}

/// A command that is not executed now.
struct WithheldCommand {
    /// Its place among the batch's commands.
    let command: UInt8
    let reason: ServeGate.Refusal
}

/// The beginning of another node's request.
struct PeerRequestStart {
    /// The number by which its sender knows it.
    let identifier: UInt64
    /// The end of the time in which it may be executed.
    let deadline: Instant
    /// True if it may be answered before others of its link.
    let isUnordered: Bool
}

/// The end of another node's request.
struct PeerRequestEnd {
    /// The offset of its text in the window, and its length.
    let start: UInt32
    let byteCount: UInt32
}

/// Another node's request that is refused as a whole.
struct PeerRequestRefusal {
    /// The number by which its sender knows it.
    let identifier: UInt64
    let reason: ServeGate.Refusal
}

extension BatchEntry {
    /// The key; empty where the step has none.
    var key: UnsafeRawBufferPointer {
        switch step {
        case .key(let step): step.key.bytes
        case .metaKey(let step), .command(let step), .binary(let step): step.key.bytes
        case .binaryElsewhere(let step): step.key.bytes
        case .forwardKey(let step): step.key.bytes
        case .copyKey(let step): step.key.bytes
        case .copyCommand(let step): step.key.bytes
        default: UnsafeRawBufferPointer(start: nil, count: 0)
        }
    }

    /// The lowest version of its key that counts here.
    var notBefore: Version {
        switch step {
        case .key(let step): step.notBefore
        case .metaKey(let step), .command(let step), .binary(let step): step.notBefore
        default: .lowest
        }
    }

    /// True if `END` follows.
    var endsRetrieval: Bool {
        switch step {
        case .key(let step): step.isLast
        case .clusterKey(let isLast): isLast
        case .forwardKey(let step): step.isLast
        case .copyKey(let step): step.isLast
        case .withheldKey(let step): step.isLast
        default: false
        }
    }

    /// The place of its command among the batch's; nil for keys of a retrieval.
    var command: Int? {
        switch step {
        case .metaKey(let step), .command(let step), .binary(let step): Int(step.command)
        case .binaryElsewhere(let step): Int(step.command)
        case .node(let command), .failure(let command), .binaryAnswer(let command): Int(command)
        case .forward(let step): Int(step.command)
        case .copyCommand(let step): Int(step.command)
        case .withheld(let step): Int(step.command)
        default: nil
        }
    }
}
