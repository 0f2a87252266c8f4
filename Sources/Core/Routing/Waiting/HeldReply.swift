// The replies whose commands have run, and which may not leave yet.
internal import DataPlane
internal import Primitives

/// A reply that waits until its needs are met.
struct HeldReply {
    /// The place to which a reply goes.
    enum Destination {
        /// A client's reply slot; `text` is the command if it is needed should the reply fail.
        case slot(PendingRequest, text: [UInt8])
        /// The link on which another node has sent the request with this number.
        case frame(ConnectionNumber, identifier: UInt64)
        /// The slot or the frame of a command that has waited for copies first.
        case deferred(DeferredResult)
    }

    let destination: Destination
    var bytes: [UInt8]
    /// The offset in the reply buffer at which the reply began, from which its gaps are counted.
    let offset: Int
    /// The needs that have neither been met nor failed.
    fileprivate(set) var needs = WaitReasons()
    /// True if a need has failed, so that the command's outcome is unknown.
    fileprivate(set) var hasFailed = false

    init(_ bytes: [UInt8], at offset: Int, for destination: Destination) {
        self.destination = destination
        self.bytes = bytes
        self.offset = offset
    }

    /// The client's request, if the reply has a slot of its own.
    var request: PendingRequest? {
        if case .slot(let request, _) = destination { request } else { nil }
    }

    /// The connection that waits; nil for a deferred command.
    var connection: ConnectionNumber? {
        if case .frame(let connection, _) = destination { connection } else { request?.connection }
    }

    /// Puts a value or a miss into each gap.
    fileprivate mutating func fill(_ gaps: [ValueGap], with values: [[UInt8]?]) {
        bytes = ValueGap.fill(gaps, with: values, in: bytes, base: offset)
        guard case .frame = destination else { return }
        let count = UInt32(bytes.count - PeerFrame.headerBytes).littleEndian
        bytes.withUnsafeMutableBytes { $0.storeBytes(of: count, as: UInt32.self) }
    }
}

/// One event loop's held replies.
///
/// Each need has a part of the router that watches it, times it out, and reports its end with the
/// reply's ticket.
struct HeldReplyTable {
    /// The number of a held reply, which is never reused.
    typealias Ticket = UInt64

    private var replies: [Ticket: HeldReply] = [:]
    private var nextTicket: Ticket = 0

    /// Adds a reply with at least one need.
    mutating func add(_ reply: consuming HeldReply, needs: WaitReasons) -> Ticket {
        assert(!needs.isEmpty, "a held reply waits for nothing")
        reply.needs = needs
        nextTicket += 1
        replies[nextTicket] = consume reply
        return nextTicket
    }

    /// Puts a value or a miss into each of a reply's gaps.
    mutating func fill(_ gaps: [ValueGap], with values: [[UInt8]?], of ticket: Ticket) {
        replies[ticket]?.fill(gaps, with: values)
    }

    /// Ends one need of a reply, and removes and returns the reply if that was its last.
    mutating func end(_ need: WaitReason, of ticket: Ticket, isMet: Bool) -> HeldReply? {
        guard var reply = replies.removeValue(forKey: ticket), reply.needs[need] else {
            preconditionFailure("reply \(ticket) does not wait for \(need)")
        }
        reply.needs[need] = false
        if !isMet { reply.hasFailed = true }
        if reply.needs.isEmpty { return reply }
        replies[ticket] = reply
        return nil
    }

    /// Returns the clients' requests whose replies meet a condition, oldest first.
    func requests(where isWanted: (HeldReply) -> Bool = { _ in true }) -> [PendingRequest] {
        replies.filter { isWanted($0.value) }.sorted { $0.key < $1.key }.compactMap(\.value.request)
    }

    /// Returns the tickets of the replies that have a need, oldest first.
    func tickets(needing need: WaitReason) -> [Ticket] {
        replies.filter { $0.value.needs[need] }.keys.sorted()
    }
}
