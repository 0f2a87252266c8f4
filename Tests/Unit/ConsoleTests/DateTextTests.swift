import Testing

@testable import Console

@Suite struct DateTextTests {
    @Test(arguments: [
        (0, "1970-01-01 00:00:00"), (951_782_400, "2000-02-29 00:00:00"),
        (1_797_908_709, "2026-12-22 03:05:09"), (4_107_542_399, "2100-02-28 23:59:59"),
        (4_107_542_400, "2100-03-01 00:00:00"), (-1, "1969-12-31 23:59:59"),
        (1_700_000_000, "2023-11-14 22:13:20"), (4_102_444_799, "2099-12-31 23:59:59"),
    ])
    func datesAreThoseOfTheCalendar(_ seconds: Int64, _ text: String) {
        #expect(DateText.text(seconds) == text)
        #expect(DateText.read(text, now: 0) == seconds)
    }

    /// 2026-12-22 03:05:09.
    private static let now: Int64 = 1_797_908_709

    @Test(arguments: [
        ("90s", -90), ("30m", -1_800), ("2h", -7_200), ("7d", -604_800), ("0s", 0),
        ("2026-12-22", -11_109), ("2026-12-22 03:05", -9), ("2026-12-22T03:05:09Z", 0),
        ("03:05", -9), ("03:06", -86_349), ("23:00:01", -14_708),
    ])
    func momentsOfThePastAreRead(_ text: String, _ distance: Int64) {
        #expect(DateText.read(text, now: Self.now) == Self.now + distance)
    }

    @Test(arguments: [
        "", "h", "2 h", "-2h", "2w", "yesterday", "2026-13-01", "2026-02-29", "26-12-22", "24:00",
        "3:05", "03:60", "2026-12-22T", "2026-12-22 03:05 x", "99999999999h",
    ])
    func otherTextsAreNone(_ text: String) {
        #expect(DateText.read(text, now: Self.now) == nil)
    }
}
