import Placement
import Primitives
import Testing

@testable import ControlPlane

@Suite final class SessionWatchTests {
    private var state: CoordinatorState
    private var watch = SessionWatch(isOn: true)
    private var now = Instant(nanoseconds: 0)
    private let node = Member.id(ofName: "a")

    init() throws {
        state = try CoordinatorState(founding: 2, Self.current("a"), RingSettings())
        _ = state.apply(.join(Self.current("b")))
    }

    private static func current(_ name: String) -> Member {
        var member = member(name)
        member.protocolVersion = SessionWatch.protocolVersion
        return member
    }

    private func prefix(_ site: Int) -> [UInt8] { Array("site\(site):2::".utf8) }

    private func store(_ count: Int, site: Int = 0, _ way: SessionWay = .fromGuest) throws {
        let key = prefix(site) + Array(repeating: UInt8(ascii: "a"), count: 64)
        let match = try #require(key.withUnsafeBytes(SessionKeys.match))
        for id in 0..<count {
            watch.record(match, KeyHash(value: UInt64(id)), way, at: now)
        }
    }

    /// Reports that every owner has copied and counted `items` of each prefix.
    private func count(items: Int) -> Protection? {
        let prefixes = state.topology?.ring.backups.prefixes ?? []
        let counts = prefixes.map { _ in BackupCount(items: items, missing: 0) }
        for backup in state.topology?.backups ?? [] {
            _ = state.apply(
                .backup(BackupReport(id: backup.id, .counted, counts: counts), of: backup.owner))
        }
        guard let topology = state.topology, !prefixes.isEmpty else { return nil }
        return Protection(topology, state.backups) { _ in true }
    }

    /// Applies the watch's next proposal some seconds later, and returns the backed-up prefixes.
    private func list(after seconds: Int = 3, items: Int = 1) -> [[UInt8]] {
        now = now.advanced(by: .seconds(seconds))
        let protection = count(items: items)
        let change = watch.nextChange(of: state, protection, at: node, isLeader: true, at: now)
        if case .backUpSessions(let added, let removed) = change {
            _ = state.apply(.backUpSessions(adding: added, removing: removed))
        }
        return state.topology?.ring.backups.prefixes ?? []
    }

    @Test func aPrefixNeedsDifferentIDs() throws {
        for _ in 0..<10 { try store(1) }
        #expect(list().isEmpty && watch.unprotected(in: state).isEmpty)
        try store(2)
        #expect(list() == [prefix(0)] && state.automaticBackups.prefixes == [prefix(0)])
    }

    @Test func aServerListGetsAdviceAndABalancerABackup() throws {
        for name in ["a", "b"] { _ = state.apply(.directClients(at: Member.id(ofName: name))) }
        try store(20, .fromClient)
        #expect(list().isEmpty && watch.unprotected(in: state).map(\.prefix) == [prefix(0)])
        _ = state.apply(.clientRouting(.anyNode))
        #expect(list() == [prefix(0)])
    }

    @Test func oneAddressNeedsEightIDs() throws {
        _ = state.apply(.directClients(at: node))
        try store(7, .fromClient)
        #expect(list().isEmpty)
        try store(8, .fromClient)
        #expect(list() == [prefix(0)])
    }

    @Test func aServerListIsNotTakenForOneAddressBeforeAllNodesHaveReported() throws {
        try store(20, .fromClient)
        _ = state.apply(.directClients(at: node))
        #expect(list().isEmpty && list(after: 1).isEmpty)
        _ = state.apply(.directClients(at: Member.id(ofName: "b")))
        #expect(list().isEmpty)
    }

    @Test func aKnownServerListIsNotTakenForOneAddress() throws {
        _ = state.apply(.clientRouting(.byKey))
        _ = state.apply(.directClients(at: node))
        try store(20, .fromClient)
        #expect(list().isEmpty && list().isEmpty)
    }

    @Test func theIDsFromBeforeAnUpgradeDoNotShowOneAddress() throws {
        var former = state
        _ = former.apply(.join(member("c")))
        try store(20, .fromClient)
        #expect(watch.nextChange(of: former, nil, at: node, isLeader: true, at: now) == nil)
        _ = state.apply(.directClients(at: node))
        #expect(list().isEmpty && list().isEmpty)
        try store(8, .fromClient)
        #expect(list() == [prefix(0)])
    }

    @Test func anotherNodesClientsMatterOnlyIfTheyStoreTheseSessions() throws {
        for name in ["a", "b"] { _ = state.apply(.directClients(at: Member.id(ofName: name))) }
        for site in 0..<3 { try store(1, site: site, .fromClient) }
        try store(40, site: 0, .forwarded)
        try store(40, site: 1, .forwarded)
        try store(1, site: 1, .fromMember)
        try store(31, site: 2, .forwarded)
        try store(40, site: 3, .fromMember)
        // A node without keys forwards all that a server list sends it.
        try store(40, site: 4, .forwarded)
        #expect(list() == [prefix(0)] && watch.unprotected(in: state).count == 4)
    }

    @Test func aServerListThatFindsTheOwnersGetsNoBackupWhenKeysMove() throws {
        state = try CoordinatorState(founding: 2, Self.current("a"), RingSettings(.ketama))
        _ = state.apply(.join(Self.current("b")))
        for name in ["a", "b"] { _ = state.apply(.directClients(at: Member.id(ofName: name))) }
        try store(40, .fromClient)
        try store(40, .forwarded)
        #expect(list().isEmpty && watch.unprotected(in: state).count == 1)
    }

    @Test func nothingIsAddedWhileAMemberRunsTheFormerRelease() throws {
        _ = state.apply(.join(member("c")))
        try store(2)
        #expect(list().isEmpty && watch.unprotected(in: state).count == 1)
    }

    @Test func theOperatorsChoicesStand() throws {
        try store(2)
        watch.isOn = false
        #expect(list().isEmpty && watch.unprotected(in: state).isEmpty)
        watch.isOn = true
        #expect(list() == [prefix(0)])
        _ = state.apply(.backUp(adding: [], removing: [prefix(0)]))
        state = try CoordinatorState(snapshot: state.protobuf)
        try store(9)
        #expect(list().isEmpty && watch.unprotected(in: state).isEmpty)
    }

    @Test func theListAndTheSightingsAreLimited() throws {
        for site in 0..<100 { try store(2, site: site) }
        #expect(watch.unprotected(in: state).count == SessionWatch.sightingLimit)
        #expect(list().count == SessionWatch.listLimit && list().count == SessionWatch.listLimit)
        for site in 0..<100 { _ = state.apply(.backUp(adding: [], removing: [prefix(site)])) }
        #expect(state.automaticBackups.declined.count == AutomaticBackups.declinedLimit)
    }

    @Test func onlyAnAutomaticPrefixIsRetired() throws {
        _ = state.apply(.backUp(adding: [prefix(1)], removing: []))
        try store(2)
        #expect(list().count == 2 && list(after: 90_000).count == 2)
        #expect(list(items: 0).count == 2 && list(after: 86_000, items: 0).count == 2)
        #expect(list(after: 400, items: 0) == [prefix(1)])
    }
}
