// set and its family, incr, decr, touch, delete.

import MemcacheProtocol
import Testing

/// A line and the error that it must produce.
struct Refusal: Sendable, CustomTestStringConvertible {
    let line: String
    let reason: ProtocolError.Reason
    let recovery: ProtocolError.Recovery
    let isSilent: Bool
    var testDescription: String { String(line.debugDescription.prefix(70)) }

    init(
        _ line: String, _ reason: ProtocolError.Reason,
        _ recovery: ProtocolError.Recovery = .skipLine, silent: Bool = false
    ) {
        self.line = line
        self.reason = reason
        self.recovery = recovery
        isSilent = silent
    }

    /// Parses the line and compares.
    func check() {
        let parsed = Parsed(line)
        #expect(parsed.status == .failed(ProtocolError(reason, recovery)))
        #expect(parsed.command.noreply == isSilent)
        if recovery != .close || parsed.error?.reply.utf8CodeUnitCount ?? 0 > 0 {
            #expect(parsed.command.lineCount == line.utf8.count)
        }
    }
}

private let longKey = times(251, "k")

struct ClassicCommandTests {
    @Test(arguments: [
        ("set", Verb.set), ("add", .add), ("replace", .replace), ("append", .append),
        ("prepend", .prepend),
    ])
    func parsesStorage(word: String, verb: Verb) {
        let parsed = Parsed("\(word) some:key 42 -7 100\r\nhello")
        #expect(parsed.status == .complete)
        var expected = Command(verb: verb, lineCount: word.utf8.count + 21)
        expected.key = (word.utf8.count + 1)..<(word.utf8.count + 9)
        expected.clientFlags = 42
        expected.exptime = -7
        expected.valueCount = 100
        #expect(parsed.command == expected)

        let quiet = Parsed("  \(word)   some:key 42  -7 100   noreply \n")
        #expect(quiet.status == .complete)
        #expect(quiet.command.noreply)
        #expect(quiet.key == "some:key")
        #expect(quiet.command.valueCount == 100)
    }

    @Test func parsesCas() {
        let parsed = Parsed("cas k 1 2 3 18446744073709551615\r\n")
        #expect(parsed.status == .complete)
        #expect(parsed.command.verb == .cas)
        #expect(parsed.command.number == .max)
        #expect(parsed.command.valueCount == 3)
        #expect(!parsed.command.noreply)
        #expect(Parsed("cas k 1 2 3 4 noreply\r\n").command.noreply)
    }

    @Test(
        "words behind those of the command mean nothing, but for a last noreply",
        arguments: [
            "set k 0 0 5 ", "set k 0 0 5 norepl ", "set k 0 0 5 5 ", "set k 0 0 5 1 x ",
            "cas k 0 0 5 1 ", "cas k 0 0 5 1 7 ", "cas k 0 0 5 1 x ", "incr k 1 ", "incr k 1 x 2 ",
            "touch k 1 ", "touch k 1 2 3 ", "delete k ", "delete k 0 ", "delete k x ",
        ])
    func ignoresFurtherWords(line: String) {
        #expect(Parsed(line + "\r\n").status == .complete)
        #expect(!Parsed(line + "\r\n").command.noreply)
        #expect(Parsed(line + "noreply\r\n").status == .complete)
        #expect(Parsed(line + "noreply\r\n").command.noreply)
        #expect([0, 5].contains(Parsed(line + "\r\n").command.valueCount))
    }

