// The links between the loops of two nodes, their frames, and the connections at both ends.

import DataPlane
import Placement
import Primitives
import Routing

/// A loop's connection to one member, which the router identifies by number.
final class ClusterLink {
    enum State { case down, greeting, open }

    /// The greeting timeout, which is also the longest pause between two attempts.
    static let greetingPatience: Int64 = 300_000_000
    /// The time after hearing from a node during which it counts as alive, even if suspected.
    static let probeTime: Int64 = 200_000_000

    let number: Int
    let member: NodeID
    /// The machine that the member's address leads to.
    let receiver: Int
    /// The terms of a guest's link.
    var guest: (id: NodeID, pass: GuestPass)?
    var state = State.down
    /// The process that passes a guest's current connection on, if that is in a tunnel.
    var entrance: LoopAddress?
    /// True while the guest tries to connect directly again.
    var triesDirect = false
    /// True while a drill keeps the link from reconnecting.
    var isBlocked = false
    /// The current connection's number; messages from earlier connections are dropped.
    var connection: UInt64 = 0
    /// The process and the loop at the other end.
    var receiverBootID: UInt64 = 0
    var receiverLoop = 0
    /// The current connection's version of the peer protocol.
    var version = PeerVersions.latest
    /// The true time when the member was last heard from.
    var heardAt: Int64 = 0
    /// The true time when the member last answered a greeting.
    var openedAt: Int64 = 0
    /// The loop's count of clock leaps when the two clocks were last compared.
    var leaps = 0
    /// The frames to send at the end of the turn.
    let output: SendBuffer
    /// The arrival time of the last message sent; later messages arrive after it.
    var lastArrival: Int64 = 0
    /// The time at which the sender gives up on a write that was lost on this connection.
    var lostWriteEnds: Int64 = 0
    var lastReturn: Int64 = 0
    /// The hand-off messages held by a stalled connection, and the time when the stall began.
    var heldBack: [ClusterFrame] = []
    var stalledAt: Int64 = 0

    /// True if the current connection is stalled.
    var isStalled: Bool { heldBack.last?.connection == connection }

    init(number: Int, member: NodeID, receiver: Int, _ output: SendBuffer) {
        self.output = output
        self.number = number
        self.member = member
        self.receiver = receiver
    }
}

/// An encoded request in flight to its owner, with the observer's metadata.
final class ClusterFrame {
    let header: PeerFrame
    /// The payload, and the note about near copies that precedes it.
    let payload, note: [UInt8]
    /// The request's operations in order; empty for a clock query.
    let operations: [ClusterOperation]
    let link: ClusterLink
    let connection: UInt64
    let sender: LoopAddress
    /// The sender's node ID at the time of sending.
    let node: NodeID
    let receiver: LoopAddress
    /// The true time at which the sender times the request out.
    let givenUpAt: Int64
    /// True if the sender's clock has leapt since the clocks were last compared.
    let isMistimed: Bool
    /// False if a node at either end has a release whose requests do not name their clients.
    let namesCaller: Bool

    init(
        _ header: PeerFrame, _ payload: [UInt8], _ operations: [ClusterOperation],
        _ link: ClusterLink, from sender: LoopAddress, _ node: NodeID, givenUpAt: Int64,
        isMistimed: Bool
    ) {
        self.header = header
        self.payload = Array(payload[header.noteCount...])
        note = Array(payload[..<header.noteCount])
        self.operations = operations
        self.link = link
        connection = link.connection
        self.sender = sender
        self.node = node
        receiver = LoopAddress(
            machine: link.receiver, bootID: link.receiverBootID, loop: link.receiverLoop)
        self.givenUpAt = givenUpAt
        self.isMistimed = isMistimed
        namesCaller = link.version >= PeerVersions.callers
    }

    /// The payload's header, if the frame is a hand-off message.
    var handOffHeader: HandOffHeader? {
        let bytes = payload
        return header.kind == .handOff ? HandOffHeader(bytes.span.bytes) : nil
    }

    /// The operations grouped by command line, since a frame may hold several multi-key reads.
    var lines: [ArraySlice<ClusterOperation>] {
        guard payload.starts(with: "get".utf8) else { return [operations[...]] }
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
    /// The loop that sent the request.
    let receiver: LoopAddress

    init(_ bytes: [UInt8], over peer: ClusterPeer) {
        self.bytes = bytes
        link = peer.link
        connection = peer.connection
        receiver = peer.sender
    }
}

/// One connection of a link, as seen by the loop that accepted it.
final class ClusterPeer {
    let link: ClusterLink
    let connection: UInt64
    let sender: LoopAddress
    let number: ConnectionNumber
    var routing: RoutedConnection
    /// True while the connection is paused; `waiting` holds the frames received meanwhile.
    var isPaused = false
    var waiting: [ClusterFrame] = []
    /// The members that a guest has asked about, each with the time of the first open question.
    var questions: [NodeID: Int64] = [:]

