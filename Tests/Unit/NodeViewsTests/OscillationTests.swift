// An intermittent crowd must not make copies flap.
import Coherence
import Placement
import Primitives
import Testing

@testable import NodeViews
@testable import HotKeys

/// A board that is shown a crowd on one key of its node's, as all nodes of a cluster report it.
private struct Crowd {
    /// A sub-window of the crowd.
    struct Moment {
        /// Requests a second that all nodes answer for the key.
        var operations = 0.0
        /// The share of writes among them; they are the owner's.
        var writes = 0.0
    }

    private let board: HotKeyAggregator
    private let table: RoutingTable
    private let members: [NodeID]
    private let key: [UInt8]
    private var now = Instant(nanoseconds: 1_000_000_000)
    private var holders: [NodeID] = []
    /// Changes of the key's holders, with the time in seconds and the numbers before and after.
    private(set) var changes: [(at: Double, before: Int, after: Int)] = []

    /// Requests a second for other keys, over all nodes.
    private static let rest = 20_000.0

    init(nodes: Int) throws {
        let list = (0..<nodes).map { number in
            Member(
                name: "n\(number)", bootID: 1, weight: 1, zone: "",
                client: NodeAddress(host: "n\(number)", port: 1),
                peer: NodeAddress(host: "n\(number)", port: 2))
        }
        table = try RoutingTable(try Topology(founding: list), for: list[0].id)
        members = list.map(\.id)
        board = try HotKeyAggregator(.on)
        let own = table
        key = try #require(
            (0..<1_000).lazy.map { Array("key:\($0)".utf8) }.first { own.owns($0) })
    }

    /// One sub-window of 250 ms.
    mutating func show(_ moment: Moment) throws {
        let length = HotKeyDetector.subWindowNanoseconds
        now = Instant(nanoseconds: now.nanoseconds + length)
        let part = 0.25 / Double(members.count)
        let reads = moment.operations * (1 - moment.writes) * part
        for node in members.dropFirst() {
            let keys = reads > 0 ? [(key, reads)] : []
            board.put(
                CoherenceMessage.Heat(
                    operations: Self.rest * part + reads, bytes: 0,
                    keys: keys.map { .init(key: $0, reads: $1, hits: $1, bytes: 0) }),
                of: node)
        }
        var report = LoopReport(start: now.nanoseconds - length, end: now.nanoseconds)
        report.total.reads = Self.rest * part + reads
        if moment.operations > 0 {
            var counts = KeyCounts()
            (counts.reads, counts.writes) = (reads, moment.operations * moment.writes * 0.25)
            report.keys = [
                LoopReport.Key(
                    hash: KeyHash(of: key.span.bytes).value, key: key, counts: counts,
                    firstSeen: 0)
            ]
        }
        board.put(report, loop: 0)
        try learn(board.merge(at: now, table, loops: 1).announcement)
    }

    /// Tells the other nodes of an announcement.
    private mutating func learn(_ announcement: [UInt8]?) throws {
        guard let announcement,
            case .hotKeys(let keys) = try CoherenceMessage(protobuf: announcement).body
        else { return }
        let told = keys.first { $0.hash == KeyHash(of: key.span.bytes) }?.holders ?? []
        guard told != holders else { return }
        changes.append((Double(now.nanoseconds) / 1e9, holders.count, told.count))
        holders = told
    }

    /// The most changes in any minute: in total, and counting only promotions and demotions.
    var worstMinute: (all: Int, beginningsAndEnds: Int) {
        func worst(_ times: [Double]) -> Int {
            times.indices.map { first in times[first...].count { $0 < times[first] + 60 } }.max()
                ?? 0
        }
        return (
            worst(changes.map(\.at)),
            worst(changes.filter { $0.before == 0 || $0.after == 0 }.map(\.at))
        )
    }
}

@Suite struct OscillationTests {
    /// The bounds that docs/reference/limits.md states.
    private static let (changesPerMinute, beginningsAndEndsPerMinute) = (5, 6)
    private static let subWindowsPerSecond = 4

