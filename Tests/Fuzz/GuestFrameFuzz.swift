// Fuzzes the frames that an owner accepts from a guest, and checks what gets past its pass.

import Coherence
import Primitives
import Routing

/// Called by libFuzzer; the first byte chooses the guest's rights.
func fuzzGuestFrames(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 0 else { return 0 }
    var pass = GuestPass(isLeaseLink: start[0] & 1 != 0)
    pass.mayRead = start[0] & 2 != 0
    pass.mayCopy = start[0] & 4 != 0
    pass.keys.prefix = start[0] & 8 != 0 ? Array("a:".utf8) : []
    var owner = GuestOwner(pass: pass)
    var offset = 1
    while count - offset >= PeerFrame.headerBytes, let frame = PeerFrame(at: start + offset),
        GuestPass.accepts(frame), frame.payloadCount <= count - offset - PeerFrame.headerBytes
    {
        offset += PeerFrame.headerBytes
        owner.take(
            frame, Array(UnsafeBufferPointer(start: start + offset, count: frame.payloadCount)))
        offset += frame.payloadCount
    }
    return 0
}

/// The sessions and the directory of an owner, in which a member holds one key.
private struct GuestOwner {
    private static let (guest, member, held) = (NodeID(7), NodeID(8), KeyHash(value: 1))

    let pass: GuestPass
    private let now = Instant(nanoseconds: 1_000_000_000)
    private var sessions = ReadSessions(bootID: 0, at: Instant(nanoseconds: 0))
    private var rounds = InvalidationRounds()
    private var effects: [InvalidationRounds.Effect] = []

    init(pass: GuestPass) {
        self.pass = pass
        _ = sessions.renew(
            Self.member, bootID: 1, session: 0, at: now, serveUntil: now + .seconds(1))
        _ = rounds.keep(
            NearFetch(session: 1, key: [1]), Self.held, by: Self.member, at: now, effects: &effects)
    }

    mutating func take(_ frame: PeerFrame, _ payload: [UInt8]) {
        precondition(frame.kind != .handOff && frame.kind != .backup)
        if let note = try? NearNote(protobuf: Array(payload.prefix(frame.noteCount))) {
            let screened = pass.screen(note) { _ in false }
            for fetch in screened.fetches {
                precondition(!fetch.isHot && (fetch.session == 0 || mayCopy(fetch.key)))
            }
            if let release = screened.release { take(.release(release)) }
        }
        if frame.kind == .coherence, let message = try? CoherenceMessage(protobuf: payload),
            let body = try? pass.screen(message.body)
        {
            take(body)
        }
        precondition(rounds.mustWait(Self.held, sessions, at: now), "a guest ends another's copy")
    }

    private func mayCopy(_ key: [UInt8]) -> Bool {
        pass.mayRead && pass.mayCopy && key.starts(with: pass.keys.prefix)
    }

    private mutating func take(_ body: CoherenceMessage.Body) {
        switch body {
        case .renewal(let renewal):
            precondition(pass.isLeaseLink)
            let link = LeaseLink(loop: 0, connection: 1)
            _ = sessions.answer(
                renewal, of: Self.guest, at: now, serveUntil: now + .seconds(1), over: link)
        case .acknowledged(let copy):
            precondition(pass.isLeaseLink && copy.reads <= 15)
            _ = rounds.acknowledge(copy, by: Self.guest, &sessions, at: now)
        case .forgotten(let session): sessions.confirmRecall(session, by: Self.guest)
        case .prefixesDropped(let session): sessions.confirmPrefixes(session, by: Self.guest)
        case .release(let release):
            precondition(release.reads <= 15)
            for hash in release.hashes {
                _ = rounds.release(KeyHash(value: hash), by: Self.guest, release)
            }
        case .fetch(let fetch): precondition(mayCopy(fetch.key))
        case .fillAwaited, .fillGivenUp, .missGivenUp, .missUnseen: precondition(pass.mayRead)
        case .flushSent: break
        case .heat(let heat):
            precondition(heat.arcs.isEmpty && heat.keys.allSatisfy { mayCopy($0.key) })
        case .account(let account):
            precondition(
                account.keys.isEmpty && account.text.isEmpty && account.load.guests.isEmpty)
            precondition((0...1e12).contains(account.load.operations))
        default: preconditionFailure("an owner accepts \(body) from a guest")
        }
    }
}
