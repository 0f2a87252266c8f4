import Glibc

/// An environment variable that stands for an option of the commands that query a server.
///
/// `KILN_USER` and `KILN_TLS_CA` are settings of a node, so these have other names.
enum ClientVariable: String, CaseIterable {
    case server = "KILN_SERVER"
    case user = "KILN_CLIENT_USER"
    case authorities = "KILN_CLIENT_CA_FILE"

    /// The variable's value; nil if it is not set or empty.
    var value: String? {
        getenv(rawValue).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }
}
