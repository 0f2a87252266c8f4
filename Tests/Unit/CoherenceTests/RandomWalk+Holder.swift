// The holders' part of a walk.
import Primitives

@testable import Coherence

extension RandomWalk {
    private func clock(of holder: Int) -> Instant { holders[holder].clock.show(time) }

    /// Asks for a lease, if it is time.
    mutating func ask(_ holder: Int) {
        let now = clock(of: holder)
        guard !holders[holder].isStalled, holders[holder].lease.isDue(at: now) else { return }
        let question = CoherenceMessage.Renewal(
            bootID: holders[holder].bootID, session: holders[holder].lease.session, clock: now)
        send(.renewal(question), from: holders[holder].id, to: ann)
    }

    /// Fetches a copy, as a read does on a miss.
    mutating func fetch(_ holder: Int, _ key: Int) {
        let now = clock(of: holder)
        let session = holders[holder].lease.session
        guard !holders[holder].isStalled, holders[holder].lease.covers(session, at: now) else {
            return
        }
        let kept = holders[holder].remoteCopies.session(Self.names[key], Self.keys[key])
        guard kept != session,
            let number = holders[holder].remoteCopies.register(
                Self.names[key], Self.keys[key], session: session, at: now)
        else { return }
        send(
            .fetch(.init(number: number, session: session, key: Self.names[key])),
            from: holders[holder].id, to: ann)
    }

    /// The holder's process ends, and another one begins.
    mutating func startAgain(_ holder: Int) {
        let old = holders[holder]
        holders[holder] = WalkHolder(id: old.id, clock: old.clock, bootID: old.bootID + 1)
        counts.holderRestarts += 1
    }

    mutating func take(_ body: CoherenceMessage.Body, _ holder: Int) {
        let id = holders[holder].id
        switch body {
        case .lease(let lease):
            let echo = bug == .leaseCountsFromTheAnswer ? clock(of: holder) : lease.echo
            holders[holder].lease.apply(lease.grant, echo: echo)
            let kept = holders[holder].lease.session
            if roll(2) == 0 && bug != .sessionIsIgnored {
                _ = holders[holder].remoteCopies.sweep(at: clock(of: holder)) { _, session in
                    session != kept
                }
            }
        case .invalidation(let order):
            if bug == .orderSparesFetches {
                for key in 0..<2 where Self.keys[key] == order.hash {
                    let kept = holders[holder].remoteCopies.session(Self.names[key], order.hash)
                    if kept != nil { _ = holders[holder].remoteCopies.remove(order.hash) }
                }
            } else {
                _ = holders[holder].remoteCopies.remove(order.hash)
            }
            send(.acknowledged(order), from: id, to: ann)
        case .recall(let session):
            holders[holder].lease.revoke(session)
            send(.forgotten(session: session), from: id, to: ann)
        case .copy(let copy): take(copy, holder)
        default: break
        }
    }

    private mutating func take(_ copy: CoherenceMessage.Copy, _ holder: Int) {
        let now = clock(of: holder)
        for key in 0..<2 where Self.names[key] == copy.key {
            guard let item = copy.item else {
                holders[holder].remoteCopies.refuse(Self.keys[key], fetch: copy.number, at: now)
                continue
            }
            var number = copy.number
            if bug == .answersNeedNoFetch {
                // Treat this answer as the one that the holder is waiting for.
                _ = holders[holder].remoteCopies.remove(Self.keys[key])
                number =
                    holders[holder].remoteCopies.register(
                        copy.key, Self.keys[key], session: copy.session, at: now) ?? 0
            }
            let asked = holders[holder].remoteCopies.complete(
                Self.keys[key], fetch: number, session: copy.session, byteCount: 1, at: now)
            guard let asked else { continue }
            holders[holder].stored[key] = Int(item.version.value)
            // Compute the item's remaining lifetime as storage does.
            holders[holder].ends[key] = item.nanosecondsLeft.map { left in
                asked.advanced(by: .nanoseconds(left - left / 100))
            }
        }
    }
}