    @Test(
        "a crowd that comes and goes changes a key's copies five times a minute at the most",
        arguments: [1.0, 5, 15, 30], [0.005, 0.03, 0.2, 3])
    func squareWaves(seconds: Double, strength: Double) throws {
        for nodes in [3, 9] {
            for offset in [0, 3] {
                var crowd = try Crowd(nodes: nodes)
                var random = SeededGenerator(seed: UInt64(nodes * 10 + offset))
                let half = seconds / 2 * Double(Self.subWindowsPerSecond)
                for number in 0..<300 * Self.subWindowsPerSecond {
                    let isOn = Int(Double(number + offset) / half) % 2 == 0
                    // Add noise, because real load varies between sub-windows.
                    let noise = Double.random(in: 0.9...1.1, using: &random)
                    let operations = isOn ? strength * 20_000 * noise : 0
                    try crowd.show(.init(operations: operations))
                }
                let worst = crowd.worstMinute
                #expect(worst.all <= Self.changesPerMinute, "\(nodes) nodes: \(crowd.changes)")
                // A crowd that is strong enough and lasts half a second gets copies.
                #expect(strength < 0.2 || !crowd.changes.isEmpty)
            }
        }
    }

    @Test("a crowd that is never away for ten seconds keeps its copies", arguments: [1.0, 5, 15])
    func shortAbsences(seconds: Double) throws {
        var crowd = try Crowd(nodes: 3)
        let half = seconds / 2 * Double(Self.subWindowsPerSecond)
        for number in 0..<600 * Self.subWindowsPerSecond {
            let isOn = Int(Double(number) / half) % 2 == 0
            try crowd.show(.init(operations: isOn ? 20_000 : 0))
        }
        #expect(crowd.changes.count == 1, "\(crowd.changes)")
    }

    @Test(
        "whatever a crowd does, copies begin and end six times a minute at the most",
        arguments: UInt64(0)..<24)
    func anything(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var crowd = try Crowd(nodes: 5)
        // The longest steady phase, in sub-windows, from rapidly to slowly changing.
        let longest = [1, 2, 4, 20, 45, 130][Int(seed % 6)]
        var left = 0
        var moment = Crowd.Moment()
        for _ in 0..<900 * Self.subWindowsPerSecond {
            if left == 0 {
                left = Int.random(in: 1...longest, using: &random)
                moment.operations =
                    Bool.random(using: &random) ? Double.random(in: 0...40_000, using: &random) : 0
                moment.writes = seed < 12 ? 0 : [0, 0, 0.03, 0.5][Int(random.next() % 4)]
            }
            left -= 1
            try crowd.show(moment)
        }
        #expect(
            crowd.worstMinute.beginningsAndEnds <= Self.beginningsAndEndsPerMinute,
            "\(crowd.changes)")
        #expect(!crowd.changes.isEmpty)
    }

    /// A worst-case crowd leaves or starts writing as soon as it has copies, and returns when they
    /// are gone.
    @Test(
        "nor does a crowd that does its worst change more", arguments: [0.0, 0.5])
    func worstCase(writes: Double) throws {
        var crowd = try Crowd(nodes: 5)
        for _ in 0..<900 * Self.subWindowsPerSecond {
            let hasCopies = (crowd.changes.last?.after ?? 0) > 0
            if writes > 0 {
                try crowd.show(.init(operations: 30_000, writes: hasCopies ? writes : 0))
            } else {
                try crowd.show(.init(operations: hasCopies ? 0 : 30_000))
            }
        }
        let worst = crowd.worstMinute
        #expect((4...Self.beginningsAndEndsPerMinute).contains(worst.beginningsAndEnds))
        // The crowd never changes its behavior, but the backoff grows: about two dozen changes in
        // 15 minutes.
        #expect((8...30).contains(crowd.changes.count), "\(crowd.changes)")
    }
}
