// One description of a command on a key for the text, meta and binary protocols, so that the rules
// for copies, flushes and reply order are written once.
public import Coherence
public import DataPlane
public import MemcacheProtocol
internal import NearRegion
public import Primitives

/// A parsed command and the input that it was parsed from.
public struct ReceivedCommand {
    /// The command, by pointer because it is too large to copy for every request.
    public let command: UnsafePointer<Command>
    /// The bytes that the command's ranges refer to.
    public let input: UnsafeRawBufferPointer
    /// The offset of the command's first byte in ``input``.
    public let start: Int

    /// Combines a command with the input in which it begins at `start`.
    @inlinable
    public init(_ command: UnsafePointer<Command>, in input: UnsafeRawBufferPointer, at start: Int)
    {
        self.command = command
        self.input = input
        self.start = start
    }

    /// The data block without its line ending, which must have arrived.
    @inlinable @inline(__always)
    public var value: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: input.baseAddress.unsafelyUnwrapped + (start &+ command.pointee.lineCount),
            count: command.pointee.valueCount)
    }

    /// The whole text command, including its data block.
    var text: UnsafeRawBufferPointer {
        let block = command.pointee.verb.hasDataBlock ? command.pointee.valueCount + 2 : 0
        return UnsafeRawBufferPointer(
            rebasing: input[start..<start + command.pointee.lineCount + block])
    }

    /// Returns a copy of the command's first `count` bytes.
    func bytes(_ count: Int) -> [UInt8] { Array(input[start..<start + count]) }
}

/// A command on one key, in any protocol.
///
/// It points into the caller's buffers, and is valid only during the call that it is passed to.
public struct KeyedCommand {
    /// The protocol of a command, with its arguments.
    public enum Form {
        /// One key of `get`, `gets`, `gat` or `gats`; `isPart` is true if the line has other keys.
        case retrieval(Verb, exptime: Int32, isPart: Bool)
        /// A text or meta command.
        case text(ReceivedCommand)
        /// Exactly `mg key v`, which has a fast path.
        case plainMetaGet(ReceivedCommand)
        /// A binary request, with the header fields that its response echoes.
        case binary(ReceivedCommand, UnsafePointer<BinaryHead>)
    }

    /// The command's protocol and arguments.
    public let form: Form
    /// The key, decoded if it was sent in base64.
    public let key: UnsafeRawBufferPointer
    /// The key's hash.
    public let hash: KeyHash

    /// Creates a command on `key`.
    @inlinable
    public init(_ form: Form, key: UnsafeRawBufferPointer, hash: KeyHash) {
        self.form = form
        self.key = key
        self.hash = hash
    }

    // MARK: Running

    /// Answers a plain read, which never waits for copies; returns nil for any other command.
    @inlinable @_transparent
    func read(
        in shard: inout ShardInstance, at now: Moment, reply: inout ReplyBuffer
    ) -> CommandResult? {
        switch form {
        case .retrieval(let verb, _, _):
            guard verb == .get || verb == .gets else { return nil }
            return shard.retrieve(
                verb, key: key.bytes, hash: hash, exptime: 0, at: now, reply: &reply)
        case .plainMetaGet:
            return shard.retrieveMeta(key: key.bytes, hash: hash, at: now, reply: &reply)
        case .binary(let request, let head):
            guard request.command.pointee.verb == .gets else { return nil }
            return shard.retrieve(head.pointee, key: key.bytes, hash: hash, at: now, reply: &reply)
        case .text: return nil
        }
    }

    /// Runs the command on its shard and appends its reply, without checking for copies.
    @inlinable @_transparent
    func run(
        in shard: inout ShardInstance, at now: Moment, reply: inout ReplyBuffer
    ) -> CommandResult {
        switch form {
        case .retrieval(let verb, let exptime, _):
            return shard.retrieve(
                verb, key: key.bytes, hash: hash, exptime: Int64(exptime), at: now, reply: &reply)
        case .text(let line), .plainMetaGet(let line):
            let input = line.input
            let value = line.value
            return shard.execute(
                line.command.pointee, line: input.bytes, key: key.bytes, hash: hash,
                value: value.bytes, at: now, reply: &reply)
        case .binary(let request, let head):
            let value = request.value
            return shard.execute(
                head.pointee, request.command.pointee, key: key.bytes, hash: hash,
                value: value.bytes, at: now, reply: &reply)
        }
    }

