import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

/// Orderly stops in a cluster with `--keep-vote`.
@Suite struct KeptVoteTests {
    private var cluster = TestNodes()
    private let names = ["a", "b", "c"]

    init() throws {
        cluster.settings.stop.keepsVote = true
        try cluster.start("a", .found(RingSettings()))
        for name in ["b", "c"] { try cluster.start(name, .join(["a:21211"])) }
        cluster.run(milliseconds: 3_000)
        try #require(cluster.members("a") == names && voters(at: "a") == names)
    }

    private func voters(at name: String) -> [String] {
        let voters = cluster[name].instance.raft.configuration.voters
        return (names + ["d"]).filter { voters.contains(Member.id(ofName: $0)) }
    }

    /// Stops nodes together, and lets the others react.
    private mutating func stop(_ stopping: String...) {
        for name in stopping { cluster.step(.leave, on: name) }
        for _ in 0..<300 {
            cluster.run(milliseconds: 10)
            for name in stopping where cluster.nodes[name]?.hasLeft == true {
                cluster.nodes[name] = nil
            }
        }
        #expect(stopping.allSatisfy { cluster.nodes[$0] == nil })
    }

    @Test(arguments: ["a", "b"])
    mutating func theFirstToStopLeavesTheTableAndTheSecondStays(first: String) {
        let second = first == "a" ? "b" : "a"
        stop(first)
        #expect(cluster.members("c") == [second, "c"] && voters(at: "c") == names)
        stop(second)
        #expect(cluster.members("c") == [second, "c"] && voters(at: "c") == names)
    }

    @Test mutating func aDrainedNodeThatRunsStillCounts() {
        let drain = OperatorOverrides.Drain(Member.id(ofName: "c"), bootID: 1)
        cluster.step(.request(.steer(.drain(drain)), ticket: 1), on: "a")
        cluster.run(milliseconds: 100)
        stop("b")
        #expect(cluster.members("a") == ["a", "c"])
    }

    @Test mutating func anotherMemberTakesTheVote() throws {
        try cluster.start("d", .join(["a:21211"]))
        cluster.run(milliseconds: 2_000)
        stop("b")
        #expect(voters(at: "c") == ["a", "c", "d"])
    }

    /// The two nodes that stay are a majority of three voters, though not of the interim four.
    @Test mutating func aStoppingLeaderGoesOnDrainingWhileAVoterIsReplaced() throws {
        cluster = TestNodes()
        cluster.settings.stop.keepsVote = true
        cluster.settings.movesItems = true
        try cluster.start("a", .found(RingSettings()))
        for name in ["b", "c", "d", "e"] {
            try cluster.start(name, .join(["a:21211"]))
            cluster.run(milliseconds: 2_000)
        }
        try #require(cluster.leader == "a" && voters(at: "a") == names)
        for name in ["a", "e"] { cluster.step(.leave, on: name) }
        cluster.run(milliseconds: 100)
        cluster.step(.leave, on: "c")
        cluster.run(milliseconds: 500)
        #expect(voters(at: "a") == ["a", "b", "d"])
        #expect(!cluster["a"].hasLeft)
    }

    /// A switch that only the next start commits gives the items to a node that may be absent.
    @Test(arguments: [["a", "b"], ["b", "a"], ["b", "c"]], [0, 1, 2, 5, 30])
    mutating func noHandOffOutlastsTheStopOfTheMajority(order: [String], delay: Int) throws {
        cluster = TestNodes()
        cluster.settings.stop.keepsVote = true
        cluster.settings.movesItems = true
        let seeds = names.map { SWIMInstance.Address("\($0):21211") }
        for name in names { try cluster.start(name, .expect(3, seeds, RingSettings())) }
        cluster.run(milliseconds: 5_000)
        try #require(cluster.members("a").sorted() == names)
        let (first, second) = (order[0], order[1])
        let last = try #require(names.first { !order.contains($0) })
        cluster.step(.leave, on: first)
        cluster.run(milliseconds: 100)
        let handOff = try #require(cluster[first].installed?.handOffs.first)

        cluster.step(.leave, on: second)
        cluster.run(milliseconds: delay)
        cluster.step(.handOff(HandOffReport(id: handOff.id, news: .caughtUp)), on: first)
        for _ in 0..<1_000 {
            cluster.run(milliseconds: 1)
            if let table = cluster[last].installed, table.handOffs.first?.phase == .switched {
                let target = try #require(names.first { Member.id(ofName: $0) == handOff.target })
                if cluster.nodes[target] != nil {
                    cluster.step(
                        .handOff(HandOffReport(id: handOff.id, news: .delivered)), on: target)
                }
            }
            for name in order where cluster.nodes[name]?.hasLeft == true {
                #expect(cluster[name].instance.topology?.handOffs == [])
                cluster.nodes[name] = nil
            }
        }
        #expect(Array(cluster.nodes.keys) == [last])
    }

    @Test mutating func aNodeThatLeavesForGoodGivesUpItsVote() {
        stop("a")
        cluster.step(.request(.retire, ticket: 1), on: "b")
        stop("b")
        #expect(voters(at: "c") == ["c"])
    }

    @Test mutating func anUpdateDoesNotUndoARemovalThatIsOnItsWay() throws {
        try cluster.start("d", .join(["a:21211"]))
        cluster.run(milliseconds: 2_000)
        try #require(cluster.leader == "a")
        let node = Member.id(ofName: "d")
        // The drain makes the leader change the weight, while the removal is not committed yet.
        for name in ["b", "c"] { cluster.nodes[name]?.persists = false }
        cluster.step(.request(.steer(.drain(.init(node, bootID: 1))), ticket: 1), on: "a")
        cluster.run(milliseconds: 5)
        cluster.step(.request(.retire, ticket: 2), on: "d")
        cluster.step(.leave, on: "d")
        cluster.run(milliseconds: 5)
        cluster.finishOneWrite(on: "b")
        cluster.run(milliseconds: 50)
        for name in ["b", "c"] { cluster.finishWrites(on: name) }
        cluster.run(milliseconds: 2_000)
        let removals = cluster["a"].events.count {
            if case .tableChanged(_, .remove(node, _, _)) = $0 { true } else { false }
        }
        #expect(removals == 1 && cluster["a"].instance.state.addresses.retired == [node])
    }
}
