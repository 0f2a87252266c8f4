import Console
import Glibc

/// A DNS name or IP address that other machines can connect to.
///
/// It has no character that needs quoting in a shell, a settings file or a certificate extension.
struct HostName: Equatable {
    enum Kind { case name, ipv4, ipv6 }

    /// The maximum lengths of a DNS name and of its labels, in bytes (RFC 1035, section 2.3.4).
    private static let (nameLimit, labelLimit) = (253, 63)

    let text: String
    let kind: Kind

    init(_ given: String) throws(InvalidValue) {
        if let address = Self.canonical(given, family: AF_INET) {
            (text, kind) = (address, .ipv4)
        } else if let address = Self.canonical(given, family: AF_INET6) {
            (text, kind) = (address, .ipv6)
        } else if Self.isName(given) {
            (text, kind) = (given, .name)
        } else {
            let hint =
                given.contains(",")
                ? ": separate machines with spaces"
                : given.contains(":") ? ": give it without a port or brackets" : ""
            throw InvalidValue("'\(printable(given))' is not a host name or an IP address\(hint)")
        }
    }

    /// True for loopback and wildcard addresses, which mean something else on each machine.
    var isLocal: Bool {
        ["localhost", "0.0.0.0", "::", "::1"].contains(text.lowercased())
            || kind == .ipv4 && text.hasPrefix("127.")
    }

    /// The form that a port may follow.
    var bracketed: String { kind == .ipv6 ? "[\(text)]" : text }

    /// The entry in a certificate's subject alternative names.
    var alternativeName: String { kind == .name ? "DNS:\(text)" : "IP:\(text)" }

    private static func canonical(_ text: String, family: Int32) -> String? {
        var address = in6_addr()
        var buffer = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        guard inet_pton(family, text, &address) == 1,
            inet_ntop(family, &address, &buffer, socklen_t(INET6_ADDRSTRLEN)) != nil
        else { return nil }
        return String(
            decoding: buffer.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    private static func isName(_ text: String) -> Bool {
        let labels = text.split(separator: ".", omittingEmptySubsequences: false)
        // A number at the end is a mistyped address or a port.
        guard text.utf8.count <= nameLimit, labels.last?.allSatisfy(\.isNumber) == false else {
            return false
        }
        return labels.allSatisfy { label in
            (1...labelLimit).contains(label.count) && label.first != "-" && label.last != "-"
                && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
        }
    }
}
