// Error messages for links that fail because two nodes have incompatible TLS settings. Each names
// the mismatch and the fix, which depends on whether links use the cluster key or certificates.

extension PeerTLS {
    private var isByKey: Bool { identity.settings.certificates == nil }

    /// The error to log and send back when a connecting node does not use TLS.
    package var plainCaller: String {
        guard isByKey else {
            return "it does not use TLS, which this cluster requires: start it with --peer-tls-cert"
                + " and --peer-tls-ca"
        }
        return "it does not use TLS, which this cluster requires: its cluster key is different or"
            + " missing, or it has --peer-tls-mode off; start it with the same settings as the"
            + " other nodes, or start those with --peer-tls-mode prefer until all nodes use TLS"
    }

    /// The error to log when this node connects to a peer that does not use TLS.
    package var plainListener: String {
        guard isByKey else {
            return "it does not use TLS, which this node requires: start it with --peer-tls-cert"
                + " and --peer-tls-ca, or start this node with --peer-tls-mode prefer until all"
                + " nodes have certificates"
        }
        return "it does not use TLS, which this node requires: start it with this cluster's"
            + " --cluster-key-file and without --peer-tls-mode off, or start this node with"
            + " --peer-tls-mode prefer until all nodes use TLS"
    }

    /// Returns the error for a connecting node that uses TLS although this node does not.
    package static func unexpectedCaller(hasKey: Bool) -> String {
        guard !hasKey else {
            return "it uses TLS, but this node does not: start this node without --peer-tls-mode"
                + " off, or start the others with --peer-tls-mode prefer until all nodes use TLS"
        }
        return "it uses TLS, but this node does not: start this node with the cluster's"
            + " --cluster-key-file; if the others use certificates, start this node with"
            + " --peer-tls-cert and --peer-tls-ca, and the others with --peer-tls-mode prefer until"
            + " all nodes have certificates"
    }

    /// Returns an explanation of a TLS failure, with advice on how to fix it.
    package func explanation(of failure: String) -> String {
        let reason = isByKey ? Self.reasonByKey(failure) : Self.reasonByCertificates(failure)
        return reason ?? "the encrypted link failed (\(failure))"
    }

    private static func reasonByKey(_ failure: String) -> String? {
        // A key mismatch shows up in two ways. The connecting node receives a TLS alert. The
        // accepting node falls back to certificates and fails because it has none.
        if failure.contains("alert handshake failure") || failure.contains("signature algorithm") {
            return "its cluster key is different (\(failure)): the first key in the connecting"
                + " node's --cluster-key-file must also be in the accepting node's, and either all"
                + " nodes or none must have --peer-tls-cert"
        }
        guard failure.contains("verify failed") else { return nil }
        return "it uses a certificate and does not have this node's cluster key (\(failure)): start"
            + " this node with --peer-tls-cert and --peer-tls-ca too, or start the peer with"
            + " --peer-tls-mode prefer until all nodes have certificates"
    }

    private static func reasonByCertificates(_ failure: String) -> String? {
        if failure.contains("alert handshake failure") {
            return "it has no certificate (\(failure)): start it with --peer-tls-cert and"
                + " --peer-tls-ca too, or start this node with --peer-tls-mode prefer until all"
                + " nodes have certificates"
        }
        if failure.contains("alert") {
            // An alert means that the peer rejected the handshake.
            return "it does not accept this node's certificate (\(failure)): each node's"
                + " certificate must be currently valid and issued by an authority in the other"
                + " node's --peer-tls-ca"
        }
        if failure.contains("verify failed") {
            return "its certificate is not accepted (\(failure)): it must be currently valid and"
                + " issued by an authority in this node's --peer-tls-ca"
        }
        guard failure.contains("did not return a certificate") else { return nil }
        return "it presented no certificate: start it with --peer-tls-cert"
    }
}
