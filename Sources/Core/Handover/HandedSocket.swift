package import Primitives

/// A listening socket that passes to the heir.
package struct HandedSocket: Equatable, Sendable {
    /// The purpose of a socket.
    package enum Role: UInt8, Sendable {
        case client, peer, admin
    }

    package var role = Role.client
    package var descriptor: Int32 = 0
    /// The host as it was configured, or the path of a Unix socket.
    package var name = ""
    /// The bound port; 0 for a Unix socket.
    package var port = 0
    /// True if the socket is reachable only from this machine.
    package var isLocal = false
    /// The UDP socket with the same address, for gossip.
    package var datagram: Int32?
    /// True if the service manager holds the socket, and owns its file.
    package var isManaged = false

    package init(_ role: Role, descriptor: Int32, name: String, port: Int, isLocal: Bool) {
        (self.role, self.descriptor, self.name) = (role, descriptor, name)
        (self.port, self.isLocal) = (port, isLocal)
    }

    package var isUnix: Bool { port == 0 }
}

extension HandedSocket: ProtobufMessage {
    package static var blank: Self {
        Self(.client, descriptor: 0, name: "", port: 0, isLocal: false)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.code(1, &role)
        try fields.count(2, &descriptor)
        try fields.string(3, &name, limit: HandoverRecord.textLimit)
        try fields.int(4, &port, limit: 65_535)
        try fields.bool(5, &isLocal)
        try fields.count(6, &datagram)
        try fields.bool(7, &isManaged)
        // Without this, a near node of 0.5.0 would keep the connections of a port that it closes.
        var isWanted = true
        try fields.bool(8, &isWanted)
    }
}
