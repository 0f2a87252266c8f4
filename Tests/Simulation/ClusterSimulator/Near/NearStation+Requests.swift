// A station's commands and frames, in the steps that `DataLoop` takes.

import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing

/// A frame between two stations.
struct NearFrame {
    let header: PeerFrame
    var payload: [UInt8]

    /// The payload without its note.
    var text: [UInt8] { Array(payload[header.noteCount...]) }
    var note: NearNote? {
        header.noteCount == 0 ? nil : try? NearNote(protobuf: Array(payload[..<header.noteCount]))
    }
    var body: CoherenceMessage.Body? {
        header.kind == .coherence ? try? CoherenceMessage(protobuf: payload).body : nil
    }

    /// Returns the frames in `bytes`.
    static func all(in bytes: UnsafeRawBufferPointer) -> [NearFrame] {
        var (rest, frames) = (Array(bytes)[...], [NearFrame]())
        while let header = PeerFrame(taking: &rest) {
            frames.append(
                NearFrame(header: header, payload: Array(rest.prefix(header.payloadCount))))
            rest = rest.dropFirst(header.payloadCount)
        }
        return frames
    }
}

extension NearStation {
    /// Serves a command of a client that does not wait for the reply.
    ///
    /// - Returns: The reply if a copy gave it, or nil if the command was forwarded.
    func submit(_ wire: WireCommand, key: [UInt8]) -> [UInt8]? {
        var reply = ReplyBuffer(capacity: 128)
        var connection = RoutedConnection(3)
        defer { _ = router.disconnect(&connection) }
        let isAnswered = wire.withCommand(key) { command in
            let place = router.place(command.key, command.hash, isRead: false, isPeer: false)
            guard
                let route = router.route(
                    [wire.command], command.key, command.hash, place, isAlone: false,
                    of: &connection),
                case .answered = router.dispatch(
                    command, route, of: &connection, in: host, region: host.memory.regions.first,
                    reply: &reply)
            else { return false }
            return true
        }
        return isAnswered ? Array(reply.bytes.unsafeBytes) : nil
    }

    /// Handles a frame that another station has sent over its link.
    ///
    /// - Returns: The immediate answer, and the state of the command if the frame had one.
    func serve(_ frame: NearFrame, of asker: Int) throws(Finding) -> ([NearFrame], Execution?) {
        var peer = peer(asker)
        var reply = ReplyBuffer(capacity: 128)
        let (number, id) = (router.queue(of: &peer), Self.id(asker))
        var execution: Execution?
        do {
            try frame.payload.withUnsafeBytes { payload in
                guard frame.header.kind != .coherence else {
                    return try router.handleMessage(
                        frame.header, payload, of: id, over: number, answer: &reply.bytes)
                }
                // Stations do not compare their clocks, so requests have no deadline.
                var header = frame.header
                header.deadline = Instant(nanoseconds: .max)
                if let refusal = router.refusal(of: header) {
                    return router.refuse(header.identifier, refusal, into: &reply.bytes)
                }
                if header.noteCount > 0 { try router.applyNote(header, payload, of: id) }
                execution = execute(header, frame.text, of: &peer, into: &reply)
            }
        } catch { throw Finding("messages survive their encoding", "\(error)") }
        return (NearFrame.all(in: reply.bytes.unsafeBytes), execution)
    }

    private func execute(
        _ header: PeerFrame, _ text: [UInt8], of peer: inout RoutedConnection,
        into reply: inout ReplyBuffer
    ) -> Execution? {
        let wire = WireCommand(
            text: text, parser: RequestParser(limits: WireCommand.limits).forNodes)
        let key = Array(text.drop { $0 != 32 }.dropFirst().prefix { $0 > 32 })
        router.beginRequest(
            header.identifier, of: nil, deadline: header.deadline,
            isUnordered: header.kind == .unorderedRead, into: &reply)
        let execution = wire.withCommand(key) { command -> Execution? in
            let place = router.place(command.key, command.hash, isRead: false, isPeer: true)
            guard case .here(let notBefore) = place else {
                _ = router.dispatch(command, .refused(.moved), of: &peer, in: host, reply: &reply)
                return nil
            }
            let execution = router.execute(
                command, of: &peer, notBefore: notBefore, in: &shard.shard, reply: &reply)
            _ = router.finish(execution, command, of: &peer, behind: &reply)
            return execution
        }
        if wire.isRetrieval { reply.bytes.append(ReplyText.end) }
        let number = router.queue(of: &peer)
        text.withUnsafeBytes { router.endRequest($0, of: number, into: &reply) }
        return execution
    }

    /// Handles the answer to a frame that this station sent to `asked`.
    func receive(_ frame: NearFrame, from asked: Int, at now: ClockReading) throws(Finding) {
        var bytes = ByteWriter(capacity: 128)
        var header = frame.header
        header.deadline = now.instant
        header.encode(with: frame.payload, into: &bytes)
        guard let link = links.first(where: { $0.station == asked }),
            (try? router.receive(bytes.unsafeBytes, over: link.number, at: now.instant))
                == bytes.count
        else { throw Finding("answers make sense", "\(frame.payload)") }
        beginTurn(at: now)
    }

    /// Ends a turn, and returns the frames for this station's links and the deferred answers.
    func finishTurn() -> [(receiver: Int, isAnswer: Bool, frame: NearFrame)] {
        router.finishTurn()
        var frames: [(receiver: Int, isAnswer: Bool, frame: NearFrame)] = []
        _ = router.flush()
        while let effect = router.nextEffect() {
            guard case .reply(let number) = effect,
                let asker = peers.first(where: { $0.connection.queue == number })?.station
            else { continue }
            var output = ByteWriter(capacity: 128)
            _ = router.takeReplies(of: number, into: &output)
            frames += NearFrame.all(in: output.unsafeBytes).map { (asker, true, $0) }
        }
        for (receiver, _, output) in links where output.unsent > 0 {
            frames += NearFrame.all(in: output.bytes.unsafeBytes).map { (receiver, false, $0) }
            output.bytes.removeAll()
        }
        (host.lessors, host.news) = ([], [])
        return frames
    }
}
