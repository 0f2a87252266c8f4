// The owner's part of a walk: what the shell does around a shard.
import Primitives

@testable import Coherence

extension RandomWalk {
    mutating func takeAtOwner(_ message: CoherenceMessage) {
        switch message.body {
        case .renewal(let renewal):
            let limit = bug == .readLeaseOutlivesServeLease ? always : serveUntil
            guard now < serveUntil,
                let grant = sessions.renew(
                    message.sender, bootID: renewal.bootID, session: renewal.session,
                    at: now,
                    serveUntil: limit)
            else { return }
            send(.lease(.init(grant: grant, echo: renewal.clock)), from: ann, to: message.sender)
        case .fetch(let fetch): answer(fetch, of: message.sender)
        case .acknowledged(let order): acknowledge(order, by: message.sender)
        case .forgotten(let session): sessions.confirmRecall(session, by: message.sender)
        default: break
        }
    }

    private mutating func answer(_ fetch: CoherenceMessage.Fetch, of holder: NodeID) {
        var copy = CoherenceMessage.Copy(
            number: fetch.number, session: fetch.session, key: fetch.key)
        for key in 0..<2 where Self.names[key] == fetch.key && mayServe {
            guard sessions.mayKeep(holder, session: fetch.session, at: now) else { continue }
            let loan = rounds.lend(Self.keys[key], at: now)
            guard
                loan != nil || rounds.keep(Self.keys[key], by: holder, session: fetch.session)
                    || isKeptByMistake(key)
            else { continue }
            if loan != nil { counts.loans += 1 }
            copy.item = CoherenceMessage.Item(
                version: Version(value: UInt64(current[key])), flags: 0, clientCAS: 0,
                nanosecondsLeft: bug == .loanHasNoEnd ? nil : loan, value: [])
        }
        send(.copy(copy), from: ann, to: holder)
    }

    private func isKeptByMistake(_ key: Int) -> Bool {
        switch bug {
        case .keptDuringARound: rounds.hasRounds
        case .keptDuringAnUpload: uploading[key]
        default: false
        }
    }

    private mutating func acknowledge(_ order: CoherenceMessage.Invalidation, by holder: NodeID) {
        let isOver = rounds.acknowledge(
            order.hash, id: order.id, by: holder, session: order.session)
        if isOver || bug == .oneAckEndsTheRound { runQueue(order.hash) }
    }

    // MARK: Changes

    /// A command that changes a key.
    mutating func change(_ key: Int) {
        guard mayServe else { return }
        guard rounds.mustWait(Self.keys[key], sessions, at: now) else { return apply(key) }
        var effects: [InvalidationRounds.Effect] = []
        rounds.enqueue(command(1), Self.keys[key], at: now, effects: &effects)
        send(effects)
        if bug == .roundEndsBeforeAcks { runQueue(Self.keys[key]) }
    }

    /// Recalls the copies of a key that is no longer hot.
    mutating func recall(_ key: Int) {
        var effects: [InvalidationRounds.Effect] = []
        rounds.recall(Self.keys[key], at: now, effects: &effects)
        send(effects)
    }

    /// Starts or finishes receiving a value.
    mutating func upload(_ key: Int) {
        if uploading[key] {
            uploading[key] = false
            rounds.endUpload(Self.keys[key])
            if mayServe { apply(key) }
        } else if mayServe && !rounds.isKept(Self.keys[key]) {
            uploading[key] = true
            rounds.beginUpload(Self.keys[key])
            counts.uploads += 1
        }
    }

    private mutating func apply(_ key: Int) {
        current[key] = nextValue
        nextValue += 1
        counts.changes += 1
    }

    private mutating func send(_ effects: [InvalidationRounds.Effect]) {
        for case .invalidate(let holder, let session, let order, let hash) in effects {
            send(
                .invalidation(.init(session: session, id: order, hash: hash)), from: ann,
                to: holder)
        }
    }

    /// Runs a key's queued commands; the lease and ownership are checked at this point.
    private mutating func runQueue(_ hash: KeyHash) {
        let queue = bug == nil ? rounds.takeQueue(hash, at: now) : rounds.endRound(hash)
        guard mayServe, !queue.isEmpty else { return }
        for key in 0..<2 where Self.keys[key] == hash { apply(key) }
    }

    // MARK: Leases and restarts

    mutating func stepOwner() {
        let before = rounds.suspensions
        var ended = rounds.step(&sessions, at: now)
        if bug == .suspensionEndsTheRound, rounds.suspensions > before { ended = Self.keys }
        for hash in ended { runQueue(hash) }
        if isNew && (bug == .restartedOwnerDoesNotWait || sessions.isRecallDone(at: now)) {
            isNew = false
        }
        if isRecalling && (bug == .handOffWaitsForNobody || sessions.isRecallDone(at: now)) {
            isRecalling = false
            counts.handOffs += 1
            changeOwner()
        }
        // The next owner waits until the lease is over on any clock, and no longer.
        let margin = milliseconds(2_000) / 50
        if now.nanoseconds >= serveUntil.nanoseconds + margin {
            counts.takeovers += 1
            changeOwner()
            serveUntil = now + milliseconds(2_000)
        }
    }

    /// Another node owns the keys for a moment, and changes them as it likes.
    private mutating func changeOwner() {
        for key in 0..<2 { apply(key) }
        counts.suspensions += rounds.suspensions
        rounds = InvalidationRounds()
        uploading = [false, false]
    }

    mutating func renewServeLease() {
        guard now < serveUntil, roll(2) > 0 else { return }
        serveUntil = now + milliseconds(2_000)
    }

    /// Recalls all copies before another node takes over the keys.
    mutating func handOff() {
        guard mayServe else { return }
        isRecalling = true
        for recall in sessions.recallAll(at: now) {
            send(recall.message, from: ann, to: recall.holder)
        }
    }

    /// The owner's process ends, and another one begins.
    mutating func restartOwner() {
        guard !isRecalling else { return }
        bootID += 1
        counts.ownerRestarts += 1
        counts.suspensions += rounds.suspensions
        sessions = ReadSessions(bootID: bootID, at: now)
        rounds = InvalidationRounds()
        uploading = [false, false]
        isNew = true
    }
}
