// The one table of frameworks, for `kiln init`, the status, `kiln usage` and the manual's recipes.

/// The way in which a framework names the keys of its sessions.
public struct SessionKeys: Sendable {
    /// The prefix that a key shares with the other sessions of its application.
    public struct Match: Hashable, Sendable {
        /// The framework's name.
        public let framework: String
        /// The key up to its session ID.
        public let prefix: [UInt8]
    }

    /// The framework's name.
    public let framework: String
    /// The text before the session ID; an application may put its own prefix before it.
    public let marker: String
    /// The whole prefixes that the framework uses unless it is configured otherwise.
    public var defaults: [String] = []
    /// The text that follows the marker in keys whose sessions are also in a database.
    var persistentSuffix: String?

    /// The known frameworks, whose defaults take at most half of ``BackupList/limit``.
    public static let all = [
        Self(
            framework: "Django", marker: "django.contrib.sessions.cache",
            defaults: [":1:django.contrib.sessions.cache"], persistentSuffix: "d_db"),
        Self(framework: "PHP", marker: "memc.sess.key.", defaults: ["memc.sess.key."]),
        Self(framework: "Rails", marker: "_session_id:", defaults: ["_session_id:"]),
        Self(framework: "Rack", marker: "rack:session:", defaults: ["rack:session:"]),
        Self(framework: "MediaWiki", marker: ":MWSession:"),
        Self(
            framework: "SimpleSAMLphp", marker: ".session.",
            defaults: [".session.", "simpleSAMLphp.session."]),
        // Losing a TLS session costs only a handshake, which is no reason for a default.
        Self(framework: "Apache", marker: "mod_ssl-sess:"),
    ]

    /// The prefixes that `kiln init` backs up unless it is given others.
    public static let defaultPrefixes = all.flatMap(\.defaults).map { Array($0.utf8) }

    private static let markers = all.map { Array($0.marker.utf8) }

    /// Returns the framework and prefix of a key that looks like a session only the cache has.
    public static func match(_ key: UnsafeRawBufferPointer) -> Match? {
        for (keys, marker) in zip(all, markers) {
            guard let end = end(of: marker, in: key) else { continue }
            if let suffix = keys.persistentSuffix, key[end...].starts(with: suffix.utf8) {
                return nil
            }
            return Match(framework: keys.framework, prefix: Array(key[..<end]))
        }
        return nil
    }

    /// Returns the offset after the first occurrence of a marker in a key.
    private static func end(of marker: [UInt8], in key: UnsafeRawBufferPointer) -> Int? {
        var start = 0
        while start + marker.count <= key.count {
            if key[start] == marker[0], key[start...].starts(with: marker) {
                return start + marker.count
            }
            start += 1
        }
        return nil
    }
}
