// Fuzzes messages between nodes: any input that decodes must survive a round trip unchanged.

import ClientLearning
import Coherence
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM

/// Decodes bytes as one message type and, on success, checks the round trip.
private func check<M: Equatable>(
    _ bytes: [UInt8], _ read: ([UInt8]) throws -> M, _ write: (M) -> [UInt8]
) {
    guard let message = try? read(bytes) else { return }
    let written = write(message)
    guard let again = try? read(written) else {
        preconditionFailure("it does not read what it has written: \(message)")
    }
    precondition(again == message, "\(message) became \(again)")
}

/// Reads the text of `--client-hash`, and uses the same bytes as a key.
private func checkFunction(_ bytes: [UInt8]) {
    guard let function = try? PositionFunction(text: String(decoding: bytes, as: UTF8.self))
    else { return }
    precondition((try? PositionFunction(text: function.text)) == function, "\(function) is changed")
    precondition((try? PositionFunction(protobuf: function.protobuf)) == function)
    for prefix in [[]] + function.rules.map(\.prefix) {
        for key in [prefix, prefix + bytes.prefix(100)] where !key.isEmpty {
            let position = function.position(of: key.span.bytes, KeyHash(of: key.span.bytes))
            guard let (rule, _) = function.bucket(of: key.span.bytes) else { continue }
            precondition(function.part(ofRule: rule).contains(position), "a key leaves its part")
        }
    }
}

/// Called by libFuzzer; the first byte selects the message type.
func fuzzMessages(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 0 else { return 0 }
    let bytes = Array(UnsafeBufferPointer(start: start + 1, count: count - 1))
    switch start[0] % 10 {
    case 0: check(bytes, { try SWIMInstance.Message(protobuf: $0) }, { $0.protobuf })
    case 1: check(bytes, { try RaftInstance.Message(protobuf: $0) }, { $0.protobuf })
    case 2: check(bytes, { try ControlPlane.Message(protobuf: $0) }, { $0.protobuf })
    case 3: check(bytes, { try CoherenceMessage(protobuf: $0) }, { $0.protobuf })
    case 4: check(bytes, { try Command(protobuf: $0) }, { $0.protobuf })
    case 5: check(bytes, { try Topology(protobuf: $0) }, { $0.protobuf })
    case 6: check(bytes, { try CoordinatorState(snapshot: $0) }, { $0.protobuf })
    case 7: check(bytes, { try ClientMessage(protobuf: $0) }, { $0.protobuf })
    case 8: check(bytes, { try Succession(protobuf: $0) }, { $0.protobuf })
    default: checkFunction(bytes)
    }
    return 0
}
