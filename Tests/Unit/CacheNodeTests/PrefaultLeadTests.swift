import NodeMemory
import Testing

@Suite struct PrefaultLeadTests {
    @Test func theLeadIsLargeOnlyWhileTheCacheGrowsFast() {
        var lead = PrefaultLead()
        let usedKilobytes = [0, 500, 1_000, 9_000, 9_000, 9_100, 9_200, 9_200, 11_000, 90_000]
        let leads = usedKilobytes.map { lead.update(usedBytes: $0 << 10) >> 20 }
        #expect(leads == [4, 4, 4, 23, 23, 23, 4, 4, 8, 32])
    }
}
