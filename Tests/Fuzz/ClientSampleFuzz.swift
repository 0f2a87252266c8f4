// Fuzzes the leader's learner: it must survive any samples, and other nodes must be able to read
// whatever it reports and proposes.

import ClientLearning
import ControlPlane
import Placement
import Primitives

private let members = (1...3).map { NodeID($0) }
/// The number of seconds for which the samples repeat, which is enough for a proposal.
private let seconds: Int64 = 5

/// Returns the last outcome for an input, which has two bytes of length and a message per member.
func learnerOutcome(for input: [UInt8]) -> ClientObserver.Outcome? {
    var rest = input[...]
    let samples = members.compactMap { member -> (member: NodeID, sample: ClientSample)? in
        guard let low = rest.popFirst(), let high = rest.popFirst() else { return nil }
        let bytes = Array(rest.prefix(Int(low) | Int(high) << 8))
        rest = rest.dropFirst(bytes.count)
        guard case .sample(let sample) = try? ClientMessage(protobuf: bytes) else { return nil }
        return (member, sample)
    }
    guard !samples.isEmpty else { return nil }
    let cluster = ClusterView(owners: members.map { ClusterView.Owner($0) })
    var observer = ClientObserver(.quick, seed: 1)
    var last: ClientObserver.Outcome?
    for second in 0..<seconds where last?.adoption == nil {
        let outcome = observer.step(
            samples, cluster, at: Instant(nanoseconds: second * 1_000_000_000))
        check(outcome)
        last = outcome
    }
    return last
}

private func check(_ outcome: ClientObserver.Outcome) {
    let report = ClientMessage.report(outcome.report)
    precondition((try? ClientMessage(protobuf: report.protobuf)) == report, "\(report) is changed")
    guard let proposal = outcome.adoption else { return }
    let command = Command.follow(proposal.function, proposal.homes)
    precondition((try? Command(protobuf: command.protobuf)) == command, "\(command) is changed")
}

/// Called by libFuzzer.
func fuzzClientSamples(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    _ = learnerOutcome(for: Array(UnsafeBufferPointer(start: start, count: count)))
    return 0
}
