import Testing

@testable import kiln

@Suite struct SetCommandTests {
    /// The protocol reads a TTL above 30 days as a Unix time, so one year would mean a date in
    /// 1971.
    @Test(arguments: [
        (0, 0), (2_592_000, 2_592_000), (2_592_001, 1_802_592_001), (31_536_000, 1_831_536_000),
        (1_800_000_001, 1_800_000_001), (-1, -1),
    ])
    func aYearIsNoDate(_ ttl: Int, _ sent: Int) {
        #expect(SetCommand.expiryTime(of: ttl, at: 1_800_000_000) == sent)
    }
}
