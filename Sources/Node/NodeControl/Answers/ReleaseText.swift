// Converts between a release's name and the number that gossip carries.
internal import NodeTransport
internal import SWIM

/// The names of the members' releases.
enum ReleaseText {
    /// The number of this node's release, or a lower one if a test has it imitate the previous one.
    static let ownNumber =
        number(of: KilnVersion.current)
        - (UnsafeSwitches.active.contains(.usesPreviousProtocol) ? 1 : 0)

    /// Returns the number of a release such as `1.2.3`.
    static func number(of name: String) -> UInt32 {
        name.split(separator: ".").reduce(0) {
            $0 * 1_000 + (UInt32($1.prefix(while: \.isNumber)) ?? 0)
        }
    }

    /// Returns a member's release; nil if the member names none.
    static func name(of member: SWIMInstance.Metadata) -> String? {
        let number = member.release
        guard number > 0 else { return nil }
        // The number has no room for a suffix such as `-dev`.
        if number == Self.number(of: KilnVersion.current) { return KilnVersion.current }
        return "\(number / 1_000_000).\(number / 1_000 % 1_000).\(number % 1_000)"
    }
}
