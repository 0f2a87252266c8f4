// Keeps a write that waited through a long restart from replacing a newer one.
//
// A client that times out closes its connection, and may then write the same key over another one
// or through another node. The value that it left in the socket therefore becomes a delete.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import Primitives

/// Queries of a socket's state, which neither wait nor read.
enum SocketProbe {
    /// Returns true if the other end has closed its sending side, even behind unread input.
    static func hasHungUp(_ descriptor: Int32) -> Bool {
        // Glibc hides POLLRDHUP, which has the same value.
        isReady(descriptor, for: Int16(truncatingIfNeeded: EPOLLRDHUP.rawValue))
    }

    /// Returns true if a listener has connections to accept.
    static func hasBacklog(_ descriptor: Int32) -> Bool { isReady(descriptor, for: Int16(POLLIN)) }

    private static func isReady(_ descriptor: Int32, for events: Int16) -> Bool {
        var request = pollfd(fd: descriptor, events: events, revents: 0)
        return poll(&request, 1, 0) > 0
    }
}

extension DataLoop {
    /// Deletes the item that a text client wanted to write before it gave up, except for an `add`.
    mutating func refuseLateValue(_ command: Command, window: Int, slot: Int) {
        let isAdd =
            command.verb == .add
            || command.verb == .metaSet && command.meta.mode == UInt8(ascii: "E")
        var deletion = command
        deletion.verb = isAdd ? .add : .set
        refuseLargeValue(deletion, window: window, slot: slot)
        guard command.reportsErrors else { return }
        clients.reply.bytes.append("SERVER_ERROR not stored: the client hung up during a restart")
        clients.reply.bytes.append("\r\n")
    }
}
