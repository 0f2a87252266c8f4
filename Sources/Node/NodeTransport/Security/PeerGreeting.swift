// The greeting by which two nodes authenticate each other before sending any other frame:
//
//     caller    hello      cluster ID, boot ID, purpose, a nonce, node name
//     listener  challenge  a nonce, and an HMAC over both nonces under the cluster key
//     caller    proof      a different HMAC over both nonces
//     listener  welcome    or, at any step, refused with a reason
//
// Without a cluster key the HMACs use an empty key, so they only prove that neither side has one.
// A caller without a key marks its nonce, so that a listener with a key uses the empty one for it.
// The listener accepts the resulting proof only while it admits nodes without a key.
internal import Primitives

/// The payload of the `hello` frame that starts a link.
package struct PeerGreeting: Equatable {
    /// The reason with which a node refuses a link from another cluster.
    package static let otherCluster = "it belongs to another cluster"

    /// The purpose of the link.
    package enum Purpose: UInt8 {
        /// Client requests, from an event loop of the caller to an event loop of the listener.
        case data = 1
        /// Control plane messages.
        case control
        /// A guest's connection, which the listener serves like one to its client port.
        case tunnel
    }

    /// Magic bytes that let the receiver detect a connection from anything other than a Kiln node.
    private static let magic = Array("KILNPEER".utf8)
    private static let fixedBytes = 25 + nonceBytes
    /// The size of a nonce in bytes.
    package static let nonceBytes = 16
    /// The start of the nonce of a caller that has no cluster key.
    static let keylessMark = Array("KEYLESS!".utf8)
    /// The maximum length of a node name in bytes.
    package static let nameLimit = 255

    /// The caller's cluster ID, or 0 if it is not known yet.
    package var cluster: UInt64
    /// The caller's boot ID.
    package var bootID: UInt64
    package var purpose: Purpose
    /// A random value that is never reused.
    package var nonce: [UInt8]
    /// The caller's name.
    package var name: String
    /// The numeric address of a tunnel's guest, which precedes the name with a space.
    package var origin = ""

    /// The encoded payload.
    package var encoded: [UInt8] {
        var bytes = Self.magic
        for number in [cluster, bootID] {
            for shift in 0..<8 { bytes.append(UInt8(truncatingIfNeeded: number >> (shift * 8))) }
        }
        bytes.append(purpose.rawValue)
        let guest = purpose == .tunnel ? "\(origin) " : ""
        return bytes + nonce + guest.utf8 + name.utf8.prefix(Self.nameLimit)
    }

    package init(cluster: UInt64, bootID: UInt64, purpose: Purpose, nonce: [UInt8], name: String) {
        self.cluster = cluster
        self.bootID = bootID
        self.purpose = purpose
        self.nonce = nonce
        self.name = name
    }

    /// Decodes a payload, or returns nil if it is not a valid greeting.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count > Self.fixedBytes,
            bytes.prefix(8).elementsEqual(Self.magic), let purpose = Purpose(rawValue: bytes[24])
        else { return nil }
        cluster = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
        bootID = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 16, as: UInt64.self))
        self.purpose = purpose
        nonce = Array(bytes[25..<Self.fixedBytes])
        var rest = bytes.dropFirst(Self.fixedBytes)
        if purpose == .tunnel {
            let guest = rest.prefix { $0 != UInt8(ascii: " ") }
            origin = String(decoding: guest, as: UTF8.self)
            rest = rest.dropFirst(guest.count + 1)
        }
        guard (1...Self.nameLimit).contains(rest.count) else { return nil }
        name = String(decoding: rest, as: UTF8.self)
    }

    /// Returns the transcript that the listener or the caller authenticates with its HMAC.
    package func text(for role: PeerRole, listenerNonce: some Collection<UInt8>) -> [UInt8] {
        Array("kiln \(role.rawValue) 1 ".utf8) + encoded + listenerNonce
    }
}

/// The two sides of a link.
package enum PeerRole: String {
    case caller, listener
}

/// The nonce and HMAC that the accepting node sends in reply to a `hello` frame.
package enum PeerChallenge {
    /// The size of a challenge, which is a nonce followed by an HMAC.
    package static let byteCount = PeerGreeting.nonceBytes + 32

    /// Builds the challenge for `greeting` from a fresh nonce.
    package static func make(_ greeting: PeerGreeting, _ key: ClusterKey, nonce: [UInt8]) -> [UInt8]
    {
        let key = greeting.nonce.starts(with: PeerGreeting.keylessMark) ? ClusterKey.none : key
        return nonce + key.code(of: greeting.text(for: .listener, listenerNonce: nonce))
    }

    /// Returns the proof that answers a challenge, or nil if the listener used a different key.
    package static func proof(
        _ challenge: UnsafeRawBufferPointer, _ greeting: PeerGreeting, _ key: ClusterKey
    ) -> [UInt8]? {
        guard challenge.count == byteCount else { return nil }
        let nonce = Array(challenge.prefix(PeerGreeting.nonceBytes))
        guard
            key.isCode(
                challenge.dropFirst(PeerGreeting.nonceBytes),
                of: greeting.text(for: .listener, listenerNonce: nonce))
        else { return nil }
        return key.code(of: greeting.text(for: .caller, listenerNonce: nonce))
    }
}
