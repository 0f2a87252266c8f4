// Values too large for a connection's buffer are received directly into storage. The command's
// conditions are checked once the whole value has arrived.
public import MemcacheProtocol
public import Primitives
import Storage

/// A value that is still being received.
///
/// The connection fills ``destination`` and must then pass the upload to either
/// ``ShardInstance/finishUpload(_:_:line:key:hash:by:at:reply:)`` or
/// ``ShardInstance/abandonUpload(_:)``. Otherwise its memory leaks.
public struct Upload: ~Copyable {
    let reservation: Reservation
    let rule: StoreRule

    /// The memory for the data block, without its line ending.
    public var destination: UnsafeMutableRawBufferPointer { reservation.destination }
}

extension ShardInstance {
    /// Reserves storage for a value that does not fit in the connection's buffer.
    ///
    /// - Returns: The upload, or nil if the reservation failed. In that case an error reply has
    ///   been appended and the caller must discard the data block.
    public mutating func beginUpload(
        _ command: Command, line: RawSpan, key: RawSpan, hash: KeyHash, at now: Moment,
        reply: inout ReplyBuffer
    ) -> Upload? {
        let rule = Self.storeRule(of: command, at: now)
        do {
            let reservation = try store.reserve(
                key, valueCount: command.valueCount, attributes: rule.attributes, at: now.instant)
            return Upload(reservation: reservation, rule: rule)
        } catch {
            let result = StoreResult(outcome: StoreOutcome(error), valueCount: command.valueCount)
            dropStale(rule, key, hash, now)
            didChange(key, hash, now)
            finish(result, rule, key, now)
            Self.answer(result, command, line, key, &reply)
            return nil
        }
    }

    /// Completes a storage command whose data block has arrived in `upload.destination`.
    ///
    /// The conditions are checked now, in the same way as in ``execute``. The time to live counts
    /// from the start of the upload.
    public mutating func finishUpload(
        _ upload: consuming Upload, _ command: Command, line: RawSpan, key: RawSpan, hash: KeyHash,
        by caller: Caller = .nobody, at now: Moment, reply: inout ReplyBuffer
    ) {
        let rule = upload.rule
        let result: StoreResult
        switch decide(rule, key, hash, now) {
        case .put(let attributes):
            result = commit(upload.reservation, attributes, rule, key, hash, now)
        case .extend(let item, let attributes):
            let value = UnsafeRawBufferPointer(upload.destination)
            result = extend(item, with: value.bytes, attributes, rule, key, hash, now)
            store.abort(upload.reservation)
        case .refuse(let outcome):
            store.abort(upload.reservation)
            result = StoreResult(outcome: outcome, valueCount: command.valueCount)
        }
        didChange(key, hash, now)
        reviewMisses(after: command, result.outcome.kind, key, hash, by: caller, at: now)
        finish(result, rule, key, now)
        Self.answer(result, command, line, key, &reply)
    }

    /// Frees a partly received value after its connection closed or its data block ended
    /// incorrectly.
    public mutating func abandonUpload(_ upload: consuming Upload) {
        store.abort(upload.reservation)
    }

    /// Removes the item that an oversized value would have replaced.
    ///
    /// The caller sends the error reply and discards the data block.
    public mutating func refuseLargeValue(
        _ command: Command, key: RawSpan, hash: KeyHash, at now: Moment
    ) {
        let rule = Self.storeRule(of: command, at: now)
        dropStale(rule, key, hash, now)
        didChange(key, hash, now)
        finish(StoreResult(outcome: .tooLarge, valueCount: command.valueCount), rule, key, now)
    }

    private static func storeRule(of command: Command, at now: Moment) -> StoreRule {
        command.verb == .metaSet
            ? StoreRule(meta: command, at: now.clocks) : StoreRule(classic: command, at: now.clocks)
    }

    private static func answer(
        _ result: StoreResult, _ command: Command, _ line: RawSpan, _ key: RawSpan,
        _ reply: inout ReplyBuffer
    ) {
        if command.verb == .metaSet {
            answerMetaSet(command, line, key, result, &reply)
        } else {
            answerClassic(command, result.outcome, &reply)
        }
    }

    /// Stores the received value and consumes the reservation.
    private mutating func commit(
        _ reservation: Reservation, _ attributes: ItemAttributes, _ rule: StoreRule,
        _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> StoreResult {
        let expiry = attributes.expiry
        if (expiry == .never) == (rule.attributes.expiry == .never),
            !expiry.hasPassed(at: now.instant)
        {
            store.commit(reservation, key, hash: hash, attributes: attributes, at: now.instant)
            let count = reservation.destination.count
            return StoreResult(outcome: .stored, cas: attributes.cas, valueCount: count)
        }
        // A write with an older CAS inherits the old item's expiry, so the reserved item may have
        // the wrong layout (with or without an expiry field). This is rare, so just copy the value.
        let value = UnsafeRawBufferPointer(reservation.destination)
        let result = put(value.bytes, attributes, rule, key, hash, now)
        store.abort(reservation)
        return result
    }
}
