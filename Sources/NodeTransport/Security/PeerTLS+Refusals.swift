// Error messages for links that fail because two nodes have incompatible TLS settings. Each names
// the mismatch and the fix, which depends on whether links use the cluster key or certificates.

extension PeerTLS {
    private var isByKey: Bool { identity.settings.certificates == nil }

    /// The message to log and send back when a caller does not use TLS.
    package var plainCaller: String {
        guard isByKey else {
            return "it speaks no TLS, and this cluster's nodes do: start it with --peer-tls-cert"
                + " and --peer-tls-ca"
        }
        return "it speaks no TLS, and this cluster's nodes do: its cluster key is another one or"
            + " missing, or it has --peer-tls-mode off; start it like the others, or those with"
            + " --peer-tls-mode prefer until all speak it"
    }

    /// The message to log when the listener does not use TLS.
    package var plainListener: String {
        guard isByKey else {
            return "it speaks no TLS, and this node does: start it with --peer-tls-cert and"
                + " --peer-tls-ca, or this one with --peer-tls-mode prefer until all have them"
        }
        return "it speaks no TLS, and this node does: start it with this cluster's"
            + " --cluster-key-file and without --peer-tls-mode off, or this one with"
            + " --peer-tls-mode prefer until all speak it"
    }

    /// Returns the message for a caller that uses TLS when this node does not.
    package static func unexpectedCaller(hasKey: Bool) -> String {
        guard !hasKey else {
            return "it speaks TLS, and this node does not: start this one without --peer-tls-mode"
                + " off, or the others with --peer-tls-mode prefer until none has that"
        }
        return "it speaks TLS, and this node does not: start this one with the others'"
            + " --cluster-key-file; or, where they have certificates, with --peer-tls-cert and"
            + " --peer-tls-ca, and the others with --peer-tls-mode prefer until all have them"
    }

    /// Returns an explanation of a TLS failure, with advice on how to fix it.
    package func explanation(of failure: String) -> String {
        let reason = isByKey ? Self.reasonByKey(failure) : Self.reasonByCertificates(failure)
        return reason ?? "the encrypted link failed (\(failure))"
    }

    private static func reasonByKey(_ failure: String) -> String? {
        // The caller gets an alert. The listener fails for lack of a certificate to fall back on.
        if failure.contains("alert handshake failure") || failure.contains("signature algorithm") {
            return "its cluster key is another one (\(failure)): the first key of the caller's"
                + " --cluster-key-file must be in the listener's, and --peer-tls-cert is for all"
                + " nodes or none"
        }
        guard failure.contains("verify failed") else { return nil }
        return "it shows a certificate, and does not know this node's cluster key (\(failure)):"
            + " start this one with --peer-tls-cert and --peer-tls-ca, too, or that one with"
            + " --peer-tls-mode prefer until all have them"
    }

    private static func reasonByCertificates(_ failure: String) -> String? {
        if failure.contains("alert handshake failure") {
            return "it has no certificate to show (\(failure)): start it with --peer-tls-cert and"
                + " --peer-tls-ca, too, or this one with --peer-tls-mode prefer until all have them"
        }
        if failure.contains("alert") {
            // An alert means that the peer rejected the handshake.
            return "it does not accept this node's certificate (\(failure)): both must be valid"
                + " now, and come from authorities in the other's --peer-tls-ca"
        }
        if failure.contains("verify failed") {
            return "its certificate is not accepted (\(failure)): it must be valid now, and come"
                + " from an authority in this node's --peer-tls-ca"
        }
        guard failure.contains("did not return a certificate") else { return nil }
        return "it shows no certificate: start it with --peer-tls-cert"
    }
}
