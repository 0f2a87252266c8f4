import Testing

@testable import LoadGenerator

/// Counts of servers, ten times a second from -1 s to 4 s; the crowd is there from 0 to 3 s.
private struct Counts {
    var rows: [[HitCount?]] = []
    private let servers: Int

    init(servers: Int = 4) { self.servers = servers }

    static let crowd: Range<Int64> = 0..<3_000_000_000

    /// Adds rows until `seconds`: each server answers evenly, the first one `factor` times as much.
    mutating func add(until seconds: Double, factor: UInt64 = 1, missing: Int? = nil) {
        let end = Int64(seconds * 1e9)
        while true {
            let last = rows.last.map { row in row.compactMap { $0?.at }.max() ?? 0 }
            // Answers come one after the other.
            let at = last.map { $0 - 3_000_000 + 100_000_000 } ?? -1_000_000_000
            guard at <= end else { return }
            rows.append(
                (0..<servers).map { server in
                    guard server != missing else { return nil }
                    let old = rows.last { $0[server] != nil }?[server]?.hits ?? 0
                    return HitCount(
                        at: at + Int64(server) * 1_000_000,
                        hits: old + (server == 0 ? 100 * factor : 100))
                })
        }
    }

    var balance: LoadBalance { LoadBalance(rows, crowd: Self.crowd) }
}

@Suite struct LoadBalanceTests {
    @Test("the first of three even windows in a row is when the load is balanced")
    func becomesBalanced() throws {
        var counts = Counts()
        counts.add(until: 0)
        counts.add(until: 0.55, factor: 4)
        counts.add(until: 4)
        guard case .balanced(let seconds) = counts.balance.verdict else {
            Issue.record("\(counts.balance)")
            return
        }
        #expect(abs(seconds - 0.7) < 0.11)
        let (before, during) = (try #require(counts.balance.before), counts.balance.during ?? 0)
        #expect(abs(before - 1) < 0.01 && during > 1.2 && during < 2)
        #expect(abs((counts.balance.after ?? 0) - 1) < 0.01)
    }

    @Test("two even windows between uneven ones are none")
    func needsThree() {
        var counts = Counts()
        counts.add(until: 0)
        for turn in 0..<7 {
            counts.add(until: Double(turn) * 0.4 + 0.2, factor: 4)
            counts.add(until: Double(turn) * 0.4 + 0.4)
        }
        counts.add(until: 4, factor: 4)
        #expect(counts.balance.verdict == .unbalanced)
    }

    @Test("what is balanced before or after the crowd only is not balanced")
    func looksAtTheCrowd() {
        var counts = Counts()
        counts.add(until: 0)
        counts.add(until: 3, factor: 2)
        counts.add(until: 4)
        #expect(counts.balance.verdict == .unbalanced)
    }

    @Test("a server that cannot be asked makes it unknown, unless it was balanced before")
    func isUnknown() {
        var counts = Counts()
        counts.add(until: 0)
        counts.add(until: 2, factor: 4)
        var lost = counts
        lost.add(until: 4, factor: 4, missing: 2)
        #expect(lost.balance.verdict == .unknown)
        // The server answers again after the crowd has gone, so the crowd's last second is unknown.
        counts.rows.append((0..<4).map { HitCount(at: 3_500_000_000 + Int64($0), hits: 1 << 40) })
        #expect(counts.balance.verdict == .unknown)
        var balanced = Counts()
        balanced.add(until: 1)
        balanced.add(until: 4, missing: 0)
        #expect(balanced.balance.verdict != .unknown)
    }

    @Test("without counts, without answers, and after a restart nothing is known")
    func knowsNothing() {
        #expect(LoadBalance([], crowd: Counts.crowd).verdict == .unknown)
        #expect(LoadBalance([], crowd: Counts.crowd).during == nil)
        let idle = (0..<40).map { row in
            [
                HitCount(at: Int64(row) * 100_000_000, hits: 7),
                HitCount(at: Int64(row) * 100_000_000, hits: 9),
            ]
        }
        #expect(LoadBalance(idle, crowd: Counts.crowd).verdict == .unknown)
        let restarted = (0..<40).map { row in
            [
                HitCount(at: Int64(row) * 100_000_000, hits: UInt64(1_000 - row)),
                HitCount(at: Int64(row) * 100_000_000, hits: UInt64(row)),
            ]
        }
        #expect(LoadBalance(restarted, crowd: Counts.crowd).verdict == .unknown)
    }
}
