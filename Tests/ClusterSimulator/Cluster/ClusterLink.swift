// What goes between the loops of two nodes: links, the bytes on them, and the connections at both
// ends.

import DataPlane
import Placement
import Primitives
import Routing

/// A loop's connection to one member; its router knows it by its number.
final class ClusterLink {
    enum State { case down, greeting, open }

    /// The time-out for a greeting, and the pause between two attempts.
    static let greetingPatience: Int64 = 300_000_000
    /// A node that has said something counts as there for so long, whatever others suspect.
    static let probeTime: Int64 = 200_000_000

    let number: Int
    let member: NodeID
    /// The machine that the member's address leads to.
    let receiver: Int
    var state = State.down
    /// The number of the present connection: messages of an earlier one are dropped.
    var connection: UInt64 = 0
    /// The process and the loop at the other end.
    var receiverLife: UInt64 = 0
    var receiverLoop = 0
    /// The true time when its member said something last.
    var heardAt: Int64 = 0
    /// The leaps of the loop's clock until the clocks were compared last.
    var leaps = 0
    /// Frames that leave at the end of the turn.
    let output: SendBuffer
    /// The arrival of the last message that was sent: what follows comes behind it.
    var lastArrival: Int64 = 0
    var lastReturn: Int64 = 0
    /// Messages of hand-offs that a connection has kept back, and the time at which it began to.
    var heldBack: [ClusterFrame] = []
    var stalledAt: Int64 = 0

    /// True if the present connection keeps messages back.
    var isStalled: Bool { heldBack.last?.connection == connection }

    init(number: Int, member: NodeID, receiver: Int, _ output: SendBuffer) {
        self.output = output
        self.number = number
        self.member = member
        self.receiver = receiver
    }
}

/// A request on its way to its owner, byte by byte, with what the observer knows of it.
final class ClusterFrame {
    let header: PeerFrame
    let payload: [UInt8]
    /// The operations whose keys it asks for, in their order; none in a question for the time.
    let operations: [ClusterOperation]
    let link: ClusterLink
    let connection: UInt64
    let sender: LoopAddress
    /// The node that its sender was when it sent it.
    let node: NodeID
    let receiver: LoopAddress
    /// The time at which its sender gives it up, in true time.
    let givenUpAt: Int64
    /// True if the sender's clock has leapt since the clocks were compared.
    let isMistimed: Bool

    init(
        _ header: PeerFrame, _ payload: [UInt8], _ operations: [ClusterOperation],
        _ link: ClusterLink, from sender: LoopAddress, _ node: NodeID, givenUpAt: Int64,
        isMistimed: Bool
    ) {
        self.header = header
        self.payload = payload
        self.operations = operations
        self.link = link
        connection = link.connection
        self.sender = sender
        self.node = node
        receiver = LoopAddress(
            machine: link.receiver, life: link.receiverLife, loop: link.receiverLoop)
        self.givenUpAt = givenUpAt
        self.isMistimed = isMistimed
    }

    /// The header of its payload, if it is a message of a hand-off.
    var handOffHeader: HandOffHeader? {
        let bytes = payload
        return header.kind == .handOff ? HandOffHeader(bytes.span.bytes) : nil
    }

    /// Its operations by lines: several reads may have come together, and each may have several
    /// keys.
    var lines: [ArraySlice<ClusterOperation>] {
        guard operations.first?.isRetrieval == true else { return [operations[...]] }
        var rest = operations[...]
        return payload.split(separator: 10).map { line in
            let count = line.count { $0 == 32 }
            defer { rest = rest.dropFirst(count) }
            return rest.prefix(count)
        }
    }
}

/// Frames that an owner sends back.
final class ClusterAnswer {
    let bytes: [UInt8]
    let link: ClusterLink
    let connection: UInt64
    /// The loop that has asked.
    let receiver: LoopAddress

    init(_ bytes: [UInt8], over peer: ClusterPeer) {
        self.bytes = bytes
        link = peer.link
        connection = peer.connection
        receiver = peer.sender
    }
}

/// One connection of a link, as the loop at its far end sees it.
final class ClusterPeer {
    let link: ClusterLink
    let connection: UInt64
    let sender: LoopAddress
    let number: ConnectionNumber
    /// True if nothing more of it is read for now, and what has come meanwhile.
    var isPaused = false
    var waiting: [ClusterFrame] = []

    init(_ frame: ClusterFrame, _ number: ConnectionNumber) {
        link = frame.link
        connection = frame.connection
        sender = frame.sender
        self.number = number
    }
}

/// A client's connection to one loop.
final class ClusterConnection {
    let client: Int
    let machine: Int
    let life: UInt64
    let loop: Int
    let number: ConnectionNumber
    /// True if none of its commands is read for now, and those that have come meanwhile.
    var isPaused = false
    var waiting: [ClusterOperation] = []
    /// The number of its next commands that are executed even if it is paused: they were read with
    /// the one before.
    var readAhead = 0
    /// True if a line has begun and not ended, and those of its keys that other nodes are to be
    /// asked for at its end.
    var isInLine = false
    var gathered: [ClusterOperation] = []
    /// The operations that other nodes answer, by the numbers of the replies.
    var asked: [Int: [ClusterOperation]] = [:]
    /// The rights to fill keys that its own node has given it.
    var tokens: [(key: Int, token: UInt64)] = []
    /// True while the node's end is open.
    var isOpen = true
    /// True while the client's end is open.
    var isWanted = true
    /// True if the client has reset it, rather than said that it is done; nil until that matters.
    var isReset: Bool?
    /// The arrival of the last replies.
    var lastArrival: Int64 = 0

    init(client: Int, machine: Int, life: UInt64, loop: Int, _ number: ConnectionNumber) {
        self.client = client
        self.machine = machine
        self.life = life
        self.loop = loop
        self.number = number
    }

    /// Notes that the keys of a line were sent, whose reply has so many behind it by now.
    func noteGathered(_ loop: ClusterLoop, before others: Int = 0) {
        asked[loop.router.nextReply(of: number) - 1 - others] = gathered
        gathered = []
    }

    /// Notes the operations whose reply has just got its place.
    func note(_ operations: [ClusterOperation], _ loop: ClusterLoop) {
        asked[loop.router.nextReply(of: number) - 1] = operations
    }
}

/// The party that a router's number of a connection stands for.
enum ClusterEnd {
    case client(ClusterConnection)
    case peer(ClusterPeer)

    var number: ConnectionNumber {
        switch self {
        case .client(let connection): connection.number
        case .peer(let peer): peer.number
        }
    }
}
