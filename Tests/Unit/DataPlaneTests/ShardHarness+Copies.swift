// The harness as an owner of keys that others hold, and as a holder.
import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Storage

/// The hash of a key.
func hash(_ key: String) -> KeyHash { KeyHash(of: Array(key.utf8).span.bytes) }

extension ShardHarness {
    static let holder = NodeID(9)

    /// Returns sessions in which the holder has the first session, starting at the harness's time.
    func sessions() -> (sessions: ReadSessions, session: UInt64) {
        var sessions = ReadSessions(bootID: 1, at: Instant(nanoseconds: 0))
        let grant = sessions.renew(
            Self.holder, bootID: 1, session: 0, at: now.instant,
            serveUntil: Instant(nanoseconds: .max / 2))
        return (sessions, grant?.session ?? 0)
    }

    /// The owner's answer to a fetch.
    func answerFetch(_ key: String, _ sessions: ReadSessions, session: UInt64)
        -> CoherenceMessage.Item?
    {
        shard.answerFetch(
            .init(number: 1, session: session, key: Array(key.utf8)), hash(key),
            by: Self.holder, sessions, at: now.instant, notBefore: notBefore)
    }

    /// The command in `text`, which has one key.
    private func parse(_ text: [UInt8]) -> Command? {
        let parser = RequestParser(limits: ProtocolLimits(valueBytes: 1 << 20))
        var command = Command(verb: .quit, lineCount: 0)
        guard parser.parse(text.span.bytes, from: 0, into: &command) == .complete else {
            return nil
        }
        return command
    }

    /// Returns true if a command has to wait for invalidations; nil for a line that is no command.
    func waits(_ text: String, _ sessions: ReadSessions) -> Bool? {
        let bytes = Array(text.utf8)
        guard let command = parse(bytes) else { return nil }
        guard let range = Self.keyRange(command, bytes) else { return nil }
        let key = Array(bytes[range])
        return shard.mustWait(
            command, key: key.span.bytes, hash: KeyHash(of: key.span.bytes), sessions, at: moment)
    }

    private static func keyRange(_ command: Command, _ bytes: [UInt8]) -> Range<Int>? {
        guard command.key.isEmpty else { return command.key }
        // A retrieval's keys are in a list of their own.
        var keys = KeyList(command)
        return keys.next(in: bytes.span.bytes)
    }

    /// Queues a command behind its key's round.
    func queue(_ text: String, key: String, ticket: UInt64 = 1) -> [InvalidationRounds.Effect] {
        var effects: [InvalidationRounds.Effect] = []
        let command = QueuedCommand(
            ticket: ticket, bytes: Array(text.utf8), key: Array(key.utf8),
            deadline: Instant(nanoseconds: .max))
        shard.rounds.enqueue(command, hash(key), at: now.instant, effects: &effects)
        return effects
    }

    /// Acknowledges for all holders, runs the queued commands and returns their replies.
    func endRound(_ key: String, _ effects: [InvalidationRounds.Effect]) -> String {
        for case .invalidate(let holder, let session, let order, let hash) in effects {
            _ = shard.rounds.acknowledge(hash, id: order, by: holder, session: session)
        }
        return runQueue(key)
    }

    private func runQueue(_ key: String) -> String {
        let parser = RequestParser(limits: ProtocolLimits(valueBytes: 1 << 20))
        var reply = ReplyBuffer(capacity: 64)
        for command in shard.rounds.takeQueue(hash(key), at: now.instant) {
            if shard.run(command, parser: parser, at: moment, reply: &reply).isRetrieval {
                reply.bytes.append(ReplyText.end)
            }
        }
        return flat(&reply)
    }

    /// Answers a holder's fetch with `item` and returns true if a copy was stored.
    func store(
        _ item: CoherenceMessage.Item?, key: String, session: UInt64 = 7,
        answeredAfter nanoseconds: Int64 = 0
    ) -> Bool {
        let bytes = Array(key.utf8)
        guard
            let fetch = shard.remoteCopies.register(
                bytes.span.bytes, hash(key), owner: 1, session: session, at: now.instant)
        else { return false }
        now.instant.nanoseconds += nanoseconds
        let copy = CoherenceMessage.Copy(
            number: fetch, session: session, key: bytes, item: item)
        shard.storeCopy(copy, hash(key), at: now)
        return hasCopy(key)
    }

    /// Returns true if the list of copies has the key.
    func hasCopy(_ key: String) -> Bool {
        let bytes = Array(key.utf8)
        return shard.remoteCopies.find(bytes.span.bytes, hash(key)) != nil
    }

    /// Answers a read from a copy; nil if there is none.
    func readCopy(_ verb: Verb, _ key: String) -> String? {
        let bytes = Array(key.utf8)
        var reply = ReplyBuffer(capacity: 64)
        let isRead = shard.readCopy(
            verb, key: bytes.span.bytes, hash: hash(key), at: now, reply: &reply)
        let text = flat(&reply)
        return isRead ? text : text.isEmpty ? nil : "<a reply without a copy>"
    }

    private func flat(_ reply: inout ReplyBuffer) -> String {
        var all: [UInt8] = []
        var position = 0
        for splice in reply.splices {
            all += reply.bytes.unsafeBytes[position..<splice.offset]
            all += splice.value.bytes
            position = splice.offset
            shard.unpin(splice.value.token)
        }
        all += reply.bytes.unsafeBytes[position...]
        reply.removeAll()
        return String(decoding: all, as: UTF8.self)
    }
}