    @Test(arguments: [
        // The length of the data block is unknown.
        Refusal("set\r\n", .badFormat, .close), Refusal("set k\r\n", .badFormat, .close),
        Refusal("set k 0 9\r\n", .badFormat, .close),
        Refusal("set k 0 0 noreply\r\n", .badFormat, .close),
        Refusal("set k 0 0 abc\r\n", .badFormat, .close),
        Refusal("set k 0 0 -1\r\n", .badFormat, .close),
        Refusal("set k 0 0 +1\r\n", .badFormat, .close),
        Refusal("set k 0 0 2147483646\r\n", .badFormat, .close),
        Refusal("set k 0 0 4294967297\r\n", .badFormat, .close),
        Refusal("set \(longKey) 0 0 x\r\n", .badFormat, .close),
        Refusal("cas k 0 0 5\r\n", .badNumber, .close),
        Refusal("cas k 0 0 5 noreply\r\n", .badNumber, .close, silent: true),
        Refusal("set k x 0 50 5\r\n", .badNumber, .close),
        // If the key contains a space, the last number is the length.
        Refusal("set a b 0 0 5\r\n", .badFormat, .skipValue),
        Refusal("set a 7 0 0 5\r\n", .badFormat, .skipValue),
        Refusal("set k with space 0 0 5\r\n", .badFormat, .skipValue),
        Refusal("set k with more space 0 0 5\r\n", .badFormat, .close),
        Refusal("set a b 0 0 5 noreply\r\n", .unknownCommand, .skipValue),
        Refusal("cas a b 0 0 5 1\r\n", .badFormat, .skipValue),
        Refusal("cas a b 0 0 5 1 noreply\r\n", .unknownCommand, .skipValue),
        Refusal("set a b 5 5 5\r\n", .badNumber, .skipValue),
        // The length is in the right position.
        Refusal("set k abc 0 5\r\n", .badNumber, .skipValue),
        Refusal("set k 0 abc 5\r\n", .badNumber, .skipValue),
        Refusal("set k -1 0 5\r\n", .badNumber, .skipValue),
        Refusal("set k 5x 0 5\r\n", .badNumber, .skipValue),
        Refusal("set k x 0 5 noreply\r\n", .badNumber, .skipValue, silent: true),
        Refusal("set k 99999999999999999999 0 5\r\n", .badNumber, .skipValue),
        Refusal("set k 0 99999999999999999999 5\r\n", .badNumber, .skipValue),
        Refusal("cas k 0 0 5 abc\r\n", .badNumber, .skipValue),
        Refusal("cas k 0 0 5 -1\r\n", .badNumber, .skipValue),
        Refusal("set \(longKey) 0 0 5\r\n", .keyTooLong, .skipValue),
        Refusal("set \(longKey) 0 0 5 noreply\r\n", .keyTooLong, .skipValue, silent: true),
        Refusal("set k 0 0 1048577\r\n", .valueTooLarge, .skipValue),
        Refusal("append k 0 0 2147483645 noreply\r\n", .valueTooLarge, .skipValue, silent: true),
        // The value after an unknown verb is skipped too.
        Refusal("SET k 0 0 5\r\n", .unknownCommand, .skipValue),
        Refusal("Cas k 0 0 5 1 noreply\r\n", .unknownCommand, .skipValue),
        Refusal("MS k 5 T0\r\n", .unknownCommand, .skipValue),
        Refusal("SET k 0 5\r\n", .unknownCommand, .close),
        Refusal("MS k\r\n", .unknownCommand, .close),
        Refusal("store k 0 0 5\r\n", .unknownCommand, .close),
        Refusal("store k 0 5\r\n", .unknownCommand),
    ])
    func refusesStorage(_ refusal: Refusal) {
        refusal.check()
        if refusal.recovery == .skipValue {
            let counts = [5, 1_048_577, 2_147_483_645]
            #expect(counts.contains(Parsed(refusal.line).command.valueCount))
        }
    }

    @Test(
        "a key ends at its space, whatever else is in it",
        arguments: [
            "set a\0b 0 0 1", "cas a\0b 0 0 1 2", "incr a\0b 1", "touch a\0b 1", "delete a\0b",
            "mg a\0b v", "ms a\0b 1", "md a\0b", "ma a\0b", "me a\0b", "get a\0b", "gat 0 a\0b",
        ])
    func keepsNUL(line: String) {
        let parsed = Parsed(line + "\r\n")
        #expect(parsed.status == .complete)
        #expect(parsed.key == "a\0b")
    }

    @Test("after a value that is too large, verb, key and length are there: the old item has to go")
    func tooLargeNamesItsKey() {
        let parsed = Parsed(
            "set some:key 0 0 11\r\n", limits: ProtocolLimits(valueBytes: 10))
        #expect(parsed.error?.reason == .valueTooLarge)
        #expect(parsed.error?.swallowsValue == true)
        #expect(parsed.command.verb == .set)
        #expect(parsed.key == "some:key")
        #expect(parsed.command.valueCount == 11)
        #expect(parsed.command.lineCount == 21)
        let meta = Parsed("ms k 11 MA q\r\n", limits: ProtocolLimits(valueBytes: 10))
        #expect(meta.error == ProtocolError(.valueTooLarge, .skipValue))
        #expect(meta.key == "k")
        #expect(meta.command.valueCount == 11)
        #expect(meta.command.meta.mode == UInt8(ascii: "A"))
        #expect(!meta.command.noreply)
    }

