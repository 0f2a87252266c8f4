// Fuzzes the control plane: it must survive any message from a sender that has the cluster key.

import ControlPlane
import Placement
import Primitives
import Raft
import SWIM

private let addresses: [SWIMInstance.Address] = ["a:1", "b:2", "c:3"]

/// A node and its clock, with a disk that completes writes immediately.
private struct Node: Sendable {
    private var instance: ControlPlaneInstance
    private var now = Instant(nanoseconds: 0)
    private var effects: [ControlPlaneInstance.Effect] = []
    /// Writes that wait for the disk.
    private var writes = 0

    init(votes: Bool) {
        var effects: [ControlPlaneInstance.Effect] = []
        let address = NodeAddress(host: "a", port: 1)
        let instance = try? ControlPlaneInstance(
            identity: Identity(name: "a", cluster: 0, bootID: 5),
            member: Member(name: "a", bootID: 5, client: address, peer: address),
            start: votes ? .found(RingSettings(virtualNodes: 4)) : .join([addresses[1]]),
            disk: votes ? RaftInstance.PersistedState() : nil, seed: 1,
            at: Instant(nanoseconds: 0), effects: &effects)
        guard let instance else { preconditionFailure("a node that can't start") }
        self.instance = instance
        self.effects = effects
        countWrites()
    }

    /// A node that has founded a cluster and leads it.
    static var leader: Node {
        var node = Node(votes: true)
        node.pass(.zero)
        node.finishWrites()
        precondition(node.instance.isLeader, "a founder that does not lead")
        return node
    }

    private mutating func countWrites() {
        writes += effects.count { if case .persist = $0 { true } else { false } }
        effects.removeAll(keepingCapacity: true)
    }

    mutating func step(_ input: ControlPlaneInstance.Input) {
        instance.step(input, at: now, effects: &effects)
        countWrites()
    }

    private mutating func finishWrites() {
        while writes > 0 {
            writes -= 1
            step(.persisted)
        }
    }

    mutating func pass(_ time: Duration) {
        now = now.advanced(by: time)
        finishWrites()
        step(.tick)
    }
}

/// The nodes that get the messages; each input uses copies, as starting a node takes longer than
/// most inputs do.
private let nodes = [Node(votes: true), Node(votes: false), .leader]

/// Called by libFuzzer: a byte for the node, then for each message one for the time since the last,
/// one for the sender, two for the length, and the message.
func fuzzControlPlane(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 0 else { return 0 }
    var node = nodes[Int(start[0]) % nodes.count]
    var place = 1
    var messagesLeft = 100  // More messages reach no new states.
    while count - place >= 4 && messagesLeft > 0 {
        messagesLeft -= 1
        // Messages may come together.
        if start[place] > 0 { node.pass(.milliseconds(Int(start[place]) * 8)) }
        let length = min(Int(start[place + 2]) | Int(start[place + 3]) << 8, count - place - 4)
        let bytes = Array(UnsafeBufferPointer(start: start + place + 4, count: length))
        if let message = try? ControlPlane.Message(protobuf: bytes) {
            node.step(.received(message, from: addresses[Int(start[place + 1]) % addresses.count]))
        }
        place += 4 + length
    }
    return 0
}
