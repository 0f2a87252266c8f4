import CacheNode
import Glibc
internal import NodeControl
import NodeTransport
import TLS

/// Finds a node's own certificates that have expired.
///
/// That is no error, because a failed check would also block an upgrade or a restart.
enum ExpiredCertificates {
    /// Returns a warning for each one.
    static func warnings(for node: NodeConfiguration) -> [String] {
        let (peer, guest) = (node.cluster?.peerTLS.certificates, node.cluster?.guest?.tls)
        let files: [(option: String, certificate: String?, key: String?)] = [
            ("--tls-cert", node.tls?.certificate, node.tls?.key),
            ("--peer-tls-cert", peer?.certificate, peer?.key),
            ("--client-cert", guest?.certificate, guest?.key),
        ]
        return files.compactMap { file -> String? in
            // The node itself refuses a file that cannot be loaded.
            guard let path = file.certificate,
                let context = try? TLSContext(
                    TLSSettings(certificate: path, key: file.key), isServer: true),
                let expiry = context.expiry, expiry <= time(nil)
            else { return nil }
            return "\(file.option) \(path) has expired, so new TLS connections fail: replace it"
        }
    }
}
