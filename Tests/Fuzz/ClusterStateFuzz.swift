// Fuzzes the replicated state: after any commands, its snapshot must give the same state, and its
// table must have an owner for every key.

import ControlPlane
import Placement
import Primitives

/// A cluster whose only member has the ID 1, with few ring points so that commands are fast.
private let founded: CoordinatorState = {
    let address = NodeAddress(host: "a", port: 1)
    let founder = Member(name: "a", id: NodeID(1), client: address, peer: address)
    let state = try? CoordinatorState(founding: 1, founder, RingSettings(virtualNodes: 2))
    guard let state else { preconditionFailure("the cluster cannot be founded") }
    return state
}()

/// The number of commands after which an input reaches no new states.
private let commandLimit = 32
/// The highest weight of a member; heavier ones only make the ring slow to build.
private let weightLimit = 4
private let keys = ["a", "item:1", "item:2", "session.abc"].map { Array($0.utf8) }

/// Returns the state after the commands of an input, each of which follows a byte with its length.
func clusterState(after input: [UInt8]) -> CoordinatorState {
    var (state, rest) = (founded, input[...])
    for _ in 0..<commandLimit {
        guard let length = rest.popFirst().map(Int.init) else { break }
        defer { rest = rest.dropFirst(length) }
        guard let command = try? Command(protobuf: Array(rest.prefix(length))) else { continue }
        switch command {
        case .join(let member) where member.weight > weightLimit: continue
        case .admit(let member) where member.weight > weightLimit: continue
        default: break
        }
        let before = state
        _ = state.apply(command)
        if state != before { check(state, after: before, command) }
    }
    return state
}

private func check(_ state: CoordinatorState, after before: CoordinatorState, _ command: Command) {
    let restored = try? CoordinatorState(snapshot: state.protobuf)
    precondition(restored == state, "the snapshot after \(command) gives another state")
    switch command {
    case .follow, .followMode, .beginCrossing, .endCrossing:
        precondition(owners(in: state) == owners(in: before), "\(command) has moved a key")
    default: _ = owners(in: state)
    }
}

private func owners(in state: CoordinatorState) -> [NodeID] {
    guard let topology = state.topology, let table = try? RoutingTable(topology, for: NodeID(1))
    else { preconditionFailure("a node cannot use the table") }
    return keys.map { key in
        let route = table.route(key.span.bytes, KeyHash(of: key.span.bytes))
        return topology.members[Int(route.owner)].id
    }
}

/// Called by libFuzzer.
func fuzzClusterState(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    _ = clusterState(after: Array(UnsafeBufferPointer(start: start, count: count)))
    return 0
}
