import COpenSSL
import Platform

/// The contents of admin/written, which says what `kiln init` wrote last.
///
/// It tells a hand edit from a changed description. A directory of 0.4.0 has none.
struct WriteRecord {
    static let fileName = "written"

    var founders = Founders()
    /// The digest of each file, by its path in the cluster's directory.
    var digests: [String: String] = [:]
    /// The names in each node's certificate.
    var certificateNames: [String: String] = [:]
    /// The settings of the whole cluster.
    var clusterSettings: [Setting] = []

    /// Returns the SHA-256 digest of a text.
    static func digest(of text: String) -> String {
        var digest = [UInt8](repeating: 0, count: 32)
        let result = EVP_Digest(text, text.utf8.count, &digest, nil, EVP_sha256(), nil)
        precondition(result == 1, "OpenSSL has no SHA-256")
        return digest.hexadecimal.uppercased()
    }

    /// The names of the folders that have been written.
    var folders: Set<String> { Set(digests.keys.map { String($0.prefix { $0 != "/" }) }) }

    var file: NewFile {
        var lines = [
            "# Kept by `kiln init`; do not edit it.", "founder-count = \(founders.count)",
        ]
        lines += founders.names.map { "founder = \($0)" }
        lines += clusterSettings.map { Setting($0.name, $0.value).text }
        lines += certificateNames.map { "certificate \($0.key) = \($0.value)" }.sorted()
        lines += digests.map { "file \($0.key) = \($0.value)" }.sorted()
        return NewFile(Self.fileName, lines: lines)
    }
}

extension WriteRecord {
    init(path: String) throws(InitError) {
        self.init()
        for entry in try [Setting](ConfigurationFile(path: path)) {
            let words = entry.name.split(separator: " ").map(String.init)
            switch (words.first ?? "", words.count, Int(entry.value)) {
            case ("founder-count", 1, let count?): founders.count = count
            case ("founder", 1, _): founders.names.append(entry.value)
            case ("file", 2, _): digests[words[1]] = entry.value
            case ("certificate", 2, _): certificateNames[words[1]] = entry.value
            case (let name, 1, _) where ClusterPlan.foundingOptions.contains(name):
                clusterSettings.append(entry)
            default: throw .badFile(path: "\(path):\(entry.line)", reason: "the line is damaged")
            }
        }
    }
}