    /// Answers a read from a copy with a valid lease, or returns false and appends nothing.
    @inlinable @inline(__always)
    func readCopy(
        in shard: inout ShardInstance, under leases: LeaseCells, at now: ClockReading,
        reply: inout ReplyBuffer
    ) -> Bool {
        if case .retrieval(let verb, _, _) = form {
            return shard.readCopy(
                verb, key: key.bytes, hash: hash, under: leases, at: now, reply: &reply)
        }
        guard shard.hasCopy(key.bytes, hash, under: leases, at: now.instant) else { return false }
        _ = run(in: &shard, at: Moment(now, notBefore: .lowest), reply: &reply)
        return true
    }

    /// Appends the reply that a copy outside the shards gives to this read.
    @inline(__always)
    func answer(with copy: RegionCopy, _ value: CopiedValue, into reply: inout ReplyBuffer) {
        switch form {
        case .retrieval(let verb, _, _):
            copy.append(verb, key: key.bytes, value: value, to: &reply)
        case .text(let line), .plainMetaGet(let line):
            let input = line.input
            copy.append(
                line.command.pointee, line: input.bytes, key: key.bytes, value: value, to: &reply)
        case .binary(_, let head):
            copy.append(head.pointee, key: key.bytes, value: value, to: &reply)
        }
    }

    /// True if the command is a read that a copy can answer.
    public var isAnsweredByCopy: Bool {
        switch form {
        case .retrieval(let verb, _, _): verb == .get || verb == .gets
        case .text(let line), .plainMetaGet(let line), .binary(let line, _):
            line.command.pointee.isAnsweredByCopy
        }
    }

    /// True if the command is a meta get that asked to wait for another client's fill.
    @inlinable
    var waitsForFill: Bool {
        if case .text(let line) = form {
            line.command.pointee.meta.waitMilliseconds > 0
        } else {
            false
        }
    }

    // MARK: Waiting and forwarding

    /// The command as a parser would return it.
    var parsed: Command {
        switch form {
        case .retrieval(let verb, let exptime, _):
            var command = Command(verb: verb, lineCount: 0)
            command.exptime = Int64(exptime)
            return command
        case .text(let line), .plainMetaGet(let line), .binary(let line, _):
            return line.command.pointee
        }
    }

    /// The header of a binary request; nil for the other protocols.
    var head: BinaryHead? { if case .binary(_, let head) = form { head.pointee } else { nil } }

    /// True if the command is one key of a multi-key retrieval.
    var isPart: Bool { if case .retrieval(_, _, let isPart) = form { isPart } else { false } }

    /// The command in the text protocol, the form in which it is queued or forwarded.
    var text: [UInt8] {
        switch form {
        case .retrieval(let verb, let exptime, _):
            var line = RetrievalText()
            defer { withExtendedLifetime(line) {} }
            return Array(line.line(of: key, hash, verb, exptime: exptime))
        case .text(let line), .plainMetaGet(let line): return Array(line.text)
        case .binary(let request, _):
            return translated(request).withBytes { $0.withUnsafeBytes { Array($0) } }
        }
    }

    /// Encodes a binary request as the equivalent text command, including its value.
    func translated(_ request: ReceivedCommand) -> ByteWriter {
        let value = request.value
        var text = ByteWriter(capacity: 1024 + value.count)
        request.command.pointee.appendText(key: key.bytes, value: value.bytes, to: &text)
        return text
    }

    /// The description that the command's reply slot keeps, for reporting a failure.
    var described: PeerCommand {
        switch form {
        case .retrieval(let verb, _, let isPart):
            return PeerCommand(verb, hash, ForwardFailure(verb, isPart: isPart))
        case .text(let line), .plainMetaGet(let line):
            let input = line.input
            return PeerCommand(line.command.pointee, hash, in: input.bytes)
        case .binary(let request, _):
            let command = request.command.pointee
            return PeerCommand(command.verb, hash, ForwardFailure(command))
        }
    }
}
