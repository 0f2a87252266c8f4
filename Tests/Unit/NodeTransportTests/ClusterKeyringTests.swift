import Glibc
import Testing

@testable import NodeTransport

struct ClusterKeyringTests {
    private static let (old, new) = (
        String(repeating: "07", count: 32), String(repeating: "08", count: 32)
    )

    /// A ring whose file holds these lines.
    private func ring(_ lines: String...) throws -> ClusterKeyring {
        // Tests run at the same time.
        let path = "/tmp/kiln-keyring-\(getpid())-\(UInt64.random(in: 0...UInt64.max))"
        defer { unlink(path) }
        try #require(write(lines.joined(separator: "\n"), to: path))
        return try ClusterKeyring(file: path)
    }

    private func write(_ text: String, to path: String) -> Bool {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        defer { close(descriptor) }
        return Glibc.write(descriptor, text, text.utf8.count) == text.utf8.count
    }

    @Test(arguments: [false, true], PeerTLSSettings.Mode.allCases)
    func aNodeWithoutAKeyIsHeardOnlyDuringATransition(
        mayAdmit: Bool, mode: PeerTLSSettings.Mode
    ) throws {
        let keyed = try ring(Self.old)
        keyed.mayAdmitKeyless = mayAdmit
        let keyless = try ClusterKeyring(file: nil)
        keyed.adopt(mode)
        let isAdmitted = mayAdmit && mode == .open
        let heard = keyed.open(keyless.seal([1], .datagram)[...], .datagram)
        #expect(heard == (isAdmitted ? [1] : nil))
        let copy = keyed.plainCopy(of: [2], to: "y")
        #expect(copy.flatMap { keyless.open($0[...], .datagram) } == (isAdmitted ? [2] : nil))
        #expect(copy.flatMap { keyed.open($0[...], .datagram) } == nil)
        let other = try ring(Self.old)
        #expect(keyed.open(other.seal([3], .datagram)[...], .datagram, from: "y") == [3])
        #expect(keyed.plainCopy(of: [4], to: "y") == nil)
        keyed.forgetKey(at: "y")
        #expect((keyed.plainCopy(of: [5], to: "y") != nil) == isAdmitted)
    }

    @Test func eachStepOfAChangeUnderstandsItsNeighbours() throws {
        let steps = [
            try ring(Self.old), try ring(Self.old, Self.new),
            try ring("# a comment", Self.new, "", Self.old), try ring(Self.new),
        ]
        for (left, right) in zip(steps, steps.dropFirst()) {
            #expect(right.open(left.seal([1, 2], .stream)[...], .stream) == [1, 2])
            #expect(left.open(right.seal([3], .stream)[...], .stream) == [3])
        }
        #expect(steps[3].open(steps[0].seal([1], .stream)[...], .stream) == nil)
    }

    /// Returns a datagram that is sealed with the cluster key itself, as 0.5.0 sends it.
    private func sealedDirectly(_ text: [UInt8], number: UInt8) throws -> [UInt8] {
        let key = try #require(ClusterKey(Array(repeating: 7, count: ClusterKey.byteCount)))
        let (sender, rest) = ([UInt8](repeating: 9, count: 16), [UInt8](repeating: 0, count: 7))
        return key.seal(sender + [number] + rest + [1] + text)
    }

    @Test(arguments: [false, true])
    func aMessageIsOpenedOnce(withProcessKeys: Bool) throws {
        let (sender, receiver) = (try ring(Self.old), try ring(Self.old))
        let messages = try (UInt8(1)...200).map {
            try withProcessKeys ? sender.seal([$0], .datagram) : sealedDirectly([$0], number: $0)
        }
        for (index, message) in messages.enumerated().reversed() {
            #expect(receiver.open(message[...], .stream) == nil, "it went another way")
            let text = receiver.open(message[...], .datagram)
            #expect(text == [UInt8(index + 1)], "they may overtake each other")
        }
        for message in messages { #expect(receiver.open(message[...], .datagram) == nil) }
    }

    @Test func theFirstMessageHasAProcessKeyAndCannotBeChanged() throws {
        let (one, other) = (try ring(Self.old), try ring(Self.new, Self.old))
        let first = one.seal([1], .datagram)
        #expect(first[0] == SaltedMessage.mark)
        #expect(first.count == 1 + ClusterKeyring.overheadBytes, "there is room for no more")
        for position in first.indices {
            var changed = first
            changed[position] ^= 1
            #expect(other.open(changed[...], .datagram) == nil, "byte \(position)")
        }
        #expect(other.open(first[...], .datagram) == [1])
        // This node lacks the peer's first key.
        #expect(one.open(other.seal([2], .datagram)[...], .datagram) == nil)
    }

    @Test func aSaltHasALimit() {
        var salt = ProcessSalt(sealed: ProcessSalt.messageLimit - 1)
        let bytes = salt.bytes
        #expect(salt.nextNumber() == 1 << 32)
        #expect(salt.bytes == bytes)
        #expect(salt.nextNumber() == 1)
        #expect(salt.bytes != bytes && salt.bytes.count == 16)
        #expect(salt.nextNumber() == 2)
    }

    @Test("keys are derived as RFC 5869 has it: appendix A.1")
    func derivation() {
        let key = KeyDerivation.key(
            from: Array(repeating: 0x0B, count: 22), salt: Array(0x00...0x0C),
            purpose: Array(0xF0...0xF9))
        let expected = "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf"
        #expect(key.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() == expected)
    }

    @Test func theWindowMoves() {
        var window = ReplayWindow()
        let far: UInt64 = 1 << 40
        let cases: [(number: UInt64, isNew: Bool)] = [
            (0, false), (1, true), (1, false), (1_000, true), (2, true), (2, false), (1_025, true),
            // Too old to tell.
            (1, false),
            (3, true), (1_026, true), (3, false), (far, true), (1_026, false), (far - 1_023, true),
        ]
        for (index, one) in cases.enumerated() {
            let isTaken = window.accept(one.number)
            #expect(isTaken == one.isNew, "case \(index): \(one.number)")
        }
    }
}
