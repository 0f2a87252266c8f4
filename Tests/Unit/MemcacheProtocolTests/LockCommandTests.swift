import MemcacheProtocol
import Testing

/// `ml` and `mu`: Kiln's own commands on locks.
struct LockCommandTests {
    @Test func aLockIsAskedForWithItsTimes() {
        let parsed = Parsed("ml jobs T30 W1500 Oabc\r\n")
        #expect(parsed.status == .complete)
        #expect(parsed.command.verb == .lock)
        #expect(parsed.key == "jobs")
        #expect(parsed.command.exptime == 30)
        #expect(parsed.command.number == 1_500)
        #expect(!parsed.command.meta.has("C"))
        #expect(parsed.words == ["T30", "W1500", "Oabc"])
    }

    @Test func aHolderNamesItsToken() {
        let renewal = Parsed("ml jobs C77 T30\r\n")
        #expect(renewal.status == .complete)
        #expect(renewal.command.meta.has("C"))
        #expect(renewal.command.meta.compareCAS == 77)
        let release = Parsed("mu jobs C77 Ox\n")
        #expect(release.status == .complete)
        #expect(release.command.verb == .unlock)
        #expect(release.command.meta.compareCAS == 77)
    }

    @Test(arguments: [
        ("ml", ProtocolError.Reason.badFormat), ("mu", .badFormat),
        ("mu jobs", .badLockFlags), ("mu jobs T5", .badLockFlags), ("mu jobs C5 T5", .badLockFlags),
        ("ml jobs C5 W5", .badLockFlags), ("ml jobs T0", .badLockTime),
        ("ml jobs T86401", .badLockTime), ("ml jobs T", .badLockTime),
        ("ml jobs T-1", .badLockTime),
        ("ml jobs W3600001", .badLockTime), ("ml jobs Cx", .badFlagNumber),
        ("ml jobs T5 T5", .duplicateFlag), ("ml jobs q", .invalidFlag),
        ("ml jobs O" + String(repeating: "o", count: 32), .opaqueTooLong),
        ("ml " + String(repeating: "k", count: 251) + " T5", .keyTooLong),
    ])
    func nonsenseIsRefused(line: String, reason: ProtocolError.Reason) {
        let parsed = Parsed(line + "\r\n")
        #expect(parsed.status == .failed(ProtocolError(reason)))
        #expect(parsed.command.lineCount == line.utf8.count + 2, "the next command is found")
    }
}
