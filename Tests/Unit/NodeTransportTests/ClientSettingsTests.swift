import Primitives
import Testing

@testable import NodeTransport

extension ClientSettings {
    /// Every setting, with the longest list of rules.
    static let fullest = ClientSettings {
        ($0.refusesFlushes, $0.refusesDumps, $0.refusesWatching) = (true, true, true)
        ($0.redactsKeys, $0.deletesPrefixes) = (true, true)
        ($0.itemSizeLimit, $0.idleTimeoutSeconds) = (8 << 20, 60)
        $0.fillRules = (0..<FillRule.limit).map {
            FillRule(prefix: Array(repeating: UInt8($0), count: 250), waitMilliseconds: 60_000)
        }
    }

    init(_ edit: (inout Self) -> Void) {
        self.init()
        edit(&self)
    }
}

struct ClientSettingsTests {
    private func rule(_ prefix: String, _ milliseconds: UInt32) -> FillRule {
        FillRule(prefix: Array(prefix.utf8), waitMilliseconds: milliseconds)
    }

    @Test func aNearNodeTakesWhatAnyOwnerHas() {
        let none = ClientSettings()
        #expect(none.inheriting(from: [none, .fullest]) == .fullest)
        #expect(none.inheriting(from: [.fullest, none]) == .fullest)
        #expect(ClientSettings.fullest.inheriting(from: [none]) == .fullest)
    }

    @Test func ownNumbersAndRulesWinAndOtherwiseTheHighest() {
        let owners = [(10, 100), (30, 300), (20, 200)].map { number, wait in
            ClientSettings {
                ($0.itemSizeLimit, $0.idleTimeoutSeconds) = (number, number)
                $0.fillRules = [rule("a", UInt32(wait)), rule("b", UInt32(wait))]
            }
        }
        let own = ClientSettings { ($0.idleTimeoutSeconds, $0.fillRules) = (0, [rule("b", 5)]) }
        let all = own.inheriting(from: owners)
        #expect(all.itemSizeLimit == 30 && all.idleTimeoutSeconds == 0)
        #expect(all.fillRules == [rule("b", 5), rule("a", 300)])
    }

    @Test func anOwnersSettingsLastUntilItChangesThemOrLeaves() {
        let (shared, none) = (SharedClientSettings(), ClientSettings())
        #expect(!shared.knowsOwners)
        #expect(shared.adopt(none, of: NodeID(1)) && shared.knowsOwners)
        #expect(shared.adopt(.fullest, of: NodeID(2)))
        #expect(!shared.adopt(none, of: NodeID(3)) && !shared.reload(none))
        #expect(!shared.keepOwners { _ in false } && shared.current == .fullest)
        #expect(shared.keepOwners { $0 != NodeID(2) } && shared.current == none)
        #expect(shared.adopt(.fullest, of: NodeID(1)) && shared.adopt(none, of: NodeID(1)))
        #expect(shared.current == none)
    }
}
