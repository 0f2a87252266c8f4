// The parts of outage handling that concern one link: its silence, and its writes in flight.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Link {
    /// The next step for a write or an owed delete that a frame has ended.
    enum WriteEnd {
        /// The frame is handled like any other.
        case ordinary
        /// An owed delete has ended.
        case owedDelete(OwedDeletes.Result)
        /// The owner does not execute writes now; `isWhole` is false if it kept the value.
        case refused([UInt8], isWhole: Bool)
    }

    /// Frees the command line of a write that `frame` ends, and decides what happens next.
    mutating func endWrite(
        _ request: PendingRequest, _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer,
        _ parser: RequestParser, isSoft: Bool
    ) -> WriteEnd {
        if frame.kind == .reply && request.failure.isOfChange { outage = nil }
        guard request.line != PendingRequest.owedDelete else {
            guard frame.kind == .reply else {
                let isInDoubt = payload.first == ServeGate.Refusal.inDoubt.rawValue
                return .owedDelete(isInDoubt ? .inDoubt : .failed)
            }
            let isError = payload.dropFirst(6).starts(with: "_ERROR".utf8)
            return .owedDelete(isError ? .failed : .executed(epoch: frame.epoch))
        }
        // A key that has moved is no sign of an outage, and an overtaken write must fail.
        guard isSoft, frame.kind == .notExecuted,
            let reason = payload.first.flatMap({ ServeGate.Refusal(rawValue: $0) }),
            reason != .moved && reason != .overtaken
        else {
            lines.release(request.line)
            return .ordinary
        }
        let line = lines.take(request.line).line
        let returned = Array(payload[1...])
        guard line.withUnsafeBytes({ SoftAnswer($0, request.failure, parser) }) != nil else {
            return .ordinary
        }
        let isWhole = parser.hash(ofKeyIn: returned) == request.hash
        return .refused(isWhole ? returned : line, isWhole: isWhole)
    }

    /// Frees the command line of a write that will get no reply, and returns the write if it has a
    /// soft answer.
    mutating func doubt(_ request: PendingRequest, _ parser: RequestParser) -> ParkedCommand? {
        guard request.line != PendingRequest.noLine else { return nil }
        let (line, sending) = lines.take(request.line)
        var write = ParkedCommand(request, [], for: .delete)
        write.answer = line.withUnsafeBytes { SoftAnswer($0, request.failure, parser) }
        write.sent = (member.id, sending)
        return write.answer == nil ? nil : write
    }

    /// Measures the peer's silence, and probes it if it leaves requests waiting.
    @inline(__always)
    mutating func probe(
        _ open: UnsafeMutablePointer<OpenLink>, _ faults: inout FaultState, at now: Instant
    ) {
        // A node that is cut off must find its idle links dead before it sends writes into them.
        if faults.hasLostLease { open.pointee.watch.isDoubted = true }
        faults.isChecked = true
        open.pointee.watch.check(isAwaited: open.pointee.inFlight > 0, at: now)
        if open.pointee.inFlight > 0 || open.pointee.watch.isSilent || open.pointee.watch.isDoubted
        {
            faults.isWatching = true
        }
        if open.pointee.watch.beginProbe(at: now) {
            // Epoch 0 keeps the peer from waiting for this node's table.
            PeerFrame(.request, identifier: LinkWatch.probeNumber, epoch: 0)
                .encode(into: &output.bytes)
        }
    }
}
