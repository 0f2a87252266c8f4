// Fuzzes the peer port with the first message of a TLS handshake, or with frames, whose payloads go
// to the decoder for their kind.

import Coherence
import Primitives
import Routing
import Storage

#if !FUZZING
    @testable import NodeTransport
    @testable import DataPlane
    @testable import TLS
#endif

/// Called by libFuzzer.
func fuzzPeerFrames(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    let stream = UnsafeRawBufferPointer(start: start, count: count)
    checkOpening(stream, isNewest: false)
    checkOpening(stream, isNewest: true)
    var offset = 0
    // A stream of frames, read as a loop reads them.
    while count - offset >= PeerFrame.headerBytes {
        guard let frame = PeerFrame(at: UnsafeRawPointer(start + offset)) else { return 0 }
        precondition(frame.payloadCount >= 0 && frame.payloadCount <= PeerFrame.payloadLimit)
        var writer = ByteWriter(capacity: PeerFrame.headerBytes)
        frame.encode(into: &writer)
        let header = UnsafeRawBufferPointer(start: start + offset, count: PeerFrame.headerBytes)
        precondition(header.elementsEqual(writer.unsafeBytes), "\(frame) is written differently")
        offset += PeerFrame.headerBytes
        // The last frame may be incomplete, because a fuzzer rarely guesses the right length.
        let end = offset + min(frame.payloadCount, count - offset)
        // Copy the payload, so that the sanitizer detects a read past its end.
        let text = min(offset + frame.noteCount, end)
        checkNote(Array(stream[offset..<text]))
        Array(stream[text..<end]).withUnsafeBytes { check(frame.kind, $0) }
        offset = end
    }
    return 0
}

/// Clients' commands and the messages of both planes have targets of their own.
private func check(_ kind: PeerFrame.Kind, _ payload: UnsafeRawBufferPointer) {
    switch kind {
    case .hello: checkGreeting(payload)
    case .challenge: checkChallenge(payload)
    case .handOff: checkHandOff(payload)
    case .reply: checkValues(payload)
    default: break
    }
}

// MARK: Near nodes

private func checkNote(_ bytes: [UInt8]) {
    guard let note = try? NearNote(protobuf: bytes) else { return }
    precondition((try? NearNote(protobuf: note.protobuf)) == note, "\(note) is read differently")
}

/// Checks that the values found in a reply lie within it, in order.
private func checkValues(_ payload: UnsafeRawBufferPointer) {
    guard let start = payload.baseAddress else { return }
    var end = 0
    for (_, value) in PeerReply(payload).values {
        let offset = (value.baseAddress ?? start) - start
        precondition(
            offset > end && offset + value.count <= payload.count - 2, "a value is outside")
        end = offset + value.count
    }
}

// MARK: Greetings

private func checkGreeting(_ payload: UnsafeRawBufferPointer) {
    guard let greeting = PeerGreeting(payload) else { return }
    precondition(greeting.nonce.count == PeerGreeting.nonceBytes)
    // Text with invalid UTF-8 gets replacement characters, so it fails authentication.
    guard !(greeting.origin + greeting.name).unicodeScalars.contains("\u{FFFD}") else { return }
    precondition(greeting.encoded.elementsEqual(payload), "\(greeting) is written differently")
}

/// Checks that only a challenge made with the cluster key is answered.
private func checkChallenge(_ payload: UnsafeRawBufferPointer) {
    let greeting = PeerGreeting(
        cluster: 1, bootID: 2, purpose: .data,
        nonce: [UInt8](repeating: 3, count: PeerGreeting.nonceBytes), name: "a")
    let nonce = Array(payload.prefix(PeerGreeting.nonceBytes))
    let right = PeerChallenge.make(greeting, .none, nonce: nonce)
    let isAnswered = PeerChallenge.proof(payload, greeting, .none) != nil
    precondition(isAnswered == right.elementsEqual(payload), "a challenge is taken for another")
    guard nonce.count == PeerGreeting.nonceBytes else { return }
    let isRightAnswered = right.withUnsafeBytes {
        PeerChallenge.proof($0, greeting, .none) != nil
    }
    precondition(isRightAnswered, "a challenge by the right key has no answer")
}

