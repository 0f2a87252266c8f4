import ControlPlane
import Placement
import Primitives
import Testing

/// Tests the installation of tables on a node's loops and shards.
@Suite struct TableInstallerTests {
    private let own = Member.id(ofName: "one")
    private let tables: [TableUpdate]
    private var installer = TableInstaller()

    init() throws {
        let member = Member(
            name: "one", bootID: 1, weight: 1, zone: "",
            client: NodeAddress(host: "one", port: 1), peer: NodeAddress(host: "one", port: 2))
        var tables = [try Topology(founding: [member])]
        while tables.count < 4 { tables.append(try tables[tables.count - 1].inNextEpoch()) }
        self.tables = tables.map { TableUpdate($0) }
    }

    /// Goes through all steps with the table that the loops were told of.
    private mutating func finish() -> TableUpdate? {
        _ = installer.loopsFollow(of: own, hasFlushedCopies: false)
        _ = installer.copiesHaveEnded()
        return installer.shardsFollow()?.next
    }

    @Test("one table at a time is given to the loops, and of those that wait the newest")
    mutating func givesTheNewest() {
        #expect(installer.add(tables[0]) == tables[0])
        #expect(installer.add(tables[1]) == nil)
        #expect(installer.add(tables[2]) == nil)
        #expect(finish() == tables[2])
        #expect(finish() == nil)
        #expect(installer.add(tables[3]) == tables[3])
    }

    @Test("a table that comes as another is over does not overtake the one that waited")
    mutating func keepsTheOrder() {
        #expect(installer.add(tables[0]) == tables[0])
        #expect(installer.add(tables[1]) == nil)
        // The loops have not been told of this one yet.
        #expect(finish() == tables[1])
        #expect(installer.add(tables[2]) == nil)
        #expect(finish() == tables[2])
        #expect(finish() == nil)
    }

    @Test("the shards follow when no copy is served, and the control plane hears of it last")
    mutating func keepsTheOrderOfSteps() {
        _ = installer.add(tables[0])
        #expect(installer.copiesHaveEnded() == nil, "a loop uses the table before")
        #expect(installer.shardsFollow() == nil)
        #expect(installer.topology == nil)
        let recalled = installer.loopsFollow(of: own, hasFlushedCopies: false)
        #expect(recalled == [[]], "nothing is known of the time before")
        #expect(installer.topology == tables[0].topology && installer.adoptedEpoch == 0)
        #expect(installer.shardsFollow() == nil, "copies are still served")
        #expect(installer.copiesHaveEnded() == tables[0].topology.epoch)
        let end = installer.shardsFollow()
        #expect(end?.installed == tables[0] && end?.next == nil)
        #expect(installer.adoptedEpoch == tables[0].topology.epoch && !installer.isBusy)
    }

    /// Goes through all steps with a table; returns the prefixes whose copies had to end.
    private mutating func install(
        _ news: TableUpdate, hasFlushedCopies: Bool = false
    ) -> [[UInt8]] {
        _ = installer.add(news)
        let recalled = installer.loopsFollow(of: own, hasFlushedCopies: hasFlushedCopies)
        _ = installer.copiesHaveEnded()
        _ = installer.shardsFollow()
        return recalled
    }

    @Test("copies end only where this node loses something, or flushes have ended it")
    mutating func sparesCopies() throws {
        _ = install(tables[0])
        // Later flushes come under the same table: there is no epoch to adopt.
        let spared = install(tables[0])
        #expect(spared.isEmpty && !installer.isBusy)
        let withFlushes = install(tables[0], hasFlushedCopies: true)
        #expect(withFlushes == [[]])
        let withItems = install(TableUpdate(try tables[0].topology.flushed()))
        #expect(withItems == [[]], "everything stored before is void")
    }

    @Test("only the new prefixes are recalled, unless this node may have missed a flush")
    mutating func recallsNewPrefixes() {
        let topology = tables[0].topology
        func flushing(_ count: UInt8, gaps: UInt64 = 0) -> TableUpdate {
            let all = (1...count).map { PrefixFlush([$0], number: UInt64($0), epoch: 1) }
            return TableUpdate(
                topology, flushes: ClusterFlushes(all, newest: UInt64(count), gaps: gaps))
        }
        _ = install(flushing(1))
        let fresh = install(flushing(3), hasFlushedCopies: true)
        #expect(fresh == [[2], [3]])
        let afterGap = install(flushing(4, gaps: 1), hasFlushedCopies: true)
        #expect(afterGap == [[]])
    }
}
