// The owner's answers to near nodes: grants for their fetches, and the end of released copies.
internal import Coherence
internal import DataPlane
internal import Placement
internal import Primitives

extension DeferredCommands {
    /// Applies the note of a near node's request, and keeps the answer for the request's reply.
    mutating func take(
        _ note: NearNote, of holder: NodeID, in frame: PeerFrame, _ gate: ServeGate?,
        at now: ClockReading
    ) {
        var answer = NearNote()
        for fetch in note.fetches {
            answer.grants.append(grant(fetch, to: holder, epoch: frame.epoch, gate, at: now))
        }
        // If the release is ignored, the write invalidates the copy like any other.
        if let release = note.release { _ = apply(release, of: holder) }
        replyNote = answer.grants.isEmpty ? nil : (frame, answer.protobuf)
    }

    /// Returns the note for the reply to a request, which is empty if the request had no fetches.
    @inline(__always)
    mutating func takeReplyNote(_ identifier: UInt64, deadline: Instant) -> [UInt8]? {
        guard replyNote != nil, let (request, bytes) = replyNote.take() else { return nil }
        return request.identifier == identifier && request.deadline == deadline ? bytes : nil
    }

    private mutating func grant(
        _ fetch: NearFetch, to holder: NodeID, epoch: UInt64, _ gate: ServeGate?,
        at now: ClockReading
    ) -> NearGrant {
        let hash = KeyHash(of: fetch.key.span.bytes)
        var grant = NearGrant(number: fetch.number, hash: hash)
        // Provide no copy if the holder's routing table is newer, because the key may have moved.
        guard host.copiesHotKeys, let gate, epoch <= gate.table.epoch, !fetch.key.isEmpty,
            case .serve(let notBefore) = gate.verdict(fetch.key.span.bytes, hash)
        else { return grant }
        if !fetch.isHot, fetch.key.withUnsafeBytes(host.forbidsCopies) {
            grant.refusal = .forbidden
            return grant
        }
        let (host, moment) = (host, Moment(now, notBefore: notBefore))
        let startsRound = host.use(hash) { shard in
            let mayKeep = host.useSessions(at: now.instant) {
                $0.mayKeep(holder, session: fetch.session, at: now.instant)
            }
            guard mayKeep else { return false }
            fetch.answer(&grant, of: holder, in: &shard, at: moment, effects: &effects)
            return grant.refusal == .directoryFull && shard.rounds.hasRounds
        }
        if startsRound { watch(host.shard(of: hash)) }
        return grant
    }

    /// Stops listing a near node for the keys that it has released.
    ///
    /// - Returns: The keys that it must release again, because a fetch has overtaken the release.
    func apply(_ release: NearRelease, of holder: NodeID) -> CoherenceMessage.Body? {
        var rest = release
        rest.hashes.removeAll { value in
            let hash = KeyHash(value: value)
            return host.use(hash) { $0.rounds.release(hash, by: holder, release) }
        }
        return rest.hashes.isEmpty ? nil : .retained(rest)
    }
}
