// Converts between a release's name and the number that gossip carries.
internal import Routing
internal import SWIM

/// The names of the members' releases.
enum ReleaseText {
    /// Returns the number of a release such as `0.2.0`.
    static func number(of name: String) -> UInt32 {
        name.split(separator: ".").reduce(0) {
            $0 * 1_000 + (UInt32($1.prefix(while: \.isNumber)) ?? 0)
        }
    }

    /// Returns a member's release; nil if gossip has not brought it yet, or it is older than 0.2.0.
    static func name(of member: SWIMInstance.Metadata) -> String? {
        let number = member.release
        guard number > 0 else {
            return member.protocolVersion == PeerVersions.oldest ? PeerVersions.oldestRelease : nil
        }
        return "\(number / 1_000_000).\(number / 1_000 % 1_000).\(number % 1_000)"
    }
}
