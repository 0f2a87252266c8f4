import Placement
import Primitives
import Testing

@testable import ControlPlane

/// Tests when a member that was lost may own keys again.
@Suite struct QuarantineTests {
    /// Returns the seconds that a member waits after each loss, given its seconds in the ring
    /// before.
    private func waits(after stays: [Int], isListed: Bool = false, _ departure: Departure = .died)
        -> [Int]
    {
        var (quarantines, now, node) = (Quarantines(), Instant(nanoseconds: 0), member("a"))
        return stays.map { stay in
            now = now.advanced(by: .seconds(stay))
            quarantines.note(.remove(node.id, bootID: 1, departure), isListed: isListed, at: now)
            let back = now.advanced(by: .seconds(3))
            now = quarantines.end(of: node.id, aliveSince: back, ControlPlaneSettings()) ?? back
            quarantines.note(.admit(node), isListed: isListed, at: now)
            node.bootID += 1
            return Int(back.duration(to: now).components.seconds)
        }
    }

    @Test("the wait begins with the third loss and doubles, until ten minutes pass without one")
    func doubles() {
        let found = waits(after: [1, 1, 1, 1, 1, 1, 1, 599, 1, 601, 1, 1])
        #expect(found == [0, 0, 10, 20, 40, 80, 160, 300, 300, 0, 0, 10])
    }

    @Test("a node that clients list waits only if it is lost within seconds of each return")
    func sparesListedNodes() {
        #expect(waits(after: [1, 11, 11, 11, 9, 9, 9], isListed: true) == [0, 0, 0, 0, 0, 10, 20])
    }

    @Test("a node without a lease waits at once, and one that leaves never does")
    func dependsOnDeparture() {
        #expect(waits(after: [1, 1], .leaseless) == [10, 20])
        #expect(waits(after: [1, 1, 1, 1], .left) == [0, 0, 0, 0])
    }

    @Test("losses that a node applies all at once count as one, and the list has a limit")
    func limitsRecords() {
        var (quarantines, now) = (Quarantines(), Instant(nanoseconds: 0))
        func isKeptOut() -> Bool {
            quarantines.end(of: NodeID(0), aliveSince: now, ControlPlaneSettings()) != nil
        }
        for _ in 0..<5 {
            quarantines.note(.remove(NodeID(0), bootID: 1, .died), isListed: false, at: now)
        }
        #expect(!isKeptOut())
        now = now.advanced(by: .seconds(1))
        for number in 0...UInt64(Quarantines.limit) {
            quarantines.note(
                .remove(NodeID(number), bootID: 1, .leaseless), isListed: false, at: now)
            #expect(isKeptOut() == (number < Quarantines.limit))
        }
    }

    @Test("a member that flaps enters the ring twice more, and then stays out until it is steady")
    func keepsRingSteady() throws {
        var cluster = try TestNodes.cluster(["a", "b", "c"])
        cluster.run(milliseconds: 3_000)
        var returns: [Bool] = []
        for _ in 0..<5 {
            cluster.isolated = ["c"]
            cluster.run(milliseconds: 5_000)
            try #require(cluster.members("a") == ["a", "b"])
            cluster.isolated = []
            cluster.run(milliseconds: 4_000)
            returns.append(cluster.members("a").contains("c"))
        }
        #expect(returns == [true, true, false, false, false])
        cluster.run(milliseconds: 10_000)
        #expect(cluster.members("a").contains("c"))
    }
}