    init(
        _ link: ClusterLink, _ connection: UInt64, from sender: LoopAddress,
        _ router: inout ClusterRouter
    ) {
        (self.link, self.connection, self.sender) = (link, connection, sender)
        var routing = RoutedConnection(1, isPeer: true)
        number = router.queue(of: &routing)
        self.routing = routing
    }
}

/// A client's connection to one loop.
final class ClusterConnection {
    let client: Int
    /// The connection's number in the run, from 1.
    let serial: Int
    let machine: Int
    var bootID: UInt64
    let loop: Int
    var number: ConnectionNumber
    var routing: RoutedConnection
    /// True between two processes of a node that restarts in place.
    var isPassedOn = false
    /// True while the connection is paused; `waiting` holds the commands received meanwhile.
    var isPaused = false
    var waiting: [ClusterOperation] = []
    /// The time until which the client reads no replies.
    var readsAt: Int64?
    /// True if the client uses the binary protocol.
    var isBinary = false
    /// The keys of the reads that were dispatched since the last write was.
    var readKeys: [Int] = []
    /// The value that is being received into storage.
    var upload: ClientUpload?
    /// The flush that the connection's next command waits for.
    var flush: ClientFlush?
    /// The observer's record of the last request that the node has seen.
    var request = ObservedRequest()
    /// The number of commands that run even while paused, because they were already read.
    var readAhead = 0
    /// True in the middle of a multi-key line; `gathered` holds the keys to forward at its end.
    var isInLine = false
    var gathered: [ClusterOperation] = []
    /// The forwarded operations, by reply number.
    var asked: [Int: [ClusterOperation]] = [:]
    /// The fill leases that the client's own node has granted on this connection.
    var tokens: [(key: Int, token: UInt64)] = []
    /// True while the node's end is open.
    var isOpen = true
    /// True while the client's end is open.
    var isWanted = true
    /// True if the client reset the connection instead of closing it cleanly; nil until decided.
    var isReset: Bool?
    /// True once the node has seen the hang-up, and if it then refuses the client's values.
    var (isHangUpSeen, hasGivenUp) = (false, false)
    /// The true time at which the node last received commands; nil if this process has not.
    var lastInput: Int64?
    /// The arrival time of the last replies sent.
    var lastArrival: Int64 = 0

    init(
        client: Int, serial: Int, machine: Int, bootID: UInt64, loop: Int,
        _ router: inout ClusterRouter
    ) {
        self.client = client
        self.serial = serial
        self.machine = machine
        self.bootID = bootID
        self.loop = loop
        var routing = Self.routing(of: client, serial: serial)
        number = router.queue(of: &routing)
        self.routing = routing
    }

    /// Returns a new handle for a client's connection; one client in three gets only whole replies.
    static func routing(of client: Int, serial: Int) -> RoutedConnection {
        var routing = RoutedConnection(UInt(serial), takesPartialReplies: client % 3 != 2)
        routing.caller = FillHabits.caller(of: client, serial: serial)
        return routing
    }

    var isUploading: Bool { upload != nil }

    /// Returns the number of the connection's next reply slot.
    func nextReply(_ loop: ClusterLoop) -> Int { loop.router.nextReply(of: number) }

    /// Records the gathered keys as forwarded, given that `others` reply slots follow theirs.
    func noteGathered(_ loop: ClusterLoop, before others: Int = 0) {
        guard !gathered.isEmpty else { return }
        asked[nextReply(loop) - 1 - others] = gathered
        gathered = []
    }

    /// Records the operations for the reply slot that was just reserved.
    func note(_ operations: [ClusterOperation], _ loop: ClusterLoop) {
        asked[nextReply(loop) - 1] = operations
    }
}

/// The client or peer behind a router's connection number.
enum ClusterEnd {
    case client(ClusterConnection)
    case peer(ClusterPeer)

    var number: ConnectionNumber {
        switch self {
        case .client(let connection): connection.number
        case .peer(let peer): peer.number
        }
    }

    /// Returns an operation's command in the form in which it arrives at this end.
    func wire(of operation: ClusterOperation) -> WireCommand {
        if case .client = self { operation.sent } else { operation.forwarded }
    }

    var routing: RoutedConnection {
        get {
            switch self {
            case .client(let connection): connection.routing
            case .peer(let peer): peer.routing
            }
        }
        nonmutating set {
            switch self {
            case .client(let connection): connection.routing = newValue
            case .peer(let peer): peer.routing = newValue
            }
        }
    }
}
