// After TLS and the login, one command turns a client connection into a guest's link:
//
//     guest  kiln guest VERSION PURPOSE SECRET NAME [OWNER | BOUND]
//     owner  OK, and a `welcome` frame; or one error line
//
// A guest sends the command after a refused login too, so that the owner can report it by name.
internal import Placement
internal import Platform
package import Primitives
package import Routing

/// The command with which a guest introduces itself.
package struct GuestGreeting: Equatable, Sendable {
    /// The use of the connection.
    package enum Purpose: String, Sendable {
        /// One event loop's requests.
        case requests
        /// The read lease, with its invalidations and recalls.
        case leases
        /// Locks, flushes and verbs, for which it remains an ordinary client connection.
        case commands
        /// A way to another owner, for a link that cannot reach it.
        case tunnel
    }

    /// The length of a secret, which has 128 random bits.
    static let secretLength = 32

    /// The newest version of the peer protocol that the guest supports.
    package var version = PeerVersions.newest
    package var purpose: Purpose
    /// A random text that only this process and the owners know.
    let secret: String
    /// A label for operators.
    package let name: String
    /// The owner to which a tunnel leads.
    package var tunnelEnd: NodeID?
    /// On a link, the epoch before which the guest hides values, or 0.
    package var bound: UInt64 = 0

    init(_ purpose: Purpose, secret: String, name: String) {
        self.purpose = purpose
        self.secret = secret
        self.name = name
    }

    /// Parses the words after `kiln guest`; a later release may add more.
    package init?(words: [String]) {
        guard words.count >= 4, let version = UInt16(words[0]),
            let purpose = Purpose(rawValue: words[1]), words[2].utf8.count == Self.secretLength,
            words[3].utf8.count <= Member.textLimit,
            words[3].utf8.allSatisfy({ (0x21...0x7E).contains($0) })
        else { return nil }
        self.init(purpose, secret: words[2], name: words[3])
        self.version = version
        let last = words.dropFirst(4).first.flatMap { UInt64($0) }
        if purpose == .tunnel { tunnelEnd = last.map { NodeID($0) } } else { bound = last ?? 0 }
    }

    /// Parses a whole line; returns nil for any other command.
    package init?(line: some Collection<UInt8>) {
        guard line.starts(with: "kiln guest ".utf8) else { return nil }
        let words = line.split { $0 <= UInt8(ascii: " ") }.dropFirst(2)
        self.init(words: words.map { String(decoding: $0, as: UTF8.self) })
    }

    var line: String {
        let last = (tunnelEnd?.value ?? (bound > 0 ? bound : nil)).map { " \($0)" } ?? ""
        return "kiln guest \(version) \(purpose.rawValue) \(secret) \(name)\(last)\r\n"
    }

    /// The guest's ID; the hash is cryptographic, so that nobody can choose another node's.
    package var id: NodeID { Self.hash(Array(secret.utf8)) }

    /// Returns a text of 22 characters that stands for `text`, and that no other guest uses.
    package func uniqueName(for text: [UInt8]) -> String {
        String(ClusterKey.none.code(of: secret.utf8 + text).hexadecimal.prefix(22))
    }

    private static func hash(_ text: [UInt8]) -> NodeID {
        NodeID(ClusterKey.none.code(of: text).prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
    }
}

/// An owner's answer to a guest's greeting; the owner closes the link if any of it changes.
package struct GuestWelcome: Equatable, Sendable {
    /// The size limit in bytes, which fits the longest lists of fill rules and of accounts.
    static let byteLimit = 320 << 10

    package var cluster: UInt64 = 0
    package var node = NodeID(0)
    /// The account's rights, one bit each.
    package var rights: UInt8 = 0
    /// The account's keys.
    package var keys = KeyScope()
    /// The owner's settings for clients; a guest takes them from the link for its read lease.
    package var settings = ClientSettings()
}

// In Protobuf's wire format; the schema is GuestWelcome in proto/guest.proto.
extension GuestWelcome: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &cluster)
        try fields.id(2, &node)
        try fields.count(3, &rights)
        try fields.bytes(4, &keys.prefix, limit: 250)
        try settings.visit(&fields)
        try fields.bytes(16, &keys.excluded, limit: 1_024, length: 250)
    }
}
