// The router's interface for the sockets that carry its links. `Forwarder` documents the rules.
public import Coherence
public import Placement
public import Primitives

extension ClusterRouter {
    /// Returns the number of the link to a node, or nil if there is none.
    public func link(to node: NodeID) -> Int? { forwarder.links.number(of: node) }

    /// Returns the member at the other end of a link, and the link's output buffer.
    public func end(ofLink link: Int) -> (member: Member, output: SendBuffer)? {
        forwarder.links.end(of: link)
    }

    /// Starts using a link whose handshake gave the peer's `clock` at `heardAt`.
    public mutating func linkOpened(_ link: Int, clock: Instant, heardAt: Instant) {
        forwarder.opened(link, clock: clock, heardAt: heardAt)
    }

    /// Returns true if the node at the other end of a link is restarting in place.
    public func isHeld(link: Int) -> Bool { forwarder.links[link]?.pointee.hold != nil }

    /// Fails all requests on a link that broke or could not be opened.
    public mutating func linkClosed(_ link: Int) { forwarder.closed(link) }

    /// The numbers of the links that an iteration must check; a check may append more.
    @inlinable
    public var activeLinks: [Int] { _read { yield forwarder.links.active } }

    /// Removes the idle links from ``activeLinks``; call this once their output is sent.
    public mutating func deactivateIdleLinks() {
        forwarder.links.deactivateIdle(forwarder.outages, at: forwarder.now)
    }

    /// Checks an active link's timeouts; `isReceiving` is true if a reply is arriving.
    public mutating func checkLink(_ link: Int, isReceiving: Bool) {
        forwarder.tick(link, isReceiving: isReceiving)
    }

    /// Marks a member as suspect or clears the mark; `isHeard` is true if its link is active.
    public mutating func mark(_ node: NodeID, isSuspect: Bool, isHeard: Bool) {
        forwarder.links.mark(node, isSuspect: isSuspect, isHeard: isHeard)
    }

    /// Returns and resets the number of first attempts and retries sent.
    public mutating func takeSentCounts() -> (first: Int, again: Int) { forwarder.takeSentCounts() }

    // MARK: Messages

    /// Sends a message to a node, or drops it if the link is closed or full.
    public mutating func sendMessage(_ body: CoherenceMessage.Body, to node: NodeID) {
        forwarder.sendMessage(body, to: node)
    }

    /// Sends an encoded message to a node, or drops it if the link is closed or full.
    public mutating func sendMessage(_ message: [UInt8], to node: NodeID) {
        forwarder.sendMessage(message, to: node)
    }

    /// Sends an encoded message to all members that this node is linked to.
    public mutating func broadcast(_ message: [UInt8]) { forwarder.broadcast(message) }

    // MARK: Backpressure

    /// Resumes the connections blocked on a link that has room again or has become unusable.
    public mutating func resumeBlocked(on link: Int) { forwarder.resumeBlocked(on: link) }

    /// Pauses a peer's connection and returns true if its request of `epoch` needs a newer table.
    public mutating func mustWaitForTable(_ epoch: UInt64, _ connection: ConnectionNumber) -> Bool {
        forwarder.mustWaitForTable(epoch, connection)
    }
}
