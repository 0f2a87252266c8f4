// A client's connection on its way from one process to the next.
//
// Every byte that the client has sent is in exactly one of three places: in a command that the
// first process has executed, in `input`, or still in the socket. Every byte of a reply is either
// in the socket or in the record.
package import Primitives

/// A client's connection between two commands, or inside one that has not been executed.
package struct HandedConnection: Equatable, Sendable {
    /// The protocol that the client speaks.
    package enum Spoken: UInt8, Sendable {
        case undecided, text, binary
    }

    /// The meaning of the connection's next input.
    package enum Phase: UInt8, Sendable {
        case commands
        /// The client has not logged in yet.
        case login
        /// The client has not answered a SASL challenge yet.
        case challenged
        /// The connection closes once its output is sent.
        case closing
    }

    /// A command that has left the input buffer, but has had no effect.
    package enum Unfinished: Equatable, Sendable {
        case nothing
        /// A write with a part of its value, and a part of the value's terminator.
        case upload(head: [UInt8], value: [UInt8], terminator: [UInt8])
        /// A command that was waiting, and has been withdrawn.
        case withdrawn(command: [UInt8])
    }

    /// The account that a client has logged in to.
    package struct Login: Equatable, Sendable {
        package var name: [UInt8]
        /// The hash of the password, which tells whether it has changed.
        package var secret: [UInt8]

        package init(name: [UInt8], secret: [UInt8]) { (self.name, self.secret) = (name, secret) }
    }

    /// A `get` or `gat` whose first keys have been answered; the input begins with its other keys.
    package struct Retrieval: Equatable, Sendable {
        package var returnsCAS: Bool
        /// True for `gat` and `gats`.
        package var touches: Bool
        package var exptime: Int64

        package init(returnsCAS: Bool, touches: Bool, exptime: Int64) {
            (self.returnsCAS, self.touches, self.exptime) = (returnsCAS, touches, exptime)
        }
    }

    /// A part of the file ``HandoverRecord/replies``; several connections may share it.
    package struct Extent: Equatable, Sendable {
        package var offset: Int
        package var count: Int

        package init(offset: Int, count: Int) { (self.offset, self.count) = (offset, count) }
    }

    package var descriptor: Int32
    /// The port that the client connected to; 0 for a Unix socket.
    package var port = 0
    package var spoken = Spoken.undecided
    package var phase = Phase.commands
    package var login: Login?
    package var failedLogins: UInt8 = 0
    package var retrieval: Retrieval?
    /// The bytes of a rejected command's value that are still to be discarded.
    package var bytesToSwallow = 0
    /// True if the client is waiting for the result of this restart.
    package var awaitsResult = false
    /// The key that encrypts the result, if the client's TLS session has been ended.
    package var closingKey: [UInt8] = []
    /// The bytes that were received but not executed.
    package private(set) var input: [UInt8] = []
    /// The replies that the socket has not taken.
    package var unread: [Extent] = []

    package init(descriptor: Int32) { self.descriptor = descriptor }

    /// Records the input that the heir must execute: the unfinished command, then the buffer.
    ///
    /// Set ``phase`` first, because a closing connection executes nothing more.
    package mutating func keepInput(_ unfinished: Unfinished, buffered: [UInt8]) {
        guard phase != .closing else { return input = [] }
        switch unfinished {
        case .nothing: input = buffered
        case .upload(let head, let value, let terminator):
            input = head + value + terminator + buffered
        case .withdrawn(let command): input = command + buffered
        }
    }

    /// Returns the pieces of a connection's replies that the socket has not taken completely.
    ///
    /// - Parameters:
    ///   - bytes: The replies without their large values.
    ///   - values: The large values, each with the offset in `bytes` at which it belongs.
    ///   - sent: The number of bytes, including those of values, that the socket has taken.
    /// - Returns: The pieces in order, each with the number of its bytes that were sent.
    package static func unsentPieces(
        _ bytes: UnsafeRawBufferPointer, values: [(offset: Int, bytes: UnsafeRawBufferPointer)],
        sent: Int
    ) -> [(bytes: UnsafeRawBufferPointer, sent: Int)] {
        var (pieces, position) = ([UnsafeRawBufferPointer](), 0)
        for value in values {
            pieces += [
                UnsafeRawBufferPointer(rebasing: bytes[position..<value.offset]), value.bytes,
            ]
            position = value.offset
        }
        pieces.append(UnsafeRawBufferPointer(rebasing: bytes[position...]))
        var skipped = sent
        return pieces.compactMap { piece in
            defer { skipped = max(0, skipped - piece.count) }
            return skipped < piece.count ? (bytes: piece, sent: skipped) : nil
        }
    }

    /// Returns the phase in which the heir continues, or nil if it must close the connection.
    ///
    /// - Parameters:
    ///   - requiresLogin: True if the heir has accounts.
    ///   - isLoginValid: True if ``login`` is among them, with the same password.
    /// - Returns: The phase. A client that has lost its access is not asked to log in again,
    ///   because clients do that only on a new connection.
    package func resumedPhase(requiresLogin: Bool, isLoginValid: Bool) -> Phase? {
        switch phase {
        case .closing: requiresLogin && !isLoginValid && login != nil ? nil : .closing
        // Without accounts, the heir would store a text login as an item.
        case .login, .challenged: requiresLogin ? phase : nil
        case .commands: !requiresLogin || isLoginValid ? .commands : nil
        }
    }
}

extension HandedConnection: ProtobufMessage {
    package static var blank: Self { Self(descriptor: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.count(1, &descriptor)
        try fields.int(2, &port, limit: 65_535)
        try fields.code(3, &spoken)
        try fields.code(4, &phase)
        try fields.part(5, &login)
        try fields.count(6, &failedLogins)
        try fields.part(7, &retrieval)
        try fields.int(8, &bytesToSwallow)
        try fields.bytes(9, &input, limit: .max)
        try fields.bool(11, &awaitsResult)
        try fields.bytes(12, &closingKey, limit: 32)
        try fields.parts(13, &unread, limit: Int(Int32.max))
    }
}

extension HandedConnection.Extent: ProtobufMessage {
    package static var blank: Self { Self(offset: 0, count: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &offset, limit: Int.max / 2)
        try fields.int(2, &count, limit: Int.max / 2)
    }
}

extension HandedConnection.Login: ProtobufMessage {
    package static var blank: Self { Self(name: [], secret: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &name, limit: .max)
        try fields.bytes(2, &secret, limit: HandoverRecord.textLimit)
    }
}

extension HandedConnection.Retrieval: ProtobufMessage {
    package static var blank: Self { Self(returnsCAS: false, touches: false, exptime: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bool(1, &returnsCAS)
        try fields.bool(2, &touches)
        try fields.zigZag(3, &exptime)
    }
}