    @Test(arguments: [("incr", Verb.incr), ("decr", .decr)])
    func parsesArithmetic(word: String, verb: Verb) {
        for (operand, number) in [
            ("1", UInt64(1)), ("18446744073709551615", .max), ("+2", 2), ("007", 7),
            ("0000000000000000000005", 5),
        ] {
            let parsed = Parsed("\(word) k \(operand)\r\n")
            #expect(parsed.status == .complete, "\(operand)")
            #expect(parsed.command.verb == verb)
            #expect(parsed.command.number == number, "\(operand)")
            #expect(parsed.key == "k")
        }
        #expect(Parsed("\(word) k 1 noreply\r\n").command.noreply)
        #expect(Parsed("\(word) noreply 1\r\n").key == "noreply")
    }

    @Test(arguments: [
        Refusal("incr\r\n", .badFormat), Refusal("incr k\r\n", .badFormat),
        Refusal("incr k abc\r\n", .invalidDelta), Refusal("incr k -1\r\n", .invalidDelta),
        Refusal("incr k -0\r\n", .invalidDelta), Refusal("incr k 1a\r\n", .invalidDelta),
        Refusal("incr k 18446744073709551616\r\n", .invalidDelta),
        Refusal("incr k 00000000000000000000005\r\n", .invalidDelta),
        Refusal("incr k +\r\n", .invalidDelta), Refusal("incr k -\r\n", .invalidDelta),
        Refusal("incr k \t\r\n", .invalidDelta), Refusal("incr k +-5\r\n", .invalidDelta),
        Refusal("incr k 5\t\r\n", .invalidDelta), Refusal("incr k 5\r\r\n", .invalidDelta),
        Refusal("decr k abc noreply\r\n", .invalidDelta, silent: true),
        Refusal("incr k noreply\r\n", .invalidDelta, silent: true),
        Refusal("incr \(longKey) 1\r\n", .keyTooLong),
        Refusal("touch\r\n", .badFormat), Refusal("touch k\r\n", .badFormat),
        Refusal("touch k abc\r\n", .invalidExptime), Refusal("touch k +5\r\n", .invalidExptime),
        Refusal("touch k noreply\r\n", .invalidExptime, silent: true),
        // A time that would overflow is refused, as the item would expire at once.
        Refusal("touch k 2147483648\r\n", .invalidExptime),
        Refusal("touch k -2147483649\r\n", .invalidExptime),
        Refusal("touch k 000000000001\r\n", .invalidExptime),
        Refusal("touch \(longKey) 1\r\n", .keyTooLong),
        Refusal("delete\r\n", .badFormat), Refusal("delete \(longKey)\r\n", .keyTooLong),
        Refusal("delete a b c\r\n", .badFormat), Refusal("delete a b c d e\r\n", .badFormat),
        Refusal("delete a b c noreply\r\n", .badFormat, silent: true),
        Refusal("delete \(longKey) noreply\r\n", .keyTooLong, silent: true),
    ])
    func refusesOneKeyCommands(_ refusal: Refusal) {
        refusal.check()
    }

    @Test func parsesTouch() {
        for (word, exptime) in [
            ("0", Int64(0)), ("-1", -1), ("00000000030", 30), ("2147483647", 2_147_483_647),
            ("-2147483648", -2_147_483_648),
        ] {
            let parsed = Parsed("touch k \(word)\r\n")
            #expect(parsed.status == .complete)
            #expect(parsed.command.verb == .touch)
            #expect(parsed.command.exptime == exptime)
        }
        #expect(Parsed("touch k 1 noreply\r\n").command.noreply)
    }

    @Test("a key may be named noreply")
    func keyNamedNoreply() {
        #expect(!Parsed("delete noreply\r\n").command.noreply)
        #expect(!Parsed("incr noreply 1\r\n").command.noreply)
    }

    @Test func parsesDelete() {
        for (tail, isQuiet) in [
            ("", false), (" ", false), (" 0", false), (" noreply", true), (" 0 noreply", true),
            (" noreply noreply", true),
        ] {
            let parsed = Parsed("delete k\(tail)\r\n")
            #expect(parsed.status == .complete)
            #expect(parsed.command.verb == .delete)
            #expect(parsed.key == "k")
            #expect(parsed.command.noreply == isQuiet)
        }
    }

    @Test("client flags keep the low 32 bits, as memcached does")
    func flagsWrap() {
        for (word, flags) in [
            ("4294967295", UInt32.max), ("4294967296", 0), ("18446744073709551615", .max),
            ("+5", 5), ("-0", 0), ("007", 7),
        ] {
            #expect(Parsed("set k \(word) 0 1\r\n").command.clientFlags == flags, "\(word)")
        }
    }
}
