// Sends a write of a backed-up key again if it got no reply; `ClusterRouter+Receipts` answers it.
//
// 1. A write is repeated only after the deadline of its previous attempt.
// 2. It is not repeated once its client has written the key again, or has given up.
// 3. If it fails after all, its outcome is unknown.
import Coherence
import MemcacheProtocol
import Placement
import Primitives

/// The first attempts of the writes that one event loop repeats.
struct RepeatedWrites {
    /// The most writes; one stays listed until its time for repetitions has passed.
    static let limit = 16_384

    /// True if the owners keep receipts, without which no write is repeated.
    var isEnabled = false
    private var writes: [Forwarder.Slot: (write: RepeatedWrite, end: Instant)] = [:]

    subscript(request: PendingRequest) -> RepeatedWrite? { writes[Forwarder.Slot(request)]?.write }

    /// Lists a write, or returns false if there are too many.
    mutating func add(_ write: RepeatedWrite, for request: PendingRequest) -> Bool {
        guard writes.count < Self.limit else { return false }
        writes[Forwarder.Slot(request)] = (write, request.beganAt + Timing.longWriteWait * 2)
        return true
    }

    mutating func expire(at now: Instant) {
        if !writes.isEmpty { writes = writes.filter { now < $0.value.end } }
    }
}

extension Forwarder {
    /// Records a write of a backed-up key, and returns the latest time at which it may run.
    ///
    /// A write that is delayed for longer could replace what its client has written after a
    /// timeout.
    @inline(never)
    mutating func prepare(
        backedUpWrite request: inout PendingRequest, _ text: UnsafeRawBufferPointer,
        over link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>
    ) -> Instant {
        let isDeletion = request.verb == .delete || request.verb == .metaDelete
        let latest =
            isDeletion
            ? request.deadline - Timing.turnMargin : shortDeadline(of: request, text, over: link)
        var write = RepeatedWrite(id: 0, epoch: 0)
        if request.isRepeat {
            // No node has held a key since epoch 0, so a write that is no longer listed is refused.
            write = repeats[request] ?? write
            open.pointee.noteRepeat(of: write)
        } else {
            write.epoch = epoch
            write.id = RepeatedWrite.id(
                from: id, request: open.pointee.nextNumber,
                deadline: open.pointee.clockDistance.reading(at: latest), request.hash)
        }
        var sending = SentLines.Sending(
            epoch: epoch, steadyEnd: faults.steadyTime + (request.deadline - now))
        if repeats.isEnabled, !request.isPart { sending.attempt = (write, latest) }
        request.line = link.pointee.lines.add(text, sending)
        return latest
    }

    /// Lists a write that may have run, and returns the time to repeat it; nil if it must fail.
    mutating func prepareRepetition(of write: ParkedCommand, _ responder: borrowing Responder)
        -> Instant?
    {
        let request = write.request
        guard let (first, end) = write.sent?.sending.attempt,
            responder.replies.connections.find(request.connection)?.pointee.keys.isWrittenAgain(
                request.hash, after: request.slot) == false,
            repeats.add(first, for: request)
        else { return nil }
        return end
    }
}
