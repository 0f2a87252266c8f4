import Coherence
import Placement
import Primitives
import Testing

@testable import Routing

/// An owner with one lease link from a guest whose keys begin with `a:`.
@Suite struct GuestLinkTests {
    private let bench: Bench
    private let link: ConnectionNumber
    private let guest = Bench.member(9).id

    init() throws {
        bench = try Bench()
        link = Self.admit(to: bench)
    }

    private static func admit(to bench: Bench) -> ConnectionNumber {
        var pass = GuestPass(isLeaseLink: true)
        pass.keys.prefix = Array("a:".utf8)
        let link = bench.connect(isPeer: true)
        bench.router.admit(Bench.member(9).id, pass, over: link)
        _ = bench.frames(over: link)
        return link
    }

    private func renew() throws -> UInt64? {
        let renewal = CoherenceMessage.Renewal(bootID: 1, session: 0, clock: bench.host.now)
        guard case .lease(let lease) = try bench.hear(.renewal(renewal), from: 9, over: link) else {
            return nil
        }
        return lease.grant.session
    }

    /// Returns the size of the table that a request gets; nil without an answer.
    private func askForTable(after epoch: UInt64) throws -> Int? {
        var output = ByteWriter(capacity: 64)
        try bench.router.sendTable(after: epoch, over: link, into: &output)
        return Bench.frames(in: Array(output.unsafeBytes)).first?.payload.count
    }

    @Test func onlyTheSessionsOwnLinkAnswersForIt() throws {
        let session = try #require(try renew())
        _ = try bench.hear(.forgotten(session: session), from: 9, over: Self.admit(to: bench))
        #expect(bench.host.sessions.end(of: session, guest, at: bench.host.now) != nil)
        _ = try bench.hear(.forgotten(session: session), from: 9, over: link)
        #expect(bench.host.sessions.end(of: session, guest, at: bench.host.now) == nil)
    }

    @Test func renewalsAndTablesAreRationed() throws {
        #expect(try (0..<60).compactMap { _ in try renew() }.count == GuestLinks.renewalLimit)
        #expect(try askForTable(after: 0) ?? 0 > 0)
        #expect(try askForTable(after: 0) == nil)
        bench.pass(milliseconds: 1_000)
        #expect(try renew() != nil)
        #expect(try askForTable(after: 0) ?? 0 > 0)
    }

    @Test func aNodeWithoutAServeLeaseGivesNoFirstTable() throws {
        bench.host.lease = ServeLease()
        #expect(try renew() == nil)
        #expect(try askForTable(after: 0) == 0)
    }

    @Test func onlyTheHotKeysOfItsPrefixAreAnnounced() throws {
        bench.router.handleMail(.ownHotKeys([Array("a:1".utf8), Array("b:1".utf8)]))
        let expected = CoherenceMessage.HotKey(hash: bench.hash("a:1"), holders: [guest])
        #expect(try Bench.messages(in: bench.frames(over: link)) == [.hotKeys([expected])])
    }

    @Test(arguments: [
        KeyScope(prefix: Array("shop:".utf8)), KeyScope(excluded: [Array("b".utf8)]),
    ])
    func aTableHidesOtherPrefixesAndPlacesOwnKeysAlike(keys: KeyScope) throws {
        let prefixes = ["shop:", "blog:secret:", "blog:hidden:", "shop:cart:", "s", "bank:"]
            .map { Array($0.utf8) }
        let function = try PositionFunction(
            prefixes.map { ClientRule(.crc32, .modulo($0.count), prefix: $0) })
        var ring = RingSettings()
        ring.backups = BackupList(prefixes)
        let owner = Bench.member(1)
        let table = try Topology(founding: [owner], ring: ring)
        let followed = try #require(
            try table.following(function, .none))
        let bytes = followed.protobuf(masking: keys.foreignLength)
        for word in ["secret", "hidden", "blog", "bank"] {
            #expect(!bytes.indices.contains { bytes[$0...].starts(with: word.utf8) }, "\(word)")
        }
        let masked = try Topology(protobuf: bytes)
        let seen = masked.crossing?.function ?? masked.function
        for key in ["shop:1", "shop:cart:2"].map({ Array($0.utf8) }) {
            let hash = KeyHash(of: key.span.bytes)
            let positions = [seen, function].map { $0.position(of: key.span.bytes, hash) }
            let isBackedUp = masked.ring.backups.contains(key.span.bytes)
            #expect(positions[0] == positions[1] && isBackedUp)
        }
    }

    @Test func aLinkThatIsNotReadGetsNoMoreMessages() {
        let message = [UInt8](repeating: 0, count: GuestLinks.unreadLimit / 4)
        for _ in 0..<8 { bench.router.handleMail(.forGuest(message, link)) }
        #expect(bench.frames(over: link).count == 4)
    }
}
