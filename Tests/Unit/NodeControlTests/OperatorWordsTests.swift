// A node's messages to its operators.
import Placement
import Primitives
import Testing

@testable import NodeControl

@Suite struct OperatorWordsTests {
    private static func member(
        weight: Int = 1, bootID: UInt64 = 1, port: Int = 11_211, zone: String = ""
    ) -> Member {
        Member(
            name: "n1", bootID: bootID, weight: weight, zone: zone,
            client: NodeAddress(host: "a", port: port), peer: NodeAddress(host: "a", port: 21_211))
    }

    @Test("an event says what has changed about a member")
    func tellsChanges() {
        let before = Self.member()
        #expect(before.change(from: nil, isDrained: false) == "n1 joins, weight 1")
        #expect(
            Self.member(weight: 3).change(from: before, isDrained: false)
                == "n1 changed weight from 1 to 3")
        #expect(
            Self.member(weight: 0).change(from: before, isDrained: true)
                == "n1 is drained and owns no keys")
        #expect(
            Self.member(bootID: 2, port: 5).change(from: before, isDrained: false)
                == "n1 has restarted, serves clients at a:5 now")
        #expect(
            Self.member(zone: "b").change(from: before, isDrained: false)
                == "n1 is in zone \"b\" now")
    }

    @Test(
        "whoever changes something is told what it was",
        arguments: [
            ("forget n1", "n1 is forgotten", "n1 is forgotten"),
            ("weight n1 3", "n1 has weight 3 from now on", "n1 already has weight 3"),
            ("weight n1 own", "back to its configured weight", "already has its configured"),
            ("drain n1", "n1 is being drained;", "is being drained already"),
            ("drain n1 cancel", "drain of n1 is cancelled", "was not being drained"),
            ("rebalance pause", "running hand-offs will finish", "is already paused"),
            ("rebalance resume", "rebalancing has resumed", "was not paused"),
            ("hotkeys pin k copies=2", "<k> is pinned with copies=2", "<k> is already pinned"),
            ("hotkeys unpin k", "<k> is no longer pinned", "<k> was not pinned"),
            ("ring split k", "is now split at the key <k>", "is already split"),
            ("locks break k", "<k> was taken from its holder", "<k>"),
        ])
    func saysWhatWasDone(verb: String, done: String, wasSo: String) throws {
        let words = verb.split(separator: " ").map(String.init)
        let text = try #require(ChangeText(words) { "<\($0)>" })
        #expect(text.done.contains(done) && text.wasSo.contains(wasSo), "\(text)")
    }

    @Test(
        "a node without a majority names who is to be started",
        arguments: [
            (3, [], true, ""), (3, ["a"], true, "node a is not responding; start it"),
            (3, ["a", "b"], false, "nodes a, b are not responding; start 1 of them"),
            (1, ["a"], false, "node a is not responding; start it"),
            (2, ["a"], false, "node a is not responding; start it"),
            (
                5, ["a", "b", "c", "d"], false,
                "nodes a, b, c, d are not responding; start 2 of them"
            ),
        ])
    func countsVoters(voters: Int, silent: [String], isMajority: Bool, remedy: String) {
        let count = VoterCount(voters: voters, silent: silent)
        #expect(count.isMajority == isMajority)
        if !silent.isEmpty { #expect(count.remedy == remedy) }
        #expect(count.whyNothingIsServed.contains(isMajority ? "no leader" : remedy))
    }

    private static func address(_ text: String) -> NodeAddress {
        NodeAddress(text: text) ?? NodeAddress(host: text, port: 0)
    }

    @Test("a node that finds nobody says why")
    func explainsWaiting() {
        func text(
            _ join: [String], isAdvertised: Bool = false, meetsItself: Bool = false,
            _ links: [WaitingCause.Link]
        ) -> String {
            WaitingCause(
                join: join.map(Self.address), own: Self.address("a:21211"),
                isAdvertised: isAdvertised, meetsItself: meetsItself, links: links
            ).text
        }
        #expect(text(["a:21211"], []).contains("the address of this node itself:"))
        #expect(text(["a:21211"], isAdvertised: true, []).contains("by --advertise"))
        let refused = WaitingCause.Link(address: "b:1", failure: "Connection refused")
        #expect(text(["a:21211", "b:1"], [refused]) == "b:1: Connection refused")
        let open = WaitingCause.Link(address: "b:1", isOpen: true)
        #expect(text(["b:1"], [open]).contains("cannot reach this node at a:21211"))
        #expect(text(["b:1"], meetsItself: true, [open]).contains("leads back to this node itself"))
        #expect(text(["b:1"], []) == "none of the --join addresses has answered yet")
    }

    @Test("there is one list of verbs, which says who may use each")
    func listsVerbs() throws {
        #expect(try #require(NodeVerb(of: ["ring", "split", "k"])).access == .administrators)
        #expect(try #require(NodeVerb(of: ["ring", "locate", "k"])).access == .anybody)
        #expect(try #require(NodeVerb(of: ["rebalance", "status"])).words == ["rebalance"])
        #expect(NodeVerb(of: ["dance"]) == nil && NodeVerb(of: []) == nil)
        for verb in ["drain NAME [cancel]", "weight NAME W|own", "rebalance pause", "why KEY"] {
            #expect(NodeVerb.known.contains(verb))
        }
    }

    @Test("what a node waits for is told when it is new, and less and less often")
    func tellsWaitingSeldom() {
        var report = StartReport(at: Instant(nanoseconds: 0))
        var told: [Int] = []
        for second in 0..<200 {
            // Two causes that take turns.
            let cause = second % 2 == 0 ? "a" : "b"
            let now = Instant(nanoseconds: Int64(second) * 1_000_000_000)
            if report.shouldLog(cause, at: now) { told.append(second) }
        }
        #expect(told == [3, 4, 7, 12, 21, 38, 71, 131, 191])
        var steady = StartReport(at: Instant(nanoseconds: 0))
        let times = (0..<200).filter { second in
            steady.shouldLog("a", at: Instant(nanoseconds: Int64(second) * 1_000_000_000))
        }
        #expect(times == [3, 63, 123, 183])
    }
}
