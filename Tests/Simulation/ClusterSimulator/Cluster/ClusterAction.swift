// The events in a simulation of complete nodes.

import ControlPlane
import Placement
import Primitives
import Routing
import SWIM
import Storage

/// A message between control planes; a class, so that the event queue only moves a pointer.
final class ControlPacket {
    let sender: Int
    let receiver: Int
    let message: Message

    init(sender: Int, receiver: Int, message: Message) {
        self.sender = sender
        self.receiver = receiver
        self.message = message
    }
}

/// Commands that a client sends together.
final class ClusterBatch {
    let connection: ClusterConnection
    let operations: [ClusterOperation]

    init(_ connection: ClusterConnection, _ operations: [ClusterOperation]) {
        self.connection = connection
        self.operations = operations
    }
}

/// Replies that a loop sends together.
final class ClusterReplies {
    let connection: ClusterConnection
    let bytes: [UInt8]
    /// True if the connection closes after these replies.
    let closes: Bool

    init(_ connection: ClusterConnection, _ bytes: [UInt8], closes: Bool) {
        self.connection = connection
        self.bytes = bytes
        self.closes = closes
    }
}

/// Identifies one event loop of one process.
struct LoopAddress {
    var machine: Int
    var bootID: UInt64
    var loop: Int

    var summary: UInt64 { UInt64(machine) &<< 8 | UInt64(loop) | bootID &<< 16 }
}

/// An event on one connection of a link.
struct LinkEvent {
    enum Kind {
        /// The link should be opened if it is not open yet.
        case due
        /// A greeting reaches the other side.
        case hello
        /// The answer to the greeting arrives, with the peer's clock reading.
        case welcome(clock: Instant, bootID: UInt64, loop: Int, version: UInt16)
        /// The peer has closed the connection.
        case closed
    }

    var owner: LoopAddress
    var link: ClusterLink
    var connection: UInt64
    var kind: Kind
}

/// A scheduled simulation event.
enum ClusterAction {
    /// A process's timer fires.
    case tick(machine: Int, bootID: UInt64)
    /// A message reaches a control plane.
    case control(ControlPacket)
    /// All writes up to a number are on disk.
    case synced(machine: Int, bootID: UInt64, write: Int)
    /// The newest table reaches a loop.
    case table(LoopAddress)
    /// A loop runs a turn.
    case turn(LoopAddress)
    /// A loop resumes a turn that was paused.
    case resume(LoopAddress)
    /// All loops have installed a table, so the shards adopt its epoch.
    case adopt(machine: Int, bootID: UInt64)
    case requests(ClusterBatch)
    case frame(ClusterFrame)
    case answer(ClusterAnswer)
    /// A control plane receives a hand-off progress report.
    case handOff(machine: Int, bootID: UInt64, HandOffReport)
    /// A control plane receives a report on its node's backup.
    case backup(LoopAddress, BackupReport)
    /// A control plane learns that its node has renewed its items for a crossing.
    case itemsRestamped(LoopAddress, epoch: UInt64)
    /// A disk has read a value.
    case flashRead(LoopAddress, FlashRead)
    /// A disk copies a batch of values, and then reports that it has written them.
    case flashCopy(LoopAddress, [FlashRead])
    case flashMoves(LoopAddress, [FlashMove])
    case link(LinkEvent)
    case replies(ClusterReplies)
    /// A client's flush reaches its node's control plane.
    case clientFlush(ClientFlush)
    /// A client acts, unless its sequence number has changed since this was scheduled.
    case client(Int, sequence: Int)
    /// A control plane learns that a connection to a member is closed.
    case linkClosed(machine: Int, bootID: UInt64, NodeID)
    /// A lock client acts.
    case lockClient(Int, sequence: Int)
    /// A lock client's request reaches a control plane.
    case lockOrder(LockOrder)
    /// An answer reaches a lock client.
    case lockAnswer(UInt64, Answer)
    case disturb(Disturbance, lasting: Int64)
    case relieve(Int)
    /// A fault hits a process at a specific point in a hand-off.
    case interrupt(machine: Int, bootID: UInt64, HandOffMoment)
    case restart(RestartEvent)
    case start(machine: Int)
    case operate
}

