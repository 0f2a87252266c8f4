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

/// Called by libFuzzer; the first byte selects the message type.
func fuzzMessages(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 0 else { return 0 }
    let bytes = Array(UnsafeBufferPointer(start: start + 1, count: count - 1))
    switch start[0] % 7 {
    case 0: check(bytes, { try SWIMInstance.Message(protobuf: $0) }, { $0.protobuf })
    case 1: check(bytes, { try RaftInstance.Message(protobuf: $0) }, { $0.protobuf })
    case 2:
        check(bytes, { try ControlPlane.Message(protobuf: $0) }, { $0.protobuf })
        check(bytes, { try ClientMessage(protobuf: $0) }, { $0.protobuf })
        check(bytes, { try PositionFunction(text: String(decoding: $0, as: UTF8.self)) }) {
            Array($0.text.utf8)
        }
    case 3: check(bytes, { try CoherenceMessage(protobuf: $0) }, { $0.protobuf })
    case 4: check(bytes, { try Command(protobuf: $0) }, { $0.protobuf })
    case 5: check(bytes, { try Topology(protobuf: $0) }, { $0.protobuf })
    default: check(bytes, { try CoordinatorState(snapshot: $0) }, { $0.protobuf })
    }
    return 0
}
