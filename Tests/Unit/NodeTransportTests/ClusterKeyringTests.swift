import Glibc
import Testing

@testable import NodeTransport

struct ClusterKeyringTests {
    private static let (old, new) = (
        String(repeating: "07", count: 32), String(repeating: "08", count: 32)
    )

    /// A ring whose file holds these lines.
    private func ring(
        _ name: String, _ lines: String..., usesOldFormat: Bool = false
    ) throws -> ClusterKeyring {
        // Tests run at the same time, and some give their nodes the same name.
        let path = "/tmp/kiln-keyring-\(getpid())-\(UInt64.random(in: 0...UInt64.max))"
        defer { unlink(path) }
        try #require(write(lines.joined(separator: "\n"), to: path))
        return try ClusterKeyring(file: path, name: name, bootID: 1, usesOldFormat: usesOldFormat)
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
        let keyed = try ring("keyed", Self.old)
        keyed.mayAdmitKeyless = mayAdmit
        let keyless = try ClusterKeyring(file: nil, name: "keyless", bootID: 1)
        keyed.adopt(mode)
        let isAdmitted = mayAdmit && mode == .open
        let heard = keyed.open(keyless.seal([1], .datagram, to: "x")[...], .datagram)
        #expect(heard == (isAdmitted ? [1] : nil))
        let copy = keyed.plainCopy(of: [2], to: "y")
        #expect(copy.flatMap { keyless.open($0[...], .datagram) } == (isAdmitted ? [2] : nil))
        #expect(copy.flatMap { keyed.open($0[...], .datagram) } == nil)
        let other = try ring("other", Self.old)
        #expect(keyed.open(other.seal([3], .datagram, to: "x")[...], .datagram, from: "y") == [3])
        #expect(keyed.plainCopy(of: [4], to: "y") == nil)
    }

    @Test func eachStepOfAChangeUnderstandsItsNeighbours() throws {
        let steps = [
            try ring("a", Self.old), try ring("b", Self.old, Self.new),
            try ring("c", "# a comment", Self.new, "", Self.old), try ring("d", Self.new),
        ]
        for (left, right) in zip(steps, steps.dropFirst()) {
            #expect(right.open(left.seal([1, 2], .stream, to: "x")[...], .stream) == [1, 2])
            #expect(left.open(right.seal([3], .stream, to: "x")[...], .stream) == [3])
        }
        #expect(steps[3].open(steps[0].seal([1], .stream, to: "x")[...], .stream) == nil)
    }

    @Test(arguments: [false, true])
    func aMessageIsOpenedOnce(withProcessKeys isNewer: Bool) throws {
        let (sender, receiver) = (try ring("e", Self.old), try ring("f", Self.old))
        if isNewer {
            let greeting = receiver.seal([], .datagram, to: "sender")
            #expect(sender.open(greeting[...], .datagram, from: "receiver") == [])
        }
        let messages = (0..<200).map { sender.seal([UInt8($0)], .datagram, to: "receiver") }
        #expect(messages.allSatisfy { ($0[0] == SaltedMessage.mark) == isNewer })
        for message in messages.reversed() {
            #expect(receiver.open(message[...], .stream) == nil, "it went another way")
            #expect(receiver.open(message[...], .datagram) != nil, "they may overtake each other")
        }
        for message in messages { #expect(receiver.open(message[...], .datagram) == nil) }
    }

    @Test func aFormerReleaseIsUnderstoodWhereANewerOneWas() throws {
        let (node, newer) = (try ring("k", Self.old), try ring("l", Self.old))
        let former = try ring("m", Self.old, usesOldFormat: true)
        let greeting = newer.seal([], .datagram, to: "node")
        #expect(node.open(greeting[...], .datagram, from: "place") == [])
        let sealed = node.seal([1], .stream, to: "place")
        #expect(former.open(sealed[...], .stream) == nil)
        // It has refused the message, and the link is down.
        node.resetForm(at: "place")
        let again = node.seal([1], .stream, to: "place")
        #expect(former.open(again[...], .stream) == [1])
    }

    @Test("two nodes use per-process keys as soon as both have heard the other")
    func processKeysAreAgreedOn() throws {
        let (one, other) = (try ring("g", Self.old), try ring("h", Self.new, Self.old))
        func isNewer(_ message: [UInt8]) -> Bool { message[0] == SaltedMessage.mark }
        let first = one.seal([1], .datagram, to: "other")
        #expect(!isNewer(first))
        #expect(other.open(first[...], .datagram, from: "one") == [1])
        // This node lacks the peer's first key, so it cannot read either format.
        let unread = other.seal([2], .datagram, to: "one")
        #expect(isNewer(unread) && one.open(unread[...], .datagram, from: "other") == nil)
        let third = try ring("i", Self.old)
        #expect(third.open(first[...], .datagram, from: "one") == [1])
        let answer = third.seal([3], .datagram, to: "one")
        #expect(isNewer(answer))
        #expect(answer.count == 1 + ClusterKeyring.overheadBytes, "there is room for no more")
        #expect(one.open(answer[...], .datagram, from: "third") == [3])
        #expect(isNewer(one.seal([4], .stream, to: "third")))
        #expect(!isNewer(one.seal([4], .stream, to: "stranger")))
        for position in answer.indices {
            var changed = answer
            changed[position] ^= 1
            #expect(other.open(changed[...], .datagram) == nil, "byte \(position)")
        }
    }

    @Test("a node of the former release is spoken to in its form, also after a step back")
    func formerNodesAreUnderstood() throws {
        let (newer, former) = (
            try ring("j", Self.old), try ring("k", Self.old, usesOldFormat: true)
        )
        for number in UInt8(1)...3 {
            let question = newer.seal([number], .datagram, to: "k")
            #expect(former.open(question[...], .datagram, from: "j") == [number])
            let answer = former.seal([number], .datagram, to: "j")
            #expect(newer.open(answer[...], .datagram, from: "k") == [number])
        }
        let successor = try ring("k", Self.old)
        let greeting = successor.seal([], .datagram, to: "j")
        #expect(newer.open(greeting[...], .datagram, from: "k") == [])
        let question = newer.seal([4], .datagram, to: "k")
        #expect(former.open(question[...], .datagram, from: "j") == nil)
        // The peer has been downgraded to the previous release, and sends first.
        let back = former.seal([], .datagram, to: "j")
        #expect(newer.open(back[...], .datagram, from: "k") == [])
        let again = newer.seal([5], .datagram, to: "k")
        #expect(former.open(again[...], .datagram, from: "j") == [5])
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