/// Checks that a server classifies a client's first bytes the same however they are split.
private func checkOpening(_ stream: UnsafeRawBufferPointer, isNewest: Bool) {
    var whole = HandshakeSizeCheck()
    let isTaken = whole.inspect(stream, isNewest: isNewest)
    var opening = HandshakeSizeCheck()
    var isTakenInPieces = true
    var rest = stream[...]
    while isTakenInPieces && !opening.isOver && !rest.isEmpty {
        let piece = rest.prefix(1 + stream.count % 7)
        isTakenInPieces = opening.inspect(
            UnsafeRawBufferPointer(rebasing: piece), isNewest: isNewest)
        rest = rest.dropFirst(piece.count)
    }
    precondition(isTakenInPieces == isTaken, "cutting a greeting has changed what it announces")
    precondition(!isTaken || opening.isOver == whole.isOver, "cutting a greeting has ended it")
    // Check the first message if its header fits in the first record.
    guard stream.count >= 9, stream[0] == 22, Int(stream[3]) << 8 | Int(stream[4]) >= 4 else {
        return
    }
    let announced = stream[6..<9].reduce(0) { $0 << 8 | Int($1) }
    let limit =
        stream[5] == 1 ? HandshakeSizeCheck.clientHelloLimitBytes : HandshakeSizeCheck.limitBytes
    precondition(!isTaken || announced <= limit, "\(announced) bytes may be announced")
}

// MARK: Hand-offs

/// Checks that truncating a payload does not change the elements before the cut.
private func checkHandOff(_ payload: UnsafeRawBufferPointer) {
    guard let header = HandOffHeader(payload.bytes) else { return }
    var writer = ByteWriter(capacity: header.count)
    header.encode(into: &writer)
    precondition(
        payload.prefix(header.count).elementsEqual(writer.unsafeBytes),
        "\(header) is written differently")
    let ends = elementEnds(header, payload)
    let rest = payload.count - header.count
    let cut = header.count + Int(header.number % UInt64(rest + 1))
    let part = elementEnds(header, UnsafeRawBufferPointer(rebasing: payload[..<cut]))
    precondition(part.elementsEqual(ends.prefix { $0 <= cut }), "\(part) of \(ends) before \(cut)")
}

/// Returns the end of the header, and of each element after it.
private func elementEnds(_ header: HandOffHeader, _ payload: UnsafeRawBufferPointer) -> [Int] {
    // Kind, lengths and version.
    let leastBytes = 4
    var reader = HandOffReader(header, written: Instant(nanoseconds: 1))
    var end = header.count
    var ends = [end]
    while true {
        switch reader.next(in: payload.bytes) {
        case .unreadable: return ends
        case .end:
            precondition(end == payload.count, "\(payload.count - end) bytes were passed over")
            return ends
        case .key, .all:
            guard let element = reader.element else { preconditionFailure("a place of nothing") }
            precondition(
                element.key.lowerBound >= end + leastBytes && element.key.count <= 250
                    && element.value.lowerBound == element.key.upperBound
                    && element.value.upperBound <= payload.count,
                "\(element) lies outside of \(end)..<\(payload.count)")
            checkWriting(element, payload)
            end = element.value.upperBound
            ends.append(end)
        }
    }
}

/// Checks that an element without an item survives writing and reading; items are written from a
/// store.
private func checkWriting(
    _ element: HandOffElement, _ payload: UnsafeRawBufferPointer
) {
    let key = Array(payload[element.key])
    let version = element.attributes.version.value
    var writer = ByteWriter(capacity: 512)
    var elements = HandOffWriter()
    switch element.kind {
    case .item: return
    case .removed: elements.append(removed: key.span.bytes, to: &writer)
    case .fence:
        let hash: UInt64 = key.reversed().reduce(0) { $0 << 8 | UInt64($1) }
        elements.append(fence: version, of: hash, to: &writer)
    case .fenceFloor: elements.append(fenceFloor: version, to: &writer)
    }
    var end = 0
    let again = HandOffElement(
        writer.unsafeBytes.bytes, at: &end, written: Instant(nanoseconds: 1),
        after: 0)
    guard let again, end == writer.count else {
        preconditionFailure("\(element) does not read what it was written as")
    }
    precondition(
        again.kind == element.kind && writer.unsafeBytes[again.key].elementsEqual(key)
            && (element.kind == .removed || again.attributes.version.value == version),
        "\(element) became \(again)")
}

#if FUZZING
    /// Replaces the cluster key, because real MACs are slow and here they only have to differ.
    package struct ClusterKey {
        static let none = ClusterKey()

        func code(of text: [UInt8]) -> [UInt8] {
            let hash = KeyHash(of: text.span.bytes).value
            return (0..<32).map { UInt8(truncatingIfNeeded: hash >> ($0 % 8 * 8)) }
        }

        func isCode(_ code: some Collection<UInt8>, of text: [UInt8]) -> Bool {
            code.elementsEqual(self.code(of: text))
        }
    }
#endif