extension ClusterAction {
    /// The value mixed into the trace digest along with the event's time.
    var summary: UInt64 {
        switch self {
        case .tick(let machine, _): 1 &<< 32 | UInt64(machine)
        case .control(let packet):
            2 &<< 32 ^ UInt64(packet.sender) &<< 16 ^ UInt64(packet.receiver) &<< 24
                ^ packet.message.summary
        case .synced(let machine, _, let write):
            3 &<< 32 | UInt64(machine) ^ UInt64(write) &<< 8
        case .table(let loop): 18 &<< 32 ^ loop.summary
        case .turn(let loop): 4 &<< 32 ^ loop.summary
        case .resume(let loop): 5 &<< 32 ^ loop.summary
        case .adopt(let machine, _): 6 &<< 32 ^ UInt64(machine)
        case .requests(let batch): 7 &<< 32 ^ UInt64(batch.operations.first?.number ?? 0)
        case .frame(let frame):
            8 &<< 32 ^ frame.header.identifier ^ frame.header.epoch &<< 40
                ^ frame.payload.summary
        case .answer(let answer): 9 &<< 32 ^ answer.bytes.summary
        case .handOff(let machine, _, let report):
            24 &<< 32 ^ UInt64(machine) ^ report.id &<< 8
        case .backup(let loop, let report): 71 &<< 32 ^ loop.summary ^ report.id &<< 40
        case .itemsRestamped(let loop, let epoch): 70 &<< 32 ^ loop.summary ^ epoch &<< 40
        case .flashRead(let loop, let read): 72 &<< 32 ^ loop.summary ^ read.place.position &<< 40
        case .flashCopy(let loop, let batch): 73 &<< 32 ^ loop.summary ^ UInt64(batch.count) &<< 40
        case .flashMoves(let loop, let moves): 74 &<< 32 ^ loop.summary ^ UInt64(moves.count) &<< 40
        case .link(let event): 10 &<< 32 ^ event.owner.summary ^ event.connection &<< 40
        case .replies(let replies):
            11 &<< 32 ^ UInt64(replies.connection.client) ^ UInt64(replies.bytes.count) &<< 16
        case .clientFlush(let flush): 40 &<< 32 ^ UInt64(flush.operation.number)
        case .client(let client, let sequence): 12 &<< 32 | UInt64(client) ^ UInt64(sequence) &<< 8
        case .linkClosed(let machine, _, let member): 13 &<< 32 ^ UInt64(machine) ^ member.value
        case .disturb(let kind, _): 14 &<< 32 | UInt64(kind.rawValue.utf8.count)
        case .relieve(let number): 15 &<< 32 | UInt64(number)
        case .interrupt(let machine, _, _): 25 &<< 32 | UInt64(machine)
        case .restart(let event): 140 &<< 32 | UInt64(event.machine)
        case .start(let machine): 16 &<< 32 | UInt64(machine)
        case .operate: 17 &<< 32
        case .lockClient(let client, let sequence):
            20 &<< 32 | UInt64(client) ^ UInt64(sequence) &<< 8
        case .lockOrder(let order): 21 &<< 32 ^ order.ticket &<< 4 ^ UInt64(order.machine)
        case .lockAnswer(let ticket, _): 22 &<< 32 ^ ticket
        }
    }
}

extension [UInt8] {
    fileprivate var summary: UInt64 { KeyHash(of: span.bytes).value }
}

extension Message {
    /// A hash that distinguishes most messages with different contents.
    fileprivate var summary: UInt64 {
        switch body {
        case .swim(let inner): UInt64(inner.updates.count) &<< 8 ^ inner.bootID
        case .raft(let inner): inner.summary
        case .leaseRequest(let request):
            UInt64(bitPattern: request.clock) ^ request.installedEpoch &<< 40
        case .leaseResponse(let response):
            UInt64(bitPattern: response.clock) ^ response.settledEpoch &<< 40
                ^ UInt64(response.milliseconds)
        case .witnessRequest(let request): UInt64(bitPattern: request.clock)
        case .witnessAnswer(let answer): UInt64(bitPattern: answer.clock)
        case .rangeReport(let report): report.epoch &<< 40 ^ UInt64(report.ranges.count)
        case .handOffReport(let report): report.id &<< 4
        case .heatReport(let report): report.operations ^ UInt64(report.arcs.count) &<< 40
        case .clients(let bytes): UInt64(bytes.count)
        case .restartOrder(let bootID): bootID
        case .lockRenewal(let renewal): renewal.request &<< 32 ^ renewal.token
        case .lockVerdict(let verdict):
            verdict.request &<< 32 ^ UInt64(verdict.finding.rawValue)
        }
    }
}
