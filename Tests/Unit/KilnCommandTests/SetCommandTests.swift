import Testing

@testable import kiln

@Suite struct SetCommandTests {
    /// Above 30 days the protocol takes a number for a date: a year would be one in 1971.
    @Test(arguments: [
        (0, 0), (2_592_000, 2_592_000), (2_592_001, 1_802_592_001), (31_536_000, 1_831_536_000),
        (1_800_000_001, 1_800_000_001), (-1, -1),
    ])
    func aYearIsNoDate(_ ttl: Int, _ sent: Int) {
        #expect(SetCommand.expiryTime(of: ttl, at: 1_800_000_000) == sent)
    }
}
