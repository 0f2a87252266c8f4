// The one table of frameworks, for automatic backups, `kiln init`, `kiln usage` and the manual.

/// The way in which a framework names the keys of its sessions.
public struct SessionKeys: Sendable {
    /// The prefix that a key shares with the other sessions of its application.
    public struct Match: Hashable, Sendable {
        /// The framework's name.
        public let framework: String
        /// The key up to its session ID.
        public let prefix: [UInt8]
    }

    /// The characters of a session ID.
    enum Alphabet {
        case hexadecimal
        /// Digits and lower-case letters.
        case alphanumeric
        /// The same with upper-case letters, and the signs of PHP's and URLs' base64.
        case base64

        func contains(_ byte: UInt8) -> Bool {
            switch Unicode.Scalar(byte) {
            case "0"..."9", "a"..."f": true
            case "g"..."z": self != .hexadecimal
            case "A"..."Z", "-", "_", ",": self == .base64
            default: false
            }
        }
    }

    /// The framework's name.
    public let framework: String
    /// The text before the session ID.
    let marker: String
    let idLengths: [Int]
    let alphabet: Alphabet
    /// False if the marker is so ordinary that it counts only at the start of a key.
    var allowsPrefix = true
    /// The prefixes that `kiln init` backs up before any session exists.
    public var defaults: [String] = []

    /// The known frameworks, whose defaults take at most half of ``BackupList/limit``.
    public static let all = [
        Self(
            framework: "Django", marker: "django.contrib.sessions.cache", idLengths: [32],
            alphabet: .alphanumeric, defaults: [":1:django.contrib.sessions.cache"]),
        Self(
            framework: "PHP", marker: "memc.sess.key.", idLengths: [26, 32], alphabet: .base64,
            defaults: ["memc.sess.key."]),
        Self(
            framework: "Rails", marker: "_session_id:2::", idLengths: [64], alphabet: .hexadecimal,
            defaults: ["_session_id:"]),
        // A namespace replaces `rack:session`, so only the form of Rack's private ID remains.
        Self(
            framework: "Rack", marker: ":2::", idLengths: [64], alphabet: .hexadecimal),
        Self(
            framework: "Rack", marker: "rack:session:", idLengths: [32, 64], alphabet: .hexadecimal,
            defaults: ["rack:session:"]),
        Self(
            framework: "Flask", marker: "session:", idLengths: [36, 43], alphabet: .base64,
            allowsPrefix: false),
        Self(
            framework: "Symfony", marker: "sf2s", idLengths: [26, 32], alphabet: .base64,
            allowsPrefix: false),
        Self(
            framework: "Symfony", marker: "sf_s", idLengths: [26, 32], alphabet: .base64,
            allowsPrefix: false),
        Self(
            framework: "MediaWiki", marker: ":MWSession:", idLengths: [32],
            alphabet: .alphanumeric),
        Self(
            framework: "SimpleSAMLphp", marker: ".session.", idLengths: [32],
            alphabet: .hexadecimal, defaults: [".session.", "simpleSAMLphp.session."]),
    ]

    /// The prefixes that `kiln init` backs up unless it is given others.
    public static let defaultPrefixes = all.flatMap(\.defaults).map { Array($0.utf8) }

    /// The length of the shortest key of a session.
    @inlinable public static var shortestKey: Int { 30 }

    /// For each form of key, the distance of its marker's last four bytes from the key's end.
    private static let probes = all.indices.flatMap { index in
        let tail = Array(all[index].marker.utf8.suffix(4))
        let bytes = tail.withUnsafeBytes { $0.loadUnaligned(as: UInt32.self) }
        return all[index].idLengths.map { (distance: $0 + 4, bytes: bytes, index: index) }
    }

    /// Returns the framework and prefix of a key that has the form of a session's.
    ///
    /// The keys of Django's `cached_db` are cached rows, and have another marker.
    public static func match(_ key: UnsafeRawBufferPointer) -> Match? {
        for probe in probes where probe.distance <= key.count {
            let start = key.count &- probe.distance
            guard key.loadUnaligned(fromByteOffset: start, as: UInt32.self) == probe.bytes,
                let match = all[probe.index].match(key, idStart: start + 4)
            else { continue }
            return match
        }
        return nil
    }

    /// Returns the framework and prefix of a new session that only its first value shows to be one.
    ///
    /// Older versions of Dalli put Rack's ID right after the namespace, where it looks like any
    /// digest. They begin each session by adding Ruby's empty hash.
    public static func match(added key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer)
        -> Match?
    {
        guard value.elementsEqual("\u{4}\u{8}{\0".utf8) else { return nil }
        let rack = Self(framework: "Rack", marker: ":", idLengths: [64], alphabet: .hexadecimal)
        return rack.match(key, idStart: key.count - rack.idLengths[0])
    }

    @inline(never)
    private func match(_ key: UnsafeRawBufferPointer, idStart: Int) -> Match? {
        let start = idStart - marker.utf8.count
        guard start == 0 || start > 0 && allowsPrefix, key[start...].starts(with: marker.utf8),
            key[idStart...].allSatisfy(alphabet.contains)
        else { return nil }
        return Match(framework: framework, prefix: Array(key[..<idStart]))
    }
}

/// The way by which the write of a session has reached a node.
public enum SessionWay: Sendable {
    case fromGuest, fromMember
    /// From a client, for one of the node's own keys.
    case fromClient
    /// From a client, for another node's key.
    case forwarded
}
